import { ChannelKind } from '../../coordination/port/channel.ts'
import { NodeCalls, readingJson } from '../../coordination/port/node-calls.ts'
import { f64, list, row, struct, text, variants, varint, writing } from '../../coordination/port/wire/fields.ts'
import { array, number, tuple } from '../../coordination/port/wire/shapes.ts'
import { leaderOf } from '../../coordination/quorum/leader.ts'
import type { BrokerServices } from '../../peers/broker-services.ts'
import type { CommandCatalog } from './catalog.ts'
import type { Recipient } from './command.ts'
import { isBounded } from './drafts.ts'
import { type Circumstances, deriveProgress, isReserved, reservation, timeOf } from './outcomes.ts'
import { RateBudget } from './rate-budget.ts'
import type { StoredCommand } from './stored-command.ts'

/** A recipient may get its first copy. The time names its reservation; 0: there is none that could be returned. */
export type Turn = readonly [index: number, reservedMs: number]

interface TurnRequest {
  readonly id: string
  /** The recipients that could get the command now, the most urgent first. */
  readonly wanted: readonly number[]
  /** Turns that were not used. */
  readonly returned: readonly Turn[]
}

export const admissionCall = variants({
  ask: [0, struct({ id: text, wanted: list(varint), returned: list<Turn>(row(varint, f64)) })],
  confirm: [1, struct({ id: text, digest: f64 })],
})
const turnsShape = array(tuple<[number, number]>(number, number))
const timeoutMs = { confirm: 2000, ask: 5000 } as const

interface AdmissionParts extends Pick<BrokerServices, 'clock' | 'wheel' | 'cluster' | 'store' | 'voters'> {
  readonly catalog: CommandCatalog
  readonly circumstances: Circumstances
  /** Whether this node has the outcomes of the reachable nodes. */
  isCurrent(): boolean
  record(recipient: Recipient, outcome: string): void
  /** Calls `then` when the outcomes so far are in the table, and on their way to the other nodes. */
  whenPushed(then: () => void): void
}

/**
 * Decides which recipients of a command with a rate or a bound get it next. The leader does this for the whole cluster.
 *
 *   Turns ─ ask ─▶ leader: has the rate room? has the bound? ─▶ reserves in the outcomes ─ confirm ─▶ majority ─▶ turns
 *
 * A node confirms when it has stored exactly the reached recipients that the leader has counted. Two majorities share a node, so a
 * leader has counted all turns that were granted before, also after a crash or beside another leader.
 */
export class Admissions {
  readonly #parts: AdmissionParts
  readonly #calls: NodeCalls
  /** The requests for each command. Only the first is being decided. */
  readonly #requests = new WeakMap<StoredCommand, (() => void)[]>()
  #budgets = new WeakMap<StoredCommand, RateBudget>()
  /** Monotonic. What an earlier leader has spent is not known, so a budget saves nothing from before this time. */
  #leadsSinceMs: number

  /** Create it before the cluster is restored. */
  constructor(parts: AdmissionParts) {
    this.#parts = parts
    this.#leadsSinceMs = parts.clock.now()
    this.#calls = new NodeCalls(ChannelKind.admissions, parts, {
      called: (reader, answer) => {
        const call = admissionCall.read(reader)
        const stored = call && parts.catalog.byId.get(call.id)
        if (call === undefined || !stored?.isInUse) answer(0, '[]')
        else if (call.type === 'ask') this.#enqueue(stored, call, (turns) => answer(0, JSON.stringify(turns)))
        else if (stored.reachedDigest !== call.digest || parts.store.full) answer(0)
        else parts.store.whenDurable(parts.catalog.rows.lsn, () => answer(1))
      },
    })
  }

  /** The reachable nodes of 0.7.0, which send without asking. */
  get olderNodes(): string[] {
    return this.#calls.channel.members().flatMap((one) => (one.isReachable && !one.hasFeature ? [one.node] : []))
  }

  get hasMajority(): boolean {
    return this.#isMajority(this.#reachable())
  }

  /** @param then gets undefined if the leader has not answered */
  ask(request: TurnRequest, then: (turns: readonly Turn[] | undefined) => void): void {
    const write = writing(admissionCall, { type: 'ask', ...request })
    this.#calls.call(this.#leader(), timeoutMs.ask, write, readingJson(turnsShape, then))
  }

  isReserved({ command, index }: Recipient): boolean {
    return isReserved(this.#parts.catalog.byId.get(command.id)?.outcomeOf(index) ?? '')
  }

  tick(nowMs: number): void {
    if (this.#leads()) return
    this.#leadsSinceMs = nowMs
    this.#budgets = new WeakMap()
  }

  #enqueue(stored: StoredCommand, request: TurnRequest, answer: (turns: readonly Turn[]) => void): void {
    const requests = this.#requests.get(stored) ?? []
    this.#requests.set(stored, requests)
    const decide = (): void =>
      this.#decide(stored, request, (turns) => {
        requests.shift()
        requests[0]?.()
        answer(turns)
      })
    if (requests.push(decide) === 1) decide()
  }

  #decide(stored: StoredCommand, { wanted, returned }: TurnRequest, then: (turns: readonly Turn[]) => void): void {
    const { clock, circumstances, store } = this.#parts
    const command = stored.header!
    this.#giveBack(stored, returned)
    if (!this.#leads()) return then([])
    const ageMs = Math.max(0, clock.wall() - command.createdMs)
    const budget = this.#budgets.get(stored) ?? new RateBudget(Math.max(this.#leadsSinceMs, clock.now() - ageMs))
    this.#budgets.set(stored, budget)
    // Each side of a network split has a leader, which takes the share of its nodes.
    const share = this.#reachable().length / (this.#calls.channel.members().length + 1)
    const rate = command.devicesPerMinute && command.devicesPerMinute * share
    const grant = (turns: readonly Turn[]): void => {
      if (rate) turns.forEach(() => budget.spend(clock.now(), rate))
      then(turns)
    }
    const rateRoom = rate ? budget.room(clock.now(), rate) : Infinity
    if (!isBounded(command)) return grant(wanted.slice(0, Math.max(0, rateRoom)).map((index) => [index, 0]))
    // A leader that has missed a reservation would replace it, and then return a turn that may have been used.
    if (store.full || !this.hasMajority || !this.#parts.isCurrent()) return then([])
    const turns: Turn[] = []
    let room = stored.room(circumstances)
    for (const index of wanted) {
      const before = stored.outcomeOf(index)
      if (turns.length >= rateRoom || before === undefined) break
      // An earlier turn may have been used, so its reservation is counted already, and is never returned.
      const needed = isReserved(before) ? 0 : 1
      if (room < needed || deriveProgress(before, command, circumstances).state !== 'waiting') continue
      room -= needed
      const atMs = Math.max(Math.floor(clock.wall()), timeOf(before) + 1)
      this.#parts.record({ command, index }, reservation('reserved', atMs))
      turns.push([index, needed === 0 ? 0 : atMs])
    }
    if (turns.length === 0) return then([])
    this.#confirm(stored, (isConfirmed) => {
      if (!isConfirmed) this.#giveBack(stored, turns)
      grant(isConfirmed ? turns : [])
    })
  }

  #giveBack(stored: StoredCommand, turns: readonly Turn[]): void {
    for (const [index, atMs] of turns)
      if (stored.outcomeOf(index) === reservation('reserved', atMs))
        this.#parts.record({ command: stored.header!, index }, reservation('returned', atMs))
  }

  #confirm({ id, reachedDigest: digest }: StoredCommand, then: (isConfirmed: boolean) => void): void {
    this.#parts.whenPushed(() => {
      const asked = this.#reachable().filter((node) => !this.olderNodes.includes(node))
      // They cannot confirm, and a roll-out must continue during a rolling upgrade.
      const confirmed = this.olderNodes
      let [left, isDecided] = [asked.length, false]
      for (const node of asked)
        this.#calls.call(node, timeoutMs.confirm, writing(admissionCall, { type: 'confirm', id, digest }), (code) => {
          if (isDecided) return
          if (code === 1) confirmed.push(node)
          const isConfirmed = code === 1 && this.#isMajority(confirmed)
          isDecided = isConfirmed || --left === 0
          if (isDecided) then(isConfirmed)
        })
    })
  }

  #isMajority(nodes: readonly string[]): boolean {
    const { cluster, voters } = this.#parts
    return cluster.isIsolated !== true && voters.whyNoMajority(nodes, 'creation') === undefined
  }

  #reachable(): string[] {
    const { channel } = this.#calls
    return [channel.self, ...channel.nodes(), ...this.olderNodes]
  }

  #leader(): string {
    return leaderOf(this.#parts.cluster, this.#calls.channel)
  }

  #leads(): boolean {
    return this.#leader() === this.#calls.channel.self
  }
}
