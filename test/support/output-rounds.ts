import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import type { OutputSummary } from '../../src/api/outputs.ts'
import { Condition } from './condition.ts'
import { freePort, type Program, startGodwit, temporary } from './program.ts'
import { SeededRandom } from './random.ts'

// Rounds of failures for an output with a real destination. A client publishes {"n":0}, {"n":1} … to rounds/data all the time.

type Step = () => unknown

/** A server that runs when the rounds begin. Each step may return a promise. */
export interface RoundsDestination {
  readonly kill: Step
  /** After `kill` or `stop`. */
  readonly start: Step
  readonly pause: Step
  readonly resume: Step
  /** An orderly stop. */
  readonly stop?: Step
  /** Makes it refuse data, as with a full disk, until `free`. */
  readonly fill?: Step
  readonly free?: Step
  /** The `n` of all messages that it has, in the order of their arrival. */
  received(): Promise<readonly number[]> | readonly number[]
}

export interface RoundsOptions {
  /** YAML with one output or bridge for the filter `rounds/#`. */
  readonly config: string
  readonly rounds: number
  readonly seed: number
  /** False: a message may arrive again. */
  readonly isExactlyOnce: boolean
  readonly destination: RoundsDestination
}

/** Checks that no acknowledged message is lost, and that the order is kept. */
export async function outputRounds({ config, rounds, seed, isExactlyOnce, destination }: RoundsOptions): Promise<void> {
  const random = new SeededRandom(seed)
  const { kill, start, pause, resume, stop, fill, free } = destination
  const nothing = (): void => {}
  const faults = [
    [kill, start],
    [pause, resume],
    [fill, free],
    [stop, start],
    [nothing, nothing],
  ].filter((steps): steps is [Step, Step] => steps.every(Boolean))
  const broker = new LoadedBroker(config, await freePort())
  const traffic = (): Promise<void> => broker.acknowledge(1 + random.below(200))
  await broker.start()
  for (let round = 0; round < rounds; round++) {
    const [begin, end] = faults[(seed + round) % faults.length]!
    await traffic()
    await begin.call(destination)
    await traffic()
    const isKilled = begin === nothing || round === 0 || random.once(2)
    if (isKilled) await broker.kill()
    // Either side may be back first.
    const isFirst = random.once(2)
    if (isKilled && isFirst) await broker.start()
    await end.call(destination)
    if (isKilled && !isFirst) await broker.start()
    await broker.until(({ sent }, first) => sent > first.sent)
  }
  await broker.stopPublishing()
  const { deadLetters } = await broker.until(({ lagMessages }) => lagMessages === 0)
  expect(deadLetters).toBe(0)

  // A broker as destination may still be delivering to its subscriber.
  const missing = async (): Promise<number[]> => {
    const arrived = new Set(await destination.received())
    return broker.acknowledged.filter((n) => !arrived.has(n)).slice(0, 10)
  }
  await expect.poll(missing, { message: `lost with seed ${seed}` }).toEqual([])
  const received = await destination.received()
  const counted = isExactlyOnce ? received : [...new Set(received)]
  const wrong = counted.flatMap((n, at) => (n > (counted[at - 1] ?? -1) ? [] : [`${n} after ${counted[at - 1]}`]))
  expect(wrong.slice(0, 10), `repeated or out of order with seed ${seed}`).toEqual([])
}

/** A broker process and its publisher, which never repeats a message. */
class LoadedBroker {
  readonly acknowledged: number[] = []
  readonly #folder = temporary()
  readonly #changed = new Condition()
  readonly #adminPort: number
  #program: Program | undefined = undefined
  #client: MqttClient | undefined = undefined
  #timer: NodeJS.Timeout | undefined = undefined
  #next = 0
  #inFlight = 0

  constructor(config: string, adminPort: number) {
    this.#adminPort = adminPort
    const admin = `admin: { listen: '127.0.0.1:${adminPort}', tokenFile: token }`
    writeFileSync(join(this.#folder, 'godwit.yaml'), `${admin}\n${config}`)
    onTestFinished(() => this.kill())
  }

  async start(): Promise<void> {
    const files = ['--config', join(this.#folder, 'godwit.yaml'), '--data', join(this.#folder, 'data')]
    const { program, port } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', ...files])
    this.#program = program
    const client = (this.#client = await mqtt.connectAsync({ host: '127.0.0.1', port, reconnectPeriod: 0 }))
    client.on('error', () => {})
    this.#inFlight = 0
    this.#timer = setInterval(() => {
      for (let count = 0; count < 10 && this.#inFlight < 100; count++) this.#publish(client, this.#next++)
    }, 5)
  }

  async kill(): Promise<void> {
    clearInterval(this.#timer)
    await this.#program?.kill()
    this.#client?.end(true)
    this.#client = undefined
  }

  /** Waits for so many further acknowledgements. */
  acknowledge(count: number): Promise<void> {
    const goal = this.acknowledged.length + count
    return this.#changed.until(
      () => this.acknowledged.length >= goal,
      () => `acknowledgements:\n${this.#program!.err.text}`,
    )
  }

  stopPublishing(): Promise<void> {
    clearInterval(this.#timer)
    return this.#changed.until(
      () => this.#inFlight === 0,
      () => 'the last acknowledgements',
    )
  }

  /** Ends each back-off, so that a round is short. */
  async until(isDone: (now: OutputSummary, first: OutputSummary) => boolean): Promise<OutputSummary> {
    const first = (await this.#call<{ items: OutputSummary[] }>('GET', '')).items[0]!
    let now = first
    const poll = async (): Promise<true | OutputSummary> =>
      isDone((now = await this.#call<OutputSummary>('POST', `/${first.name}/resume`)), first) || now
    await expect.poll(poll, { timeout: 120_000, interval: 25 }).toBe(true)
    return now
  }

  async #call<T>(method: string, path: string): Promise<T> {
    const authorization = `Bearer ${readFileSync(join(this.#folder, 'token'), 'utf8').trim()}`
    const url = `http://127.0.0.1:${this.#adminPort}/v1/outputs${path}`
    const response = await fetch(url, { method, headers: { authorization, connection: 'close' } })
    if (!response.ok) throw new Error(await response.text())
    return (await response.json()) as T
  }

  #publish(client: MqttClient, n: number): void {
    this.#inFlight++
    client.publish('rounds/data', JSON.stringify({ n }), { qos: 1 }, (error) => {
      if (!error) this.acknowledged.push(n)
      if (client === this.#client) this.#inFlight--
      this.#changed.notifyAll()
    })
  }
}
