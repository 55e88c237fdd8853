import { hashOf } from '../../base/util/hash.ts'
import { ChannelKind } from '../../coordination/port/channel.ts'
import { NodeCalls, readingJson } from '../../coordination/port/node-calls.ts'
import { f64, list, row, struct, text, variants, varint, writing } from '../../coordination/port/wire/fields.ts'
import { array, number, tuple } from '../../coordination/port/wire/shapes.ts'
import { leaderOf } from '../../coordination/quorum/leader.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { CommandCatalog } from './catalog.ts'
import type { Command, Recipient } from './command.ts'
import { isBounded } from './drafts.ts'
import { type Circumstances, deriveProgress, isReserved, reservation, timeOf } from './outcomes.ts'
import { RateBudget } from './rate-budget.ts'
import { roomOf } from './stages.ts'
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
  confirmPause: [2, struct({ id: text })],
})
const turnsShape = array(tuple<[number, number]>(number, number))
const timeoutMs = { confirm: 2000, ask: 5000 } as const
/** A turn that is not used in this time, as on a busy connection, goes to another device. */
export const turnMs = 1000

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
 * Decides which recipients of a command with a rate or stages get it next. The leader does this for the whole cluster.
 *
 *   Turns ─ ask ─▶ leader: has the rate room? has the stage? ─▶ reserves in the outcomes ─ confirm ─▶ majority ─▶ turns
 *
 * A node confirms when it has stored exactly the reached recipients that the leader has counted. Two majorities share a node, so a
 * leader has counted all turns that were granted before, also after a crash or beside another leader. It has also seen
 * each pause that a majority has stored.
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
        else if (parts.store.full || !(call.type === 'confirm' ? digestOf(stored) === call.digest : isHeld(stored)))
          answer(0)
        else parts.store.whenDurable(parts.catalog.rows.lsn, () => answer(1))
      },
    })
    // A node of 0.9.0 rejects pauses and EMQX hashes unless all nodes announce this.
    this.#calls.channel.announce('stages', 1)
  }

  get hasMajority(): boolean {
    return this.#isMajority(this.#reachable())
  }

  /** @param then gets undefined if the leader has not answered */
  ask(request: TurnRequest, then: (turns: readonly Turn[] | undefined) => void): void {
    const write = writing(admissionCall, { type: 'ask', ...request })
    this.#calls.call(this.#leader(), timeoutMs.ask, write, readingJson(turnsShape, then))
  }

  /** @param then gets the nodes that may still send a paused command to further devices */
  confirmPause(command: Command, then: (nodes: string[]) => void): void {
    const { channel } = this.#calls
    const { clock, wheel } = this.#parts
    const nodes = [channel.self, ...channel.members().map(({ node }) => node)]
    this.#calls.callAll(
      nodes,
      timeoutMs.confirm,
      writing(admissionCall, { type: 'confirmPause', id: command.id }),
      (codes) => {
        const missing = nodes.filter((_, at) => codes[at] !== 1)
        const isMajority = this.#isMajority(nodes.filter((_, at) => codes[at] === 1))
        // A rollout gets no turn without a majority, so the other nodes can only use up the turns that they have.
        if (missing.length > 0 && isBounded(command) && isMajority) wheel.at(clock.now() + turnMs, () => then([]))
        else then(this.#parts.cluster.isIsolated === true ? ['the other nodes'] : missing)
      },
    )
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
    const requests = this.#requests.getOrInsert(stored, [])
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
    const rate = command.devicesPerMinute
    for (const [index] of this.#giveBack(stored, returned)) if (rate) this.#budgets.get(stored)?.refund(index, rate)
    if (!this.#leads() || isHeld(stored)) return then([])
    const ageMs = Math.max(0, clock.wall() - command.createdMs)
    const budget = this.#budgets.getOrInsertComputed(
      stored,
      () => new RateBudget(Math.max(this.#leadsSinceMs, clock.now() - ageMs)),
    )
    // Each side of a network split has a leader, which takes the share of its nodes.
    const share = this.#reachable().length / (this.#calls.channel.members().length + 1)
    const ownRate = rate && rate * share
    const grant = (turns: readonly Turn[]): void => {
      if (ownRate) for (const [index] of turns) budget.spend(clock.now(), ownRate, index)
      then(turns)
    }
    const rateRoom = ownRate ? budget.room(clock.now(), ownRate) : Infinity
    if (!isBounded(command)) return grant(wanted.slice(0, Math.max(0, rateRoom)).map((index) => [index, 0]))
    // A leader that has missed a reservation would replace it, and then return a turn that may have been used.
    if (store.full || !this.hasMajority || !this.#parts.isCurrent()) return then([])
    const turns: Turn[] = []
    let standing = stored.standing(circumstances)
    for (const index of wanted) {
      const before = stored.outcomeOf(index)
      if (turns.length >= rateRoom || before === undefined) break
      // An earlier turn may have been used, so its reservation is never returned. It may also have had no majority, so it needs room.
      const [own, overdue] = [Number(isReserved(before)), Number(stored.overdue?.has(index) === true)]
      const { reached, inProgress, unknown } = standing
      const others = {
        ...standing,
        reached: reached - own,
        inProgress: inProgress - own + overdue,
        unknown: unknown - overdue,
      }
      if (roomOf(command, others) <= 0 || deriveProgress(before, command, circumstances).state !== 'waiting') continue
      standing = { ...others, reached: others.reached + 1, inProgress: others.inProgress + 1 }
      const atMs = Math.max(Math.floor(clock.wall()), timeOf(before) + 1)
      this.#parts.record({ command, index }, reservation('reserved', atMs))
      turns.push([index, own === 1 ? 0 : atMs])
    }
    if (turns.length === 0) return then([])
    this.#confirm(stored, (isConfirmed) => {
      if (!isConfirmed) this.#giveBack(stored, turns)
      grant(isConfirmed ? turns : [])
    })
  }

  /** @returns those that were still reserved */
  #giveBack(stored: StoredCommand, turns: readonly Turn[]): Turn[] {
    const unused = turns.filter(([index, atMs]) => stored.outcomeOf(index) === reservation('reserved', atMs))
    for (const [index, atMs] of unused)
      this.#parts.record({ command: stored.header!, index }, reservation('returned', atMs))
    return unused
  }

  #confirm(stored: StoredCommand, then: (isConfirmed: boolean) => void): void {
    const [id, digest] = [stored.id, digestOf(stored)]
    this.#parts.whenPushed(() => {
      const asked = this.#reachable()
      const confirmed: string[] = []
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
    return [channel.self, ...channel.nodes()]
  }

  #leader(): string {
    return leaderOf(this.#parts.cluster, this.#calls.channel)
  }

  #leads(): boolean {
    return this.#leader() === this.#calls.channel.self
  }
}

function isHeld({ header }: StoredCommand): boolean {
  return header!.control?.isPaused === true || header!.cancelledMs !== undefined
}

/** Each pause and resume changes the digest. */
function digestOf({ reachedDigest, header }: StoredCommand): number {
  return header!.control?.revision ? reachedDigest ^ hashOf(String(header!.control.revision)) : reachedDigest
}
