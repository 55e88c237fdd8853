import type { BrokerServices } from '../../clients/broker-services.ts'
import { ChannelKind } from '../../coordination/port/channel.ts'
import { NodeCalls } from '../../coordination/port/node-calls.ts'
import { f64, list, struct, text, variants, writing } from '../../coordination/port/wire/fields.ts'
import { leaderOf } from '../../coordination/quorum/leader.ts'
import { reachOf } from '../../coordination/quorum/majority.ts'
import type { DesiredValues } from './values.ts'

export const desiredCall = variants({
  confirm: [0, struct({ digest: f64 })],
  admit: [1, struct({ change: text, devices: list(text) })],
})
const timeoutMs = { confirm: 2000, admit: 5000 } as const

interface AgreementParts extends Pick<BrokerServices, 'clock' | 'wheel' | 'cluster' | 'store' | 'voters'> {
  readonly values: DesiredValues
  /** Sends the changed rows, so that they precede a call or an answer on each link. */
  push(): void
  /** Whether this node has got the rows of another one since their link came up. */
  hasRowsOf(node: string): boolean
  /** Gives devices their turns in a rollout. @returns whether any has got one */
  admit(change: string, devices: readonly string[]): boolean
}

/**
 * Makes sure that no device gets a value that is older than one it already has. Before a node sends, a majority confirms that it has
 * stored exactly the same values. Two majorities share a node, so the sender knows every value that any node has sent before.
 */
export class Agreement {
  readonly #parts: AgreementParts
  readonly #calls: NodeCalls
  #waiting: ((version: number | undefined) => void)[] = []
  #isAsking = false
  #confirmedVersion = -1
  /** This process has had the values of a majority, so it may go on with half of the nodes, such as one of two. */
  #wasCurrent = false

  /** Create it before the cluster is restored. */
  constructor(parts: AgreementParts) {
    this.#parts = parts
    const { store, values } = parts
    this.#calls = new NodeCalls(ChannelKind.desiredCalls, parts, {
      called: (reader, answer) => {
        const call = desiredCall.read(reader)
        if (call?.type === 'admit') this.#admit(call.change, call.devices, answer)
        else if (call?.digest === values.digest && !store.stalled) store.whenDurable(this.#lsn(), () => answer(1))
        else {
          parts.push()
          answer(0)
        }
      },
    })
  }

  get hasMajority(): boolean {
    return this.#isEnough(this.#reachable())
  }

  get leads(): boolean {
    const { cluster } = this.#parts
    return leaderOf(cluster, this.#calls.channel) === this.#calls.channel.self && this.hasMajority && this.#isCurrent()
  }

  /** The `DesiredValues.version` that needs no further confirmation. Only a node without a cluster can have one. */
  get settledVersion(): number {
    const { cluster, values } = this.#parts
    return cluster.alone && !values.dependsOnAttributes ? this.#confirmedVersion : -1
  }

  /** Callers share one round, which begins after the call. @param then gets the confirmed version, or undefined */
  confirm(then: (version: number | undefined) => void): void {
    this.#waiting.push(then)
    if (!this.#isAsking) this.#ask()
  }

  /** Asks the leader for turns in a rollout. They arrive as rows. */
  askForTurns(change: string, devices: readonly string[], then: (hasAny: boolean) => void): void {
    const leader = leaderOf(this.#parts.cluster, this.#calls.channel)
    const write = writing(desiredCall, { type: 'admit', change, devices })
    this.#calls.call(leader, timeoutMs.admit, write, (code) => then(code === 1))
  }

  tick(): void {
    if (this.#wasCurrent || this.#calls.channel.nodes().length === 0) return
    this.#wasCurrent = this.hasMajority && this.#isCurrent()
  }

  /** A device whose attribute is lost in a crash would get the value of an earlier selection. */
  #lsn(): number {
    const { store, values } = this.#parts
    return values.dependsOnAttributes ? store.sync() : values.rows.lsn
  }

  #ask(): void {
    const { version, digest } = this.#parts.values
    const [waiting, asked] = [this.#waiting, this.#reachable()]
    const confirmed: string[] = []
    let [left, isDecided] = [asked.length, false]
    this.#waiting = []
    this.#isAsking = true
    this.#parts.push()
    for (const node of asked)
      this.#calls.call(node, timeoutMs.confirm, writing(desiredCall, { type: 'confirm', digest }), (code) => {
        if (isDecided) return
        if (code === 1) confirmed.push(node)
        const isConfirmed = code === 1 && this.#isEnough(confirmed)
        isDecided = isConfirmed || --left === 0
        if (!isDecided) return
        if (isConfirmed) this.#confirmedVersion = version
        for (const then of waiting) then(isConfirmed ? version : undefined)
        this.#isAsking = false
        if (this.#waiting.length > 0) this.#ask()
      })
  }

  /** A leader that has missed the turns of an earlier one would exceed the stage. */
  #admit(change: string, devices: readonly string[], answer: (code: number) => void): void {
    this.confirm((version) => {
      const hasAny = version !== undefined && this.leads && this.#parts.admit(change, devices)
      this.#parts.push()
      answer(Number(hasAny))
    })
  }

  #isEnough(nodes: readonly string[]): boolean {
    const { cluster, voters } = this.#parts
    if (cluster.isIsolated === true) return false
    if (voters.whyNoMajority(nodes, 'admission') === undefined) return true
    if (!this.#wasCurrent || nodes.length < this.#reachable().length) return false
    const all = voters.all()
    return reachOf(all.filter(({ node }) => nodes.includes(node)).length, all.length) === 'half'
  }

  #isCurrent(): boolean {
    return this.#calls.channel.nodes().every((node) => this.#parts.hasRowsOf(node))
  }

  #reachable(): string[] {
    const { channel } = this.#calls
    return [channel.self, ...channel.nodes()]
  }
}
