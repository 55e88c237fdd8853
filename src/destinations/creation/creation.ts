import { MqttError, Reason } from '../../base/message/reason.ts'
import { anonymous } from '../../base/quotas/quotas.ts'
import { rankedNodes } from '../../base/util/hash.ts'
import type { Channel } from '../../coordination/port/channel.ts'
import { keptUntilDeleted, nameOfAddress, noSuchDestination, outputOfAddress, partitionIndex } from '../address.ts'
import { clientDefinition } from '../client-definition.ts'
import type { AttachRequest } from '../consumer.ts'
import type { DestinationParts } from '../context.ts'
import { declarationOf, type Definition, isTemporary } from '../definition.ts'
import type { Destinations } from '../destinations.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { withLife } from '../life/codec.ts'
import { Life } from '../life/life.ts'
import type { DestinationOrigin } from '../tables.ts'
import { announceMs, MissingDestinations } from './missing-destinations.ts'
import { StreamVotes } from './stream-votes.ts'

/** Decides when and on which node a destination is created, and applies the definitions of the configuration. */
export class Creation {
  readonly votes: StreamVotes
  /** Configured destinations may have been created or changed. */
  onConfigured = (): void => {}
  readonly #parts: DestinationParts
  readonly #own: Destinations
  readonly #channel: Channel
  readonly #missing: MissingDestinations
  /** Since when a configured destination is missing. */
  readonly #missingSinceMs = new Map<string, number>()
  #isRestored = false

  constructor(parts: DestinationParts, own: Destinations, channel: Channel) {
    this.#parts = parts
    this.#own = own
    this.#channel = channel
    this.#missing = new MissingDestinations(own)
    this.votes = new StreamVotes(parts, own.directory)
  }

  /** Call it when the stored destinations are open. */
  restored(): void {
    this.#isRestored = true
  }

  /** Applies the changes of the file and of the layouts. @param also further addresses to review */
  follow(also: readonly string[] = []): void {
    const addresses = [...new Set([...also, ...this.#own.partitions.expand()])]
    if (!this.#isRestored) return
    for (const address of addresses) this.#followDefinition(address)
    if (this.#own.partitions.isChanged) this.follow(addresses)
    else this.createConfigured(addresses)
  }

  /** The caller must then `follow` the layouts, as `Destinations.declare` does. */
  declare(address: string, definition: Definition, origin: DestinationOrigin, owner?: string): HostedDestination {
    const known = this.#own.hosted.get(address)
    known?.update({ definition, origin })
    if (known) return known
    const createdSeconds = Math.floor(this.#parts.clock.wall() / 1000)
    const range = definition.kind === 'stream' && this.votes.ranges.next(address)
    if (!isTemporary(definition)) this.#own.earlyMessages.created(address)
    const state = withLife({ definition, origin, owner, createdSeconds, ...range }, Life.created)
    const hosted = this.#own.host(address, state, [])
    if (!hosted.isTemporary) this.votes.formerHosts.end(address)
    this.reserveOffsets(hosted)
    return hosted
  }

  /** Call it before a destination is deleted. */
  deleted(address: string, hosted: HostedDestination | undefined): void {
    // Another part may go on using offsets.
    if (hosted?.stream && this.#own.directory.nodesOf(address).length === 1)
      this.votes.ranges.deleted(address, hosted.state.generation ?? 0, hosted.stream.log.end)
    // The client of a queue that is not durable declares it on another node when this one stops.
    const isKept = hosted && !hosted.isTemporary && declarationOf(hosted.state.definition)?.isDurable !== false
    if (isKept && hosted.life.is('current')) this.votes.formerHosts.deleted(address)
    this.#missingSinceMs.delete(address)
  }

  /** Asks the other nodes whether this one may create a destination. @param then gets the reason of a refusal */
  request(address: string, then: (why: string | undefined) => void): void {
    this.votes.request(address, false, then)
  }

  /** The node that creates a destination. All nodes select the same one, so that it is not created twice. */
  creatorOf(address: string): string {
    const named = this.#parts.cluster.alone ? undefined : this.#own.configured.get(address)?.node
    return this.votes.formerHosts.of(address)[0] ?? named ?? this.#candidates(address)[0]!
  }

  /** Whether the cluster has the nodes to create a configured destination, and has not lost it a moment ago. */
  isExpected(address: string, { node }: Definition): boolean {
    if (this.#missing.wasSeenElsewhere(address)) return false
    if (node === undefined) return this.votes.reachesMajority()
    return node === this.#own.self || this.#parts.cluster.isMember(node)
  }

  /** The arguments of `declare` for a destination that a consumer needs. @throws MqttError */
  definitionFor(request: AttachRequest): readonly [Definition, DestinationOrigin, string | undefined] {
    const { address, create: filter, owner = anonymous } = request
    const { limits } = this.#parts
    const configured = this.#own.configured.get(address)
    if (this.#mayBeOnUnknownNode(configured))
      throw new MqttError(Reason.unspecifiedError, 'MQTT-3.9.3', `${address} may be on a node that is down`)
    if (configured !== undefined && this.#own.directory.nodesOf(address).length === 0) {
      const { origin, owner } = this.#own.partitions.originOf(address)
      if (!this.#missing.wasSeenElsewhere(address)) return [configured, origin, owner]
      throw new MqttError(Reason.unspecifiedError, 'MQTT-3.9.3', `${address} is being recreated; subscribe again`)
    }
    if (filter === undefined) throw noSuchDestination(address)
    this.#own.clientLimits.checkNode(request)
    return [clientDefinition(address.startsWith('$queue/') ? 'queue' : 'stream', filter, limits), 'client', owner]
  }

  createConfigured(addresses: Iterable<string> = this.#missing.addresses): void {
    const { alone, ready } = this.#parts.cluster
    for (const address of addresses) {
      const definition = this.#missing.review(address) ? this.#own.configured.get(address) : undefined
      if (definition === undefined) this.#missingSinceMs.delete(address)
      if (definition === undefined || this.#own.moves.has(address) || !this.#own.partitions.mayCreate(address)) continue
      const { node } = definition
      const [former] = this.votes.formerHosts.of(address)
      // At once, because messages for it can come with the first link.
      if (former !== undefined && this.votes.formerHosts.isOnlyHere(address)) {
        this.#declareConfigured(address, definition)
        continue
      }
      if (!alone) this.votes.mayBeCreatedBy(address, node)
      if (this.#own.earlyMessages.keepersOf(address).length > 0) continue
      const isOwn = ready && (former ?? node ?? this.#own.self) === this.#own.self
      const isMissing = isOwn && !this.#missing.wasSeenElsewhere(address) && !this.#mayBeOnUnknownNode(definition)
      // The nodes before this one may not have the destination in their configuration.
      const waitMs =
        isMissing && (former ?? node) === undefined ? this.#candidates(address).indexOf(this.#own.self) * announceMs : 0
      if (!this.#hasHeldFor(address, isMissing, waitMs) && !alone) continue
      if (alone) this.#declareConfigured(address, definition)
      else if (!this.votes.has(address))
        this.votes.request(address, node !== undefined, (why) => {
          if (why === undefined && this.#own.configured.get(address) === definition)
            this.#declareConfigured(address, definition)
          this.follow()
        })
    }
    if (this.#own.partitions.isChanged) this.follow()
    else this.onConfigured()
  }

  /** The other nodes must know how far its offsets may go if it is lost with this node. */
  reserveOffsets(hosted: HostedDestination): void {
    const { address, stream, state } = hosted
    if (!stream || this.#parts.cluster.alone) return
    const { ranges } = this.votes
    const { generation = 0 } = state
    ranges.reserve(address, generation, stream.log.end)
    if (hosted.life.is('newest') && ranges.of(address)!.generation > generation) hosted.advance('supersede')
  }

  #followDefinition(address: string): void {
    const hosted = this.#own.hosted.get(address)
    const definition = this.#own.configured.get(address)
    // The configured queue must be stored, so it is created anew.
    if (definition !== undefined && hosted?.isTemporary) return void this.#own.delete(address)
    if (hosted === undefined) return
    const { origin } = hosted.state
    const wasInFile = origin === 'configuration' && outputOfAddress(address) === undefined
    if (definition !== undefined) hosted.update({ definition, ...this.#own.partitions.originOf(address) })
    else if (wasInFile) hosted.update({ origin: 'api' })
    if (wasInFile && hosted.state.origin !== origin && partitionIndex(address) === 0)
      this.#parts.host.log.warn({ address }, keptUntilDeleted(hosted.state.definition.kind, nameOfAddress(address)))
  }

  #declareConfigured(address: string, definition: Definition): void {
    const { origin, owner } = this.#own.partitions.originOf(address)
    this.declare(address, definition, origin, owner)
  }

  /** A second part would get the messages that other nodes also store for the first one. */
  #mayBeOnUnknownNode(definition: Definition | undefined): boolean {
    return definition?.node !== this.#own.self && !this.#channel.knowsAll()
  }

  /** Whether a condition has been true for some time. */
  #hasHeldFor(address: string, condition: boolean, ms: number): boolean {
    const nowMs = this.#parts.now()
    const sinceMs = this.#missingSinceMs.get(address) ?? nowMs
    const isOver = condition && nowMs - sinceMs >= ms
    if (condition && !isOver) this.#missingSinceMs.set(address, sinceMs)
    else this.#missingSinceMs.delete(address)
    return isOver
  }

  #candidates(address: string): string[] {
    if (this.#own.configured.get(address)?.partitions !== undefined) return this.#own.partitions.candidatesFor(address)
    return rankedNodes([this.#own.self, ...this.#channel.nodes()], address)
  }
}
