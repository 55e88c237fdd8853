import { connect, type MqttClient } from 'mqtt'

// Publishes to several nodes and checks that every acknowledged message arrives.
//
//   a publisher for each node and QoS ─▶ load/<publisher> ─▶ a session for each node, subscribed to load/#

const outstanding = 3
/**
 * The load is unlimited while a test waits for acknowledgements, and for some more, which the next failure interrupts. After
 * them the publishers pause between messages, so that restarting nodes get the cores.
 */
const pace = { moreUnlimited: 100, pauseMs: 250 }
const timeoutMs = 45_000

/** A listener that clients connect to. */
export interface ClientEndpoint {
  readonly name: string
  readonly url: string
}

/** What one session has received from one publisher. */
class Received {
  readonly once = new Set<number>()
  twice = 0
  /** Describes the first message that arrived out of order. */
  late: string | undefined = undefined
  #last = -1

  add(sequence: number): void {
    if (this.once.has(sequence)) {
      this.twice++
      return
    }
    this.once.add(sequence)
    if (sequence < this.#last) this.late ??= `${sequence} came behind ${this.#last}`
    this.#last = sequence
  }
}

class Publisher {
  readonly acknowledged = new Set<number>()
  readonly #client: MqttClient
  #next = 0
  #unanswered = 0
  #over = false
  #idle: (() => void) | undefined

  constructor(
    readonly id: string,
    url: string,
    readonly qos: 1 | 2,
    readonly acknowledging: (publisher: Publisher, sequence: number) => void,
    readonly isPaced: () => boolean,
  ) {
    this.#client = connect(url, {
      ...clientOptions,
      clientId: id,
      clean: false,
      properties: { sessionExpiryInterval: 3600 },
    })
    // The client reconnects by itself.
    this.#client.on('error', () => {})
    for (let at = 0; at < outstanding; at++) this.#publish()
  }

  /** Stops publishing. Resolves when every message has been acknowledged or refused. */
  async stop(): Promise<void> {
    this.#over = true
    if (this.#unanswered > 0) await new Promise<void>((resolve) => (this.#idle = resolve))
    await this.#client.endAsync()
  }

  kill(): void {
    // Must come first: ending the client calls the callbacks of pending messages, which would publish the next ones.
    this.#over = true
    this.#client.end(true)
  }

  get state(): string {
    return `${this.id}: ${this.acknowledged.size} acknowledged, ${this.#unanswered} not, ${this.#client.connected ? 'connected' : 'away'}`
  }

  #publish(): void {
    if (this.#over) return
    const sequence = this.#next++
    this.#unanswered++
    this.#client.publish(`load/${this.id}`, String(sequence), { qos: this.qos }, (fault) => {
      this.#unanswered--
      // A refused message needs no delivery.
      if (!fault) {
        this.acknowledged.add(sequence)
        this.acknowledging(this, sequence)
      }
      if (this.#over) {
        if (this.#unanswered === 0) this.#idle?.()
        // mqtt.js reports errors while it iterates over the list that a new message would be added to.
      } else if (fault) setImmediate(() => this.#publish())
      else if (this.isPaced()) setTimeout(() => this.#publish(), pace.pauseMs)
      else this.#publish()
    })
  }
}

class Subscriber {
  readonly client: MqttClient
  readonly #received = new Map<string, Received>()

  constructor(
    readonly id: string,
    url: string,
    /** Called at the first arrival of each message. */
    readonly onReceived: (publisher: string, sequence: number) => void,
  ) {
    this.client = connect(url, {
      ...clientOptions,
      clientId: id,
      clean: false,
      properties: { sessionExpiryInterval: 3600 },
    })
    this.client.on('error', () => {})
    this.client.on('message', (topic, payload) => {
      const [publisher, sequence] = [topic.slice('load/'.length), Number(payload.toString())]
      const received = this.of(publisher)
      const known = received.once.has(sequence)
      received.add(sequence)
      if (!known) onReceived(publisher, sequence)
    })
  }

  of(publisher: string): Received {
    let received = this.#received.get(publisher)
    if (!received) this.#received.set(publisher, (received = new Received()))
    return received
  }
}

const clientOptions = {
  protocolVersion: 5,
  reconnectPeriod: 200,
  connectTimeout: 5000,
  reconnectOnConnackError: true,
} as const

export class Load {
  #publishers: readonly Publisher[] = []
  readonly #subscribers: readonly Subscriber[]
  #acknowledged = 0
  #unlimitedUntil = 0
  /** Acknowledged messages that a session has not received yet. */
  #undelivered = 0
  #changed: () => void = () => {}

  private constructor(endpoints: readonly ClientEndpoint[]) {
    this.#subscribers = endpoints.map(
      ({ name, url }) =>
        new Subscriber(`sub-${name}`, url, (publisher, sequence) => this.#onReceived(publisher, sequence)),
    )
  }

  /** Subscribes at every node, then starts publishing. */
  static async start(endpoints: readonly ClientEndpoint[]): Promise<Load> {
    const load = new Load(endpoints)
    await Promise.all(load.#subscribers.map(({ client }) => client.subscribeAsync('load/#', { qos: 2 })))
    load.#publishers = endpoints.flatMap(({ name, url }) =>
      ([1, 2] as const).map(
        (qos) =>
          new Publisher(
            `pub-${name}-${qos}`,
            url,
            qos,
            (publisher, sequence) => load.#onAcknowledged(publisher, sequence),
            () => load.#acknowledged > load.#unlimitedUntil,
          ),
      ),
    )
    return load
  }

  /** The number of clients; each has a session. */
  get clients(): number {
    return this.#publishers.length + this.#subscribers.length
  }

  /** Resolves when `count` more messages have been acknowledged. */
  async untilAcknowledged(count: number): Promise<void> {
    const goal = this.#acknowledged + count
    this.#unlimitedUntil = goal + pace.moreUnlimited
    await this.#until(
      () => this.#acknowledged >= goal,
      () => this.#publishers.map(({ state }) => state).join('\n'),
    )
  }

  /** Stops the load, waits for the missing messages and returns a description of each error. */
  async findErrors(): Promise<string[]> {
    const stopped = Promise.all(this.#publishers.map((publisher) => publisher.stop()))
    await withTimeout(stopped, () => this.#publishers.map(({ state }) => state).join('\n'))
    await this.#until(
      () => this.#undelivered === 0,
      () => `${this.#undelivered} are not delivered`,
    ).catch(() => {})
    await Promise.all(this.#subscribers.map(({ client }) => client.endAsync()))
    return this.#subscribers.flatMap((subscriber) =>
      this.#publishers.flatMap((publisher) => findings(publisher, subscriber)),
    )
  }

  kill(): void {
    for (const publisher of this.#publishers) publisher.kill()
    for (const { client } of this.#subscribers) client.end(true)
  }

  #onAcknowledged({ id }: Publisher, sequence: number): void {
    this.#acknowledged++
    for (const subscriber of this.#subscribers) if (!subscriber.of(id).once.has(sequence)) this.#undelivered++
    this.#changed()
  }

  #onReceived(publisher: string, sequence: number): void {
    if (!this.#publishers.find(({ id }) => id === publisher)?.acknowledged.has(sequence)) return
    this.#undelivered--
    this.#changed()
  }

  async #until(done: () => boolean, what: () => string): Promise<void> {
    if (done()) return
    const reached = new Promise<void>((resolve) => {
      this.#changed = () => {
        if (!done()) return
        this.#changed = () => {}
        resolve()
      }
    })
    await withTimeout(reached, what)
  }
}

function findings({ id, qos, acknowledged }: Publisher, subscriber: Subscriber): string[] {
  const { once, twice, late } = subscriber.of(id)
  const lost = [...acknowledged].filter((sequence) => !once.has(sequence))
  return [
    ...(lost.length > 0 ? [`${lost.length} of ${acknowledged.size} missing: ${ranges(lost)}`] : []),
    ...(qos === 2 && twice > 0 ? [`${twice} came twice with QoS 2`] : []),
    ...(late === undefined ? [] : [late]),
  ].map((finding) => `${id} to ${subscriber.id}: ${finding}`)
}

/** Formats ascending numbers as ranges. */
function ranges(numbers: readonly number[]): string {
  const stretches: [number, number][] = []
  for (const number of numbers.toSorted((a, b) => a - b)) {
    const last = stretches.at(-1)
    if (last?.[1] === number - 1) last[1] = number
    else stretches.push([number, number])
  }
  const told = stretches.slice(0, 8).map(([from, to]) => (from === to ? `${from}` : `${from}–${to}`))
  return (
    told.join(' ') + (stretches.length > told.length ? ` and ${stretches.length - told.length} stretches more` : '')
  )
}

/** @throws after `timeoutMs`, the longest time that any operation of the cluster may take */
async function withTimeout(done: Promise<unknown>, what: () => string): Promise<void> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`it took too long:\n${what()}`)), timeoutMs)
  })
  try {
    await Promise.race([done, late])
  } finally {
    clearTimeout(timer)
  }
}
