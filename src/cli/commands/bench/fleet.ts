import { BenchClient, type ClientContext, type ClientRole } from './client.ts'
import type { Login } from './frames.ts'
import type { Dial } from './socket.ts'
import type { BenchCounters } from './counters.ts'
import type { RunEnd, RunMonitor } from './monitor.ts'

/** Time limit without any progress while clients connect. */
const connectSettleSeconds = 10

/** The clients of a run. Counts refused and lost ones. */
export class Fleet implements ClientContext {
  /** Connected clients, without those that leave at once. */
  readonly #clients: BenchClient[] = []
  connected = 0
  refused = 0
  dropped = 0
  /** How connecting ended. */
  ending: RunEnd = 'done'
  /** Why clients were lost, and how many for each reason. */
  readonly reasons = new Map<string, number>()
  /** Called when a client has received data, and without a client when a socket has sent all of its data. */
  onActivity: (client?: BenchClient) => void = () => {}
  #dialed = 0
  #dialNext: () => void = () => {}

  constructor(
    readonly login: Login,
    readonly dial: Dial,
    readonly counters: BenchCounters,
    readonly monitor: RunMonitor,
  ) {}

  /**
   * Connects `count` more, `atOnce` at a time, and waits until each is ready, has left if that is its role, or is refused.
   * @param dial for clients that connect to another port
   */
  async connect(
    count: number,
    atOnce: number,
    role: (index: number) => ClientRole,
    dial = this.dial,
  ): Promise<BenchClient[]> {
    const first = this.#dialed
    const clients: BenchClient[] = []
    const settledBefore = this.connected + this.refused
    const settled = (): number => this.connected + this.refused - settledBefore
    const dialed = (): number => this.#dialed - first
    // When the first one is refused, the others would be too.
    const allRefused = (): boolean => this.refused > 0 && this.connected === 0
    this.#dialNext = () => {
      while (dialed() < count && dialed() - settled() < atOnce && !allRefused())
        this.#open(role(dialed()), clients, dial)
    }
    this.#dialNext()
    const isDone = (): boolean => settled() === dialed() && (dialed() === count || allRefused())
    const ending = await this.monitor.until(isDone, settled, connectSettleSeconds)
    this.#dialNext = () => {}
    if (ending !== 'done') {
      this.ending = ending
      this.#count('timed out waiting for a response to CONNECT or SUBSCRIBE', count - settled())
    }
    return clients
  }

  end(): void {
    for (const client of this.#clients) client.end()
  }

  ready(): void {
    this.connected++
    this.#dialNext()
    this.monitor.check()
  }

  lost(client: BenchClient, why: string): void {
    if (client.phase === 'ready') this.dropped++
    else this.refused++
    this.#count(why, 1)
    this.#dialNext()
    this.monitor.check()
  }

  #count(why: string, times: number): void {
    this.reasons.set(why, (this.reasons.get(why) ?? 0) + times)
  }

  #open(role: ClientRole, clients: BenchClient[], dial: Dial): void {
    dial(this.#dialed++, (wire) => {
      const client = new BenchClient(role, wire, this)
      clients.push(client)
      if (!role.leaves) this.#clients.push(client)
      return client
    })
  }
}
