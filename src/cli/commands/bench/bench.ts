import { toolClientId } from '../../../mqtt/tool-declaration.ts'
import type { ClientRole } from './client.ts'
import { Fleet } from './fleet.ts'
import { connectFrame } from './frames.ts'
import { type CommonOptions, defaultPrefix } from './options.ts'
import { type Dial, tcpDial } from './socket.ts'
import { BenchCounters, nowUs } from './counters.ts'
import { type RunEnd, RunMonitor } from './monitor.ts'
import type { Progress } from '../../support/progress.ts'

export interface BenchOutcome {
  readonly ending: RunEnd
  /** Nothing was lost, refused, dropped or out of order. */
  readonly ok: boolean
  readonly stats: Record<string, number | string>
  /** Messages for the user. */
  readonly problems: string[]
}

/** Common part of the three kinds of runs: the clients, the counters and the outcome. */
export class Bench {
  readonly counters = new BenchCounters()
  readonly monitor: RunMonitor
  readonly fleet: Fleet
  readonly problems: string[] = []
  readonly #startUs = nowUs()
  readonly #keepAliveSeconds: number

  constructor(
    readonly options: CommonOptions,
    progress: Progress,
    timeoutSeconds: number,
  ) {
    this.#keepAliveSeconds = Math.min(65_535, Math.ceil(timeoutSeconds) * 2)
    this.monitor = new RunMonitor(nowUs, timeoutSeconds)
    const login = { version: options.protocolVersion, username: options.username, password: options.pw }
    this.fleet = new Fleet(login, this.dial(options.port), this.counters, this.monitor)
    progress.poll(
      () => `${this.fleet.connected} connected, ${this.counters.sent} sent, ${this.counters.received} received`,
    )
  }

  /** Connects to a port of the broker's host. */
  dial(port: number): Dial {
    return tcpDial({ host: this.options.host, port }, () => this.fleet.onActivity())
  }

  role(name: string, persistent = false): ClientRole {
    const { prefix } = this.options
    // Both versions of MQTT have the same ids, so that a run can resume the sessions of any earlier one.
    const clientId = prefix === defaultPrefix ? toolClientId('bench', name) : `${prefix}-${name}`
    return { connect: connectFrame(clientId, this.fleet.login, this.#keepAliveSeconds, persistent) }
  }

  /** Seconds since the start of the run. */
  seconds(): number {
    return (nowUs() - this.#startUs) / 1e6
  }

  addProblem(count: number, what: string): void {
    if (count > 0) this.problems.push(`${count} ${what}`)
  }

  connectFailure(): BenchOutcome {
    const { connected, refused, ending } = this.fleet
    return this.outcome(ending, { connected, refused })
  }

  outcome(ending: RunEnd, stats: BenchOutcome['stats']): BenchOutcome {
    this.fleet.end()
    const { refused, dropped, reasons } = this.fleet
    this.addProblem(refused, 'clients were rejected')
    this.addProblem(dropped, 'clients lost their connection')
    const ok = this.problems.length === 0 && reasons.size === 0
    for (const [why, times] of reasons) this.problems.push(times > 1 ? `${why} (${times} clients)` : why)
    if (ending === 'timeout') this.problems.push('timed out: increase --timeout')
    if (ending === 'stalled') this.problems.push('messages stopped arriving: increase --settle to wait longer')
    return { ending, ok: ok && ending === 'done', stats, problems: this.problems }
  }
}

export function round(value: number, digits: number): number {
  return Number(value.toFixed(digits))
}
