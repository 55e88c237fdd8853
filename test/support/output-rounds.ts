import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import type { OutputSummary } from '../../src/admin/api/outputs.ts'
import type { DeadLetterItem } from '../../src/admin/api/stored-messages.ts'
import { Condition } from './condition.ts'
import { freePort, type Program, startGodwit, temporary } from './program.ts'
import { SeededRandom } from './random.ts'
import { bySize } from './size.ts'

// Rounds of failures for an output with a real destination. A client publishes {"n":0}, {"n":1} … to rounds/data all the time.

type Step = () => unknown

/** A server that runs when the rounds begin. Each step may return a promise. */
export interface RoundsDestination {
  readonly kill: Step
  /** After `kill` or `stop`. */
  readonly start: Step
  readonly pause?: Step
  readonly resume?: Step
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
  readonly mixture?: RoundsMixture
}

/** An outage, and the states that the output may show during it. Without states, it needs long to notice it. */
export type RoundsFault = readonly [begin: Step, end: Step, states?: readonly OutputSummary['state'][]]

/** Adds bad messages and reloads to each round, and checks what the admin API shows. */
export interface RoundsMixture {
  /** Fields that make a message bad. Each round publishes all of them. */
  readonly bad: readonly object[]
  /** They take turns with the faults of the destination. */
  readonly faults: readonly RoundsFault[]
  /** Other forms of `config`. The last one has another source. */
  readonly reloads: readonly string[]
  /** False: later messages may overtake one that fails. */
  readonly keepsOrder: boolean
}

/** Checks that no acknowledged message is lost, that the order is kept, and that exactly the bad messages are dead letters. */
export async function outputRounds(options: RoundsOptions): Promise<void> {
  const { config, rounds, seed, isExactlyOnce, destination, mixture } = options
  const random = new SeededRandom(seed)
  const { kill, start, pause, resume, stop, fill, free } = destination
  const nothing = (): void => {}
  const own = [
    [kill, start, ['retrying', 'blocked']],
    [pause, resume],
    [fill, free, ['retrying', 'blocked']],
    [stop, start, ['retrying', 'blocked']],
    [nothing, nothing],
  ].filter((steps) => steps.every(Boolean)) as unknown as RoundsFault[]
  const broker = new LoadedBroker(
    config,
    await freePort(),
    mixture ? { messages: 1, ms: 25 } : { messages: 10, ms: bySize(25, 5) },
  )
  const faults = [...(mixture?.faults ?? []), ...own]
  const configs = [config, ...(mixture?.reloads ?? [])]
  let reloads = 0
  /** What happens beside the traffic in a round, by the part of the round. */
  let events: Step[][] = []
  const traffic = async (): Promise<void> => {
    for (const event of events.shift() ?? []) await event()
    await broker.acknowledge(1 + random.below(mixture ? 10 : 200))
  }
  await broker.start()
  // The last messages of a source are bad, so only those of the next source show that the destination works.
  for (const next of mixture ? [configs.at(-1)!, config] : []) {
    await broker.stopPublishing()
    for (const fields of mixture!.bad) await broker.publishBad(fields)
    await broker.reload(next)
    await broker.kill()
    await broker.start()
    await broker.showsRecovery('the change of the source')
  }
  for (let round = 0; round < rounds; round++) {
    const [begin, end, states] = faults[(seed + round) % faults.length]!
    const what = `round ${round} of seed ${seed}`
    if (mixture) {
      events = [[], [], []]
      const reload = (): Promise<void> => broker.reload(configs[(seed + ++reloads) % configs.length]!)
      for (const event of [reload, ...mixture.bad.map((fields) => () => broker.publishBad(fields)), reload])
        events[random.below(3)]!.push(event)
    }
    await traffic()
    await begin.call(destination)
    await traffic()
    if (mixture && states) await broker.showsOutage(states, what)
    const isKilled = begin === nothing || round === 0 || random.once(2)
    if (isKilled) await broker.kill()
    // Either side may be back first.
    const isFirst = random.once(2)
    if (isKilled && isFirst) await broker.start()
    await end.call(destination)
    if (isKilled && !isFirst) await broker.start()
    await broker.until(({ sent }, first) => sent > first.sent)
    if (mixture) await traffic()
    if (mixture && round % 2 === 1) await broker.showsRecovery(what)
  }
  if (mixture) await broker.showsRecovery(`the end of seed ${seed}`)
  await broker.stopPublishing()
  await broker.until(({ lagMessages }) => lagMessages === 0)

  // A broker as destination may still be delivering to its subscriber. Others have all when no lag is shown.
  const missing = async (): Promise<number[]> => {
    const arrived = new Set(await destination.received())
    return broker.acknowledged.filter((n) => !arrived.has(n)).slice(0, 10)
  }
  expect(await broker.letters(), `dead letters with seed ${seed}`).toEqual(broker.bad)
  if (mixture) expect(await missing(), `lost with seed ${seed}`).toEqual([])
  else await expect.poll(missing, { message: `lost with seed ${seed}` }).toEqual([])
  const received = await destination.received()
  expect(broker.bad.filter((n) => received.includes(n))).toEqual([])
  const counted = isExactlyOnce ? [...received] : [...new Set(received)]
  if (mixture?.keepsOrder === false) counted.sort((a, b) => a - b)
  const wrong = counted.flatMap((n, at) => (n > (counted[at - 1] ?? -1) ? [] : [`${n} after ${counted[at - 1]}`]))
  expect(wrong.slice(0, 10), `repeated or out of order with seed ${seed}`).toEqual([])
}

/** So many messages are published in each interval. */
interface Burst {
  readonly messages: number
  readonly ms: number
}

/** A broker process and its publisher, which never repeats a message. */
class LoadedBroker {
  /** The good ones. */
  readonly acknowledged: number[] = []
  readonly bad: number[] = []
  readonly #folder = temporary()
  readonly #changed = new Condition()
  readonly #adminPort: number
  readonly #burst: Burst
  #program: Program | undefined = undefined
  #client: MqttClient | undefined = undefined
  #timer: NodeJS.Timeout | undefined = undefined
  #next = 0
  #inFlight = 0

  constructor(config: string, adminPort: number, burst: Burst) {
    this.#adminPort = adminPort
    this.#burst = burst
    this.#write(config)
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
      for (let count = 0; count < this.#burst.messages && this.#inFlight < 100; count++)
        this.#publish(client, this.#next++)
    }, this.#burst.ms)
  }

  async kill(): Promise<void> {
    clearInterval(this.#timer)
    await this.#program?.kill()
    this.#client?.end(true)
    this.#client = undefined
  }

  async reload(config: string): Promise<void> {
    this.#write(config)
    await this.#call('POST', 'config/reload')
  }

  async publishBad(fields: object): Promise<void> {
    const n = this.#next++
    await this.#client!.publishAsync('rounds/data', JSON.stringify({ n, ...fields }), { qos: 1 })
    this.bad.push(n)
  }

  /** The `n` of all dead letters, in ascending order. */
  async letters(): Promise<number[]> {
    const numbers: number[] = []
    for (const { id } of await this.#letterItems()) {
      const { payload, detail } = await this.#call<DeadLetterItem & { payload: string }>('GET', `dead-letters/${id}`)
      expect(detail).toBeTruthy()
      numbers.push((JSON.parse(payload) as { n: number }).n)
    }
    return numbers.sort((a, b) => a - b)
  }

  /** The output names the outage. It then neither calls itself healthy nor gives up a good message, however often it tries. */
  async showsOutage(states: readonly string[], what: string): Promise<void> {
    const isNamed = ({ state, lastError, lagMessages }: OutputSummary): boolean =>
      states.includes(state) && Boolean(lastError) && lagMessages > 0
    const { retries } = await this.until(isNamed, what, false)
    await this.until((now) => {
      expect(now, what).toSatisfy(({ state }: OutputSummary) => state === 'blocked' || state === 'retrying')
      return now.retries >= retries + 5
    }, what)
    const good = (await this.letters()).filter((n) => !this.bad.includes(n))
    expect(good, `good messages among the dead letters in ${what}`).toEqual([])
  }

  /** The output gets past all messages so far, and shows no fault. Most messages are good. */
  async showsRecovery(what: string): Promise<void> {
    await this.until(
      async ({ state, lastError, failingSeconds }) => {
        const isHealthy = state === 'running' && lastError === undefined && failingSeconds === 0
        return isHealthy && (await this.#letterItems()).length >= this.bad.length
      },
      what,
      false,
    )
    expect(await this.letters(), `dead letters in ${what}`).toEqual(this.bad)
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

  /** @param urges ends each back-off, so that a round is short */
  async until(
    isDone: (now: OutputSummary, first: OutputSummary) => boolean | Promise<boolean>,
    what = '',
    urges = true,
  ): Promise<OutputSummary> {
    const first = (await this.#call<{ items: OutputSummary[] }>('GET', 'outputs')).items[0]!
    let now = first
    let failure: { error: unknown } | undefined
    const poll = async (): Promise<true | OutputSummary> => {
      now = await this.#call<OutputSummary>(urges ? 'POST' : 'GET', `outputs/${first.name}${urges ? '/resume' : ''}`)
      try {
        return (await isDone(now, first)) || now
      } catch (error) {
        // `poll` would try again.
        failure = { error }
        return true
      }
    }
    await expect.poll(poll, { interval: 50, message: what }).toBe(true)
    if (failure) throw failure.error
    return now
  }

  async #letterItems(): Promise<DeadLetterItem[]> {
    return (await this.#call<{ items: DeadLetterItem[] }>('GET', 'dead-letters?limit=1000')).items
  }

  #write(config: string): void {
    const admin = `admin: { listen: '127.0.0.1:${this.#adminPort}', tokenFile: token }`
    writeFileSync(join(this.#folder, 'godwit.yaml'), `${admin}\n${config}`)
  }

  async #call<T>(method: string, path: string): Promise<T> {
    const authorization = `Bearer ${readFileSync(join(this.#folder, 'token'), 'utf8').trim()}`
    const url = `http://127.0.0.1:${this.#adminPort}/v1/${path}`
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
