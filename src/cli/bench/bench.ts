import type { ClientRole } from './client.ts'
import { Fleet } from './fleet.ts'
import { connectFrame } from './frames.ts'
import type { CommonOptions } from './options.ts'
import type { BrokerAddress, Dial } from './socket.ts'
import { Tally } from './tally.ts'
import { type Ending, Watch } from './watch.ts'

export interface BenchHost {
  readonly dial: (address: BrokerAddress, flushed: () => void) => Dial
  readonly nowUs: () => number
  /** CPU time of this process so far. */
  readonly cpuUs: () => number
  /** Called at the start of a run with a function that returns its status. */
  readonly begun: (status: () => string) => void
}

export interface BenchOutcome {
  readonly ending: Ending
  /** Nothing was lost, refused, dropped or out of order. */
  readonly ok: boolean
  readonly figures: Record<string, number | string>
  /** Messages for the user. */
  readonly problems: string[]
}

/** Common part of the three kinds of runs: the clients, the counters and the outcome. */
export class Bench {
  readonly tally = new Tally()
  readonly watch: Watch
  readonly fleet: Fleet
  readonly problems: string[] = []
  readonly #startUs: number
  readonly #keepAliveSeconds: number

  constructor(
    readonly options: CommonOptions,
    readonly host: BenchHost,
    timeoutSeconds: number,
  ) {
    this.#startUs = host.nowUs()
    this.#keepAliveSeconds = Math.min(65_535, Math.ceil(timeoutSeconds) * 2)
    this.watch = new Watch(host.nowUs, timeoutSeconds)
    const { protocolVersion, username, pw } = options
    const login = {
      version: protocolVersion,
      ...(username === undefined ? {} : { username }),
      ...(pw === undefined ? {} : { password: pw }),
    }
    this.fleet = new Fleet(login, this.dial(options.port), this.tally, this.watch)

    host.begun(() => `${this.fleet.connected} connected, ${this.tally.sent} sent, ${this.tally.received} received`)
  }

  /** To another port of the same host. */
  dial(port: number): Dial {
    return this.host.dial({ host: this.options.host, port }, () => this.fleet.moved())
  }

  role(name: string, persistent = false): ClientRole {
    const clientId = `${this.options.prefix}-${name}`
    return { connect: connectFrame(clientId, this.fleet.login, this.#keepAliveSeconds, persistent) }
  }

  /** Since the run began. */
  seconds(): number {
    return (this.host.nowUs() - this.#startUs) / 1e6
  }

  problem(count: number, what: string): void {
    if (count > 0) this.problems.push(`${count} ${what}`)
  }

  unconnected(): BenchOutcome {
    const { connected, refused, ending } = this.fleet
    return this.outcome(ending, { connected, refused })
  }

  outcome(ending: Ending, figures: BenchOutcome['figures']): BenchOutcome {
    this.fleet.end()
    const { refused, dropped, reasons } = this.fleet
    this.problem(refused, 'clients were refused')
    this.problem(dropped, 'clients lost their connection')
    const ok = this.problems.length === 0 && reasons.size === 0
    for (const [why, times] of reasons) this.problems.push(times > 1 ? `${why} (${times} clients)` : why)
    if (ending === 'timeout') this.problems.push('time is up: --timeout allows more')
    if (ending === 'stalled') this.problems.push('no message arrived any more: --settle waits longer')
    return { ending, ok: ok && ending === 'done', figures, problems: this.problems }
  }
}

export function round(value: number, digits: number): number {
  return Number(value.toFixed(digits))
}
