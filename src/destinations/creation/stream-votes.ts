import { setNested } from '../../base/util/nested-map.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { type CallListener, NodeCalls } from '../../coordination/port/node-calls.ts'
import { writing } from '../../coordination/port/wire/fields.ts'
import { whyFull } from '../../store/port.ts'
import { jsonCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import type { Directory } from '../remote/directory.ts'
import { FormerHosts } from './former-hosts.ts'
import { StreamRanges } from './stream-ranges.ts'
import { factOfKey, keyOfFact, voteRequest, type VoteRequest } from './wire.ts'

// A stream is created on one side of a partition only. So is a queue, and the buffer of an output.
//
//   creator                                  each reachable node
//   announces a claim
//   ask, with the nodes that it reaches ─▶   knows no such stream and no other claim; finds these nodes enough
//   all agree: creates the stream       ◀─   vote, when the claim is durable
//   withdraws the claim
//
// Two majorities have a node in common, and that node sees one of the two claims first. The node in the setting `node` needs no
// majority. Therefore nobody creates a stream without the nodes that this setting has named since the stream was last seen.

/** Gets the reason of a refusal. Without one, it must create the stream at once. */
type Decided = (why: string | undefined) => void

interface Ballot {
  readonly claim: number
  readonly isNamed: boolean
  readonly endMs: number
  readonly waiting: Decided[]
  /** Nodes that have not voted in this round. Undefined: no round is open. */
  open: Set<string> | undefined
  why: string
}

export type VoteParts = Pick<
  BrokerServices,
  'cluster' | 'store' | 'clock' | 'wheel' | 'host' | 'replicatedTables' | 'voters'
>

/** The address in the vote by which a node becomes a voter. */
const admission = 'admission'
/** In the list of possible creators: the setting `node` was absent. */
const anyMajority = ''
const ballotMs = 5000

/** Decides whether this node may create a destination. */
export class StreamVotes {
  readonly channel: Channel
  readonly ranges: StreamRanges
  readonly formerHosts: FormerHosts
  /** Another node has announced or withdrawn a filter of a pending destination. */
  onPending = (_node: string, _address: string, _filter: string, _isPending: boolean): void => {}
  readonly #calls: NodeCalls
  readonly #parts: VoteParts
  readonly #directory: Directory
  // By address.
  readonly #creators: Table<readonly string[]>
  readonly #claims = new Map<string, Map<string, number>>()
  readonly #ballots = new Map<string, Ballot>()
  #lastClaim: number

  constructor(parts: VoteParts, directory: Directory) {
    const { store, clock } = (this.#parts = parts)
    this.#directory = directory
    // Other nodes may still have a claim of the last start.
    this.#lastClaim = Math.floor(Math.abs(clock.wall())) % 2 ** 30
    const listener: CallListener = {
      called: (reader, answer, from) => this.#vote(from, voteRequest.read(reader), (why) => answer(0, why)),
      // A round may still wait for the node to confirm the claim, before any call.
      unlinked: (node) => {
        for (const ballot of this.#ballots.values()) if (ballot.open?.has(node)) ballot.open = undefined
      },
      announced: (node, key, value) => this.#announced(node, key, value),
    }
    this.#calls = new NodeCalls(ChannelKind.creation, parts, listener)
    this.channel = this.#calls.channel
    this.formerHosts = new FormerHosts(parts)
    this.#creators = store.table('stream-creators', jsonCodec<readonly string[]>())
    this.ranges = new StreamRanges(parts.replicatedTables)
  }

  /** Call it after the cluster was restored, and before the first link. */
  restore(): void {
    if (this.#parts.cluster.alone) return
    this.#parts.voters.restore()
    this.formerHosts.restore()
  }

  /** Whether a vote on the stream has begun here, and has not ended. */
  has(address: string): boolean {
    return this.#ballots.has(address)
  }

  /** The other node that has first asked to create the stream. */
  claimantOf(address: string): string | undefined {
    return this.#claimants(address)[0]
  }

  /** Call it regularly for a configured stream that no known node has. @param node its setting */
  mayBeCreatedBy(address: string, node = anyMajority): void {
    const known = this.#creators.get(address) ?? []
    if (!known.includes(node)) this.#creators.set(address, [...known, node])
  }

  /** Whether this node reaches enough nodes to create a stream without the setting `node`. */
  reachesMajority(): boolean {
    return this.#parts.voters.whyNoMajority(this.#reached(), 'creation') === undefined
  }

  /** Why this node cannot begin a vote now. @param isNamed the configuration names this node for the stream */
  obstacle(address: string, isNamed: boolean): string | undefined {
    const { channel } = this
    if (this.#parts.cluster.alone) return undefined
    if (!isNamed && !channel.knowsAll()) return 'it may be on a node that has been down since this one joined'
    const reached = this.#reached()
    if (isNamed && !this.#parts.voters.isAdmitted && reached.length === 1 && channel.unansweredSeeds() > 0)
      return 'this node has not joined the cluster yet'
    // Of two claims, the one of the first name stays.
    const rival = this.#claimants(address).find((node) => node < channel.self || !reached.includes(node))
    return rival === undefined ? this.#objection(address, reached, isNamed) : `node ${rival} may be creating it`
  }

  /** @param then called once: at once if no other node has to be asked */
  request(address: string, isNamed: boolean, then: Decided): void {
    const known = this.#ballots.get(address)
    if (known) return void known.waiting.push(then)
    if (this.formerHosts.isOnlyHere(address) && this.#directory.nodesOf(address).length === 0) return then(undefined)
    const why = this.obstacle(address, isNamed)
    if (why !== undefined || this.channel.nodes().length === 0) return then(why)
    const endMs = this.#parts.clock.now() + ballotMs
    const claim = ++this.#lastClaim
    const ballot = { claim, isNamed, endMs, waiting: [then], open: undefined, why: 'a node is not responding' }
    this.#ballots.set(address, ballot)
    if (address !== admission) this.channel.announce(keyOfFact({ type: 'claim', address }), claim)
    this.#ask(address, ballot)
  }

  tick(nowMs: number): void {
    const { alone, ready } = this.#parts.cluster
    this.formerHosts.tick(nowMs, ready)
    if (alone || !ready) return
    if (!this.#parts.voters.isAdmitted && !this.has(admission))
      this.request(admission, false, (why) => why === undefined && this.#parts.voters.admit())
    for (const address of this.#creators.keys())
      if (this.#directory.nodesOf(address).length > 0) this.#creators.delete(address)
    for (const [address, ballot] of [...this.#ballots]) {
      const why = this.obstacle(address, ballot.isNamed) ?? (nowMs >= ballot.endMs ? ballot.why : undefined)
      if (why !== undefined) this.#end(address, ballot, why)
      else if (ballot.open === undefined) this.#ask(address, ballot)
    }
  }

  // ── the creator ────────────────────────────────────────────────────────────────────────────────────────────────

  #ask(address: string, ballot: Ballot): void {
    const { claim, isNamed } = ballot
    const request = writing(voteRequest, { address, claim, reached: this.#reached(), isNamed })
    const open = (ballot.open = new Set(this.channel.nodes()))
    this.channel.whenKnown(() => {
      if (ballot.open !== open) return
      if (open.size === 0) return this.#end(address, ballot, this.obstacle(address, isNamed))
      for (const node of open)
        this.#calls.call(node, ballotMs, request, (code, why) => {
          if (ballot.open !== open) return
          open.delete(node)
          if (why !== undefined) ballot.why = `${why} (reported by node ${node})`
          if (code === undefined || why !== undefined) ballot.open = undefined
          else if (open.size === 0) this.#end(address, ballot, this.obstacle(address, isNamed))
        })
    })
  }

  /** The stream is announced before the claim is withdrawn, so the other nodes always know one of them. */
  #end(address: string, ballot: Ballot, why: string | undefined): void {
    this.#ballots.delete(address)
    ballot.open = undefined
    for (const then of ballot.waiting) then(why)
    if (address !== admission && !this.has(address)) this.channel.announce(keyOfFact({ type: 'claim', address }), 0)
  }

  // ── the other nodes ────────────────────────────────────────────────────────────────────────────────────────────

  #vote(from: string, { address, claim, reached, isNamed }: VoteRequest, answer: (why?: string) => void): void {
    const { store } = this.#parts
    const rival = this.has(address) ? this.channel.self : this.#claimants(address).find((node) => node !== from)
    let why = this.#objection(address, reached, isNamed)
    if (address !== admission) {
      if (this.#claims.get(address)?.get(from) !== claim) why ??= 'the claim has not arrived'
      if (rival !== undefined) why ??= `node ${rival} may be creating it`
    }
    if (store.stalled) why ??= whyFull(store)
    this.ranges.resend(address)
    if (why !== undefined) answer(why)
    else store.whenDurable(store.sync(), () => answer())
  }

  /** Why a node must not create the stream. @param reached that node, and those that it reaches */
  #objection(address: string, reached: readonly string[], isNamed: boolean): string | undefined {
    const [host] = this.#directory.nodesOf(address)
    if (host !== undefined) return `node ${host} has it`
    const former = this.formerHosts.of(address)
    if (former.length > 0 && !former.includes(reached[0]!))
      return `node ${former[0]} has deleted it, and must create it until all nodes know that`
    const creators = this.#creators.get(address) ?? []
    const absent = creators.find((node) => this.#parts.cluster.isMember(node) && !reached.includes(node))
    if (absent !== undefined) return `node ${absent} is unreachable, and may have created it`
    if (isNamed && !creators.includes(anyMajority)) return undefined
    return this.#parts.voters.whyNoMajority(reached, address === admission ? 'admission' : 'creation')
  }

  #reached(): string[] {
    const others = this.channel.members().filter(({ isReachable }) => isReachable)
    return [this.channel.self, ...others.map(({ node }) => node)]
  }

  #claimants(address: string): string[] {
    return [...(this.#claims.get(address)?.keys() ?? [])]
  }

  #announced(node: string, key: string, value: number): void {
    const fact = factOfKey(key)
    if (fact.type === 'pending') this.onPending(node, fact.address, fact.filter, value !== 0)
    else if (fact.type === 'claim') setNested(this.#claims, fact.address, node, value || undefined)
  }
}
