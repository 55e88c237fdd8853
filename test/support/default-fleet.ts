import { fileURLToPath } from 'node:url'
import { connect } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import { DefaultClients, patience, startBalancer } from './default-clients.ts'
import { Program, Transcript } from './program.ts'

const pahoScript = fileURLToPath(new URL('default_paho_reader.py', import.meta.url))

interface Reader {
  readonly id: string
  /** The line `subscribed`, and a line with the topic and the payload of each message. */
  readonly lines: Transcript
  readonly stop: () => Promise<void>
}

/**
 * `DefaultClients`, and devices that must get all their messages. Each node begins with one connected and one sleeping device.
 * These are mqtt.js and Paho with a persistent session, and otherwise with their default settings.
 */
export class DefaultFleet {
  readonly #ports: () => readonly number[]
  readonly #prefix: string
  readonly #readers: Reader[] = []
  readonly #wakeUps: (() => Reader)[] = []
  readonly #expected = new Set<string>()
  #publishers!: DefaultClients

  private constructor(ports: () => readonly number[], prefix: string) {
    this.#ports = ports
    this.#prefix = prefix
  }

  /** Takes the same arguments as `DefaultClients.start`. */
  static async start(ports: () => readonly number[], prefix: string): Promise<DefaultFleet> {
    const fleet = new DefaultFleet(ports, prefix)
    await Promise.all(ports().map((_, node) => fleet.#addDevices(node)))
    fleet.#publishers = await DefaultClients.start(ports, prefix)
    return fleet
  }

  untilAttemptFailed(): Promise<void> {
    return this.#publishers.untilAttemptFailed()
  }

  /** For the time between a backup and its restore. The load goes on, but only earlier and later messages are counted. */
  async uncounted(work: () => Promise<void>): Promise<void> {
    await this.#endPublishers()
    const others = await DefaultClients.start(this.#ports, this.#prefix)
    await work()
    await others.stop()
    this.#publishers = await DefaultClients.start(this.#ports, this.#prefix)
  }

  /** Adds the only consumer of a queue that must have all messages. */
  async addWorker(queue: string): Promise<void> {
    this.#readers.push(readWithMqttJs(await startBalancer(this.#ports), `worker-${queue}`, `$queue/${queue}`))
  }

  /** Ends the load, and wakes the sleeping devices, which do not subscribe again. */
  async finish(): Promise<void> {
    await this.#endPublishers()
    this.#readers.push(...this.#wakeUps.map((wakeUp) => wakeUp()))
  }

  /** After `finish`: the devices that lack messages so far. */
  losses(): { id: string; received: number; missing: number; examples: string }[] {
    return this.#readers.flatMap(({ id, lines }) => {
      const received = new Set(lines.text.split('\n'))
      const missing = [...this.#expected].filter((message) => !received.has(message))
      if (missing.length === 0) return []
      const examples = missing.slice(0, 5).join(', ')
      return { id, received: this.#expected.size - missing.length, missing: missing.length, examples }
    })
  }

  async verify(): Promise<void> {
    await this.finish()
    await expect.poll(() => this.losses(), patience).toEqual([])
    await Promise.all(this.#readers.map(({ stop }) => stop()))
  }

  async #endPublishers(): Promise<void> {
    for (const message of await this.#publishers.verify()) this.#expected.add(message)
  }

  async #addDevices(node: number): Promise<void> {
    const [connected, sleeping] = node % 2 === 0 ? [readWithMqttJs, readWithPaho] : [readWithPaho, readWithMqttJs]
    const filter = `${this.#prefix}/#`
    const reader = connected(await startBalancer(this.#ports, node), `${this.#prefix}-connected-${node}`, filter)
    const port = await startBalancer(this.#ports, node)
    const sleeper = sleeping(port, `${this.#prefix}-sleeping-${node}`, filter)
    await Promise.all([reader, sleeper].map(({ lines }) => lines.until('subscribed')))
    await sleeper.stop()
    this.#readers.push(reader)
    this.#wakeUps.push(() => sleeping(port, sleeper.id))
  }
}

function readWithMqttJs(port: number, id: string, filter?: string): Reader {
  const lines = new Transcript()
  const client = connect(`mqtt://127.0.0.1:${port}`, { clientId: id, clean: false })
  client.on('error', ({ message }) => lines.add(`error ${message}\n`))
  client.on('message', (topic, payload) => lines.add(`${topic} ${payload.toString()}\n`))
  if (filter !== undefined)
    client.subscribe(filter, { qos: 1 }, (error) => lines.add(error ? `error ${error.message}\n` : 'subscribed\n'))
  const stop = (): Promise<void> => client.endAsync(true)
  onTestFinished(stop)
  return { id, lines, stop }
}

function readWithPaho(port: number, id: string, filter?: string): Reader {
  const program = new Program('/usr/bin/python3', [pahoScript, String(port), id, ...(filter ? [filter] : [])])
  return { id, lines: program.out, stop: () => program.kill() }
}
