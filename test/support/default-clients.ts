import { once } from 'node:events'
import { type AddressInfo, connect as connectSocket, createServer } from 'node:net'
import { fileURLToPath } from 'node:url'
import { connect } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import { Program, Transcript } from './program.ts'

const pahoScript = fileURLToPath(new URL('default_paho.py', import.meta.url))
const intervalMs = 250
/** Paho doubles its pause after each failed attempt, up to two minutes. */
export const patience = { timeout: 150_000, interval: 100 }

type SessionKind = 'clean' | 'persistent'

interface Client {
  readonly id: string
  readonly topic: string
  readonly session: SessionKind
  /** Lines such as `published 7`, `received 7` and `error TEXT`. */
  readonly events: Transcript
  readonly stop: () => Promise<void>
}

let clientCount = 0

/**
 * mqtt.js and Paho for Python, each with a clean and a persistent session, and otherwise with their default settings. Only the
 * libraries reconnect. Each client publishes numbers to itself with QoS 1, also while it is offline.
 * The suite `core` must not use them, because it runs without Python.
 */
export class DefaultClients {
  readonly #clients: Client[] = []

  /**
   * @param ports gives the current MQTT ports of the nodes on loopback. All clients begin at the first one.
   * @param prefix the first level of the topics
   */
  static async start(ports: () => readonly number[], prefix = 'defaults'): Promise<DefaultClients> {
    const clients = new DefaultClients()
    for (const startClient of [startMqttJs, startPaho])
      for (const session of ['clean', 'persistent'] as const)
        clients.#clients.push(startClient(await startBalancer(ports), session, prefix))
    await Promise.all(clients.#clients.map(({ events }) => events.until('received')))
    return clients
  }

  /** Waits for the first failed attempt of mqtt.js to resume its session, so that an outage does not end unnoticed. */
  async untilAttemptFailed(): Promise<void> {
    await this.#clients.find(({ session }) => session === 'persistent')!.events.until('attempt failed')
  }

  /**
   * Checks that each client gets a new message, and that those with a persistent session miss none. Then stops them.
   * @returns the messages that any client has got back, each as its topic, a space and its payload
   */
  async verify(): Promise<string[]> {
    const counts = this.#clients.map((client) => valuesOf(client, 'published').length)
    const problems = (): string[] => this.#clients.flatMap((client, at) => problemOf(client, counts[at]!) ?? [])
    await expect.poll(problems, patience).toEqual([])
    await this.stop()
    return this.#clients.flatMap((client) => valuesOf(client, 'received').map((number) => `${client.topic} ${number}`))
  }

  async stop(): Promise<void> {
    await Promise.all(this.#clients.map(({ stop }) => stop()))
  }
}

function problemOf(client: Client, published: number): string | undefined {
  const received = valuesOf(client, 'received').map(Number)
  if (!received.some((number) => number >= published))
    return `${client.id} gets no new message; last error: ${valuesOf(client, 'error').at(-1) ?? 'none'}`
  if (client.session === 'clean') return undefined
  const unsent = valuesOf(client, 'unsent').map(Number)
  const missing = Array.from({ length: published }, (_, number) => number).filter(
    (number) => !received.includes(number) && !unsent.includes(number),
  )
  return missing.length > 0 ? `${client.id} misses ${missing.join()} of ${published} messages` : undefined
}

function valuesOf({ events }: Client, event: 'published' | 'unsent' | 'received' | 'error'): string[] {
  return events.text.split('\n').flatMap((line) => (line.startsWith(event) ? line.slice(event.length + 1) : []))
}

function startMqttJs(port: number, session: SessionKind, prefix: string): Client {
  const id = `mqttjs-${session}-${clientCount++}`
  const topic = `${prefix}/${id}`
  const events = new Transcript()
  const client = connect(`mqtt://127.0.0.1:${port}`, { clientId: id, clean: session === 'clean' })
  let isAttempting = false
  client.on('reconnect', () => (isAttempting = true))
  client.on('connect', () => (isAttempting = false))
  client.on('close', () => events.add(isAttempting ? 'attempt failed\n' : 'closed\n'))
  client.on('error', ({ message }) => events.add(`error ${message}\n`))
  client.on('message', (_topic, payload) => events.add(`received ${payload.toString()}\n`))
  let isSubscribed = false
  client.subscribe(topic, { qos: 1 }, () => (isSubscribed = true))
  let number = 0
  const timer = setInterval(() => {
    if (!isSubscribed) return
    const payload = String(number++)
    events.add(`published ${payload}\n`)
    // While mqtt.js repeats its stored messages, new ones wait outside its store. If the connection closes then, it reports them
    // as failed without ever having sent them. Each message that has entered its store must arrive.
    const cbStorePut = (error?: Error): void => {
      if (error) events.add(`unsent ${payload}\n`)
    }
    client.publish(topic, payload, { qos: 1, cbStorePut })
  }, intervalMs)
  const stop = async (): Promise<void> => {
    clearInterval(timer)
    await client.endAsync(true)
  }
  onTestFinished(stop)
  return { id, topic, session, events, stop }
}

function startPaho(port: number, session: SessionKind, prefix: string): Client {
  const id = `paho-${session}-${clientCount++}`
  const topic = `${prefix}/${id}`
  const program = new Program('/usr/bin/python3', [pahoScript, String(port), id, session, String(intervalMs), topic])
  void program.ended().then(({ code, err }) => program.out.add(`error exit ${code}: ${JSON.stringify(err)}\n`))
  return { id, topic, session, events: program.out, stop: () => program.kill() }
}

/** Paho knows only one address, so a load balancer passes each connection to the next node. It never retries. @returns its port */
export async function startBalancer(ports: () => readonly number[], first = 0): Promise<number> {
  let turn = first
  const server = createServer((client) => {
    const targets = ports()
    const node = connectSocket(targets[turn++ % targets.length]!, '127.0.0.1')
    client.on('error', () => node.destroy()).pipe(node)
    node.on('error', () => client.destroy()).pipe(client)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}
