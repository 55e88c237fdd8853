import type { MessageContent } from '../api/messages.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import type { GroupSummary, SourceDetails, SourceSummary } from '../api/destinations.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import {
  baseAddress,
  partitionAddress,
  partitionIndex,
  topicPrefixOf,
  withTenantFilter,
} from '../../destinations/address.ts'
import type { ClientDefinition } from '../../destinations/definition.ts'
import type { PendingStream } from '../../destinations/creation/pending-streams.ts'
import type { Destination } from '../../destinations/destination.ts'
import { isKafkaTopic } from '../../destinations/kafka-topic.ts'
import { addedMessage, amqpOrigin } from '../messages/messages.ts'
import { selectPage } from '../pages.ts'
import { AdminProblem, malformed, missing, parseField } from '../http/problem.ts'
import { detailsOf, pendingDetailsOf, pendingSummaryOf, summaryOf, partitionOf, withPartition } from './stats.ts'
import { changedDefinition } from './amqp.ts'
import { encodeName } from '../../base/message/amqp/names.ts'
import { totalOf } from './totals.ts'
import { refuseFull, refuseStalled, untilStored } from '../full-disk.ts'
import type { AdminServices } from '../services.ts'

type AddedMessage = MessageContent & { readonly topic: string; readonly amqpProperties?: string | undefined }

export interface PartitionRequest {
  readonly path: { readonly name: string }
  readonly query: { readonly partition?: number | undefined }
}

/** Less than the time limit of the commands. */
const spreadMs = 12_000

type DestinationServices = Pick<
  AdminServices,
  'destinations' | 'consuming' | 'cluster' | 'partitionRoutes' | 'clock' | 'limits' | 'topics' | 'store'
>

/** Shows and changes the queues, or the streams, of this node. Methods throw an `AdminProblem`. */
export class DestinationAdmin<Kind extends Destination = Destination> {
  readonly #node: string

  constructor(
    readonly kind: Exclude<Kind['definition']['kind'], 'buffer'>,
    readonly services: DestinationServices,
    node: string,
  ) {
    this.#node = node
  }

  /** `jobs@host` is the queue of a tenant, or else the one that AMQP clients call so, if only that exists. */
  addressOf(name: string): string {
    const address = `$${this.kind}/${name}`
    const { directory } = this.services.destinations
    if (!name.includes('@') || directory.nodesOf(address).length > 0) return address
    const encoded = `$${this.kind}/${encodeName(name)}`
    return directory.nodesOf(encoded).length > 0 ? encoded : address
  }

  countOf(name: string): number {
    return this.services.destinations.partitions.countOf(this.addressOf(name))
  }

  /** The name of the one partition that a request means, as the methods for messages and groups take it. */
  nameOf({ path: { name }, query: { partition } }: PartitionRequest): string {
    const count = this.countOf(name)
    if (partition === undefined && count > 1)
      throw malformed(`the ${this.kind} ${name} is partitioned: a request to a single node must specify a partition`)
    if (partition !== undefined && partition >= count) throw missing('partition', `${name}:${partition}`)
    return partitionAddress(name, partition ?? 0)
  }

  nodeOf(name: string, partition: number): string | undefined {
    return this.#knownNodes(partitionAddress(name, partition)).at(-1)
  }

  partitionFor(name: string, { topic, ...content }: MessageContent & { readonly topic: string }): number {
    const base = this.addressOf(name)
    const message = addedMessage(this.services, topic, topicPrefixOf(base)?.tenant, content)
    return partitionIndex(this.services.partitionRoutes.of(base)!.targetOf(message).address)
  }

  /** @param topic with the prefix of its tenant */
  partitionOfTopic(name: string, topic: string): number {
    const base = this.addressOf(name)
    if (this.services.destinations.partitions.definitionOf(base)!.key.startsWith('property:'))
      throw malformed("partition: is required, because the stream's key is a property")
    return this.partitionFor(name, {
      topic: topic.slice(topicPrefixOf(base)?.text.length),
      payload: '',
      encoding: 'utf8',
      qos: 0,
    })
  }

  groupWithPartition({ address }: Kind, summary: GroupSummary): GroupSummary {
    const partition = partitionOf(this.services.destinations, address)
    const { group: _, ...counts } = summary
    return partition === undefined ? summary : { ...summary, partitions: [{ partition, node: this.#node, ...counts }] }
  }

  /** For a partition without an offset of the group: whether the group will read all of it, because it is new or was lost. */
  readsAll(name: string, partition: number, group: string): boolean {
    const { knownReaders, groupStarts } = this.services.destinations.readers
    const address = this.addressOf(partitionAddress(name, partition))
    return knownReaders.hasRead(`${address}/group/${group}`) || groupStarts.readsAll(address, group)
  }

  async untilPartitions(name: string, count: number): Promise<void> {
    const { partitions, directory } = this.services.destinations
    const exist = (): boolean =>
      this.countOf(name) >= count &&
      partitions.addressesOf(this.addressOf(name)).every((one) => directory.takesMessages(one))
    await this.#until(exist, `the settings of ${name} are stored, but some partitions do not exist yet`)
  }

  /** @param isConfigured in the file of another node */
  async deletePartitions(name: string, isConfigured: boolean): Promise<void> {
    this.#refuseConfigured(name, isConfigured)
    refuseStalled(this.services.store)
    const { partitions, directory, creation } = this.services.destinations
    const addresses = partitions.addressesOf(this.addressOf(name))
    partitions.delete(this.addressOf(name))
    await new Promise<void>((resolve) => creation.votes.formerHosts.whenTried(resolve))
    await this.#until(
      () => addresses.every((one) => directory.nodesOf(one).length === 0),
      `${name} is deleted, but some nodes have not removed their partitions yet`,
    )
  }

  /** The nodes that have a part of it. The last one takes the new messages. */
  nodesOf(name: string): string[] {
    const nodes = this.#knownNodes(name)
    if (nodes.length > 0) return nodes
    const problem = missing(this.kind, name)
    if (!this.services.destinations.configured.has(this.addressOf(name))) throw problem
    const detail = `the ${this.kind} ${name} is configured, but no node hosts it; run godwit status to see why`
    throw new AdminProblem(problem.status, problem.code, detail)
  }

  /** The nodes whose part takes no new messages, because another node does. */
  nodesWithEarlierParts(name: string): string[] {
    const { directory } = this.services.destinations
    const address = this.addressOf(name)
    return directory
      .nodesOf(address)
      .filter((node) => directory.isRetiredOn(node, address))
      .map((node) => node || this.#node)
  }

  /** The nodes that must get a definition. The old ones come first, so nothing changes while they are down. */
  nodesToDeclare(name: string, named: string | undefined): string[] {
    const { destinations } = this.services
    this.#refuseConfigured(name)
    if (this.services.cluster.alone) return [this.#node]
    const nodes = this.#knownNodes(name)
    // The node that has it moves it.
    if (nodes.length > 0 && named !== undefined && (this.kind === 'stream' || destinations.moves.reaches(named)))
      return nodes
    const [former] = nodes.length === 0 ? destinations.creation.votes.formerHosts.of(this.addressOf(name)) : []
    const last = former ?? named ?? nodes.at(-1) ?? destinations.creation.creatorOf(this.addressOf(name))
    return [...nodes.filter((node) => node !== last), last]
  }

  list(request: PageRequest): Page<SourceSummary> {
    const { destinations } = this.services
    const { hosted, pending, partitions } = destinations
    // At the end of a move both nodes have it, so the old node uses the id of the new one.
    const targetOf = (address: string): string | undefined => hosted.get(address)?.state.departure?.node
    const order = {
      value: (address: string) => address,
      id: (address: string) =>
        partitions.countOf(address) > 1 ? address : `${address} ${targetOf(address) ?? this.#node}`,
      where: (address: string) => address.startsWith(this.addressOf('')),
    }
    const own = [...new Set([...hosted.keys(), ...pending.own.keys()])].filter(order.where)
    const byBase = new Map<string, HostedDestination[]>(own.map((address) => [baseAddress(address), []]))
    for (const [address, one] of hosted) byBase.get(baseAddress(address))?.push(one)
    const page = selectPage(byBase.keys(), request, order, (base) => {
      const parts = byBase.get(base)!.map((one) => this.#completed(one, summaryOf(one, this.#node)))
      if (parts.length > 1 || parts[0]?.partitions) return totalOf(parts)
      return parts[0] ?? pendingSummaryOf(base.slice(this.addressOf('').length), pending.own.get(base)!, this.#node)
    })
    const counted = own.filter((address) => partitionIndex(address) === 0 && targetOf(address) === undefined)
    return { ...page, total: counted.length }
  }

  show(name: string): SourceDetails {
    const pending = this.#pending(name)
    return pending
      ? pendingDetailsOf(name, pending, this.#node)
      : this.#completed(this.#hosted(name), detailsOf(this.#hosted(name), this.#node))
  }

  /** Adds the facts that a destination does not know itself. */
  #completed<Summary extends SourceSummary>(hosted: HostedDestination, summary: Summary): Summary {
    const { destinations, store } = this.services
    const hasOneCopy = summary.amqp?.type === 'quorum' && store.replica === undefined
    return withPartition(destinations, hosted, hasOneCopy ? { ...summary, hasOneCopy } : summary)
  }

  find(name: string): Kind {
    return this.#hosted(name).destination as Kind
  }

  async declare(name: string, definition: ClientDefinition): Promise<SourceDetails> {
    this.#refuseConfigured(name)
    refuseFull(this.services.store)
    this.#refuseMoving(name)
    const address = this.addressOf(name)
    const { destinations } = this.services
    const changed = changedDefinition(definition, destinations.hosted.get(address)?.state.definition)
    const stored = parseField('filter', () => withTenantFilter(address, changed))
    // A Kafka topic or an AMQP queue stays with its creator, and in that user's shares.
    const isOfClient =
      stored.declared !== undefined ||
      (isKafkaTopic(destinations.partitions.definitionOf(address)) &&
        destinations.partitions.originOf(address).origin === 'client')
    const [count, wanted] = [this.countOf(name), definition.partitions ?? 1]
    if (wanted < count) throw malformed(`partitions: ${name} has ${count}, and the partition count cannot be reduced`)
    if (this.services.cluster.alone || destinations.hosted.has(address))
      destinations.declare(address, stored, isOfClient ? 'client' : 'api')
    else await new Promise<void>((resolve) => destinations.pending.define(address, stored, resolve))
    await this.#effective(destinations.hosted.get(address))
    return this.show(name)
  }

  /** @returns the number of its messages */
  async delete(name: string): Promise<number> {
    this.#refuseConfigured(name)
    const { destinations } = this.services
    if (this.countOf(name) > 1)
      throw malformed(`the ${this.kind} ${name} is partitioned, and cannot be deleted on a single node`)
    const count = await this.change(name, ({ address, messages }) => {
      if (this.#hosted(name).life.is('current')) destinations.partitions.delete(address)
      destinations.delete(address)
      return messages
    })
    // So the next request can create it on any node.
    await new Promise<void>((resolve) => destinations.creation.votes.formerHosts.whenTried(resolve))
    await this.#effective(undefined)
    return count
  }

  /** Adds a message without publishing it. For a tenant, the topic is as its clients see it. */
  add(name: string, { topic, amqpProperties, ...content }: AddedMessage): Promise<void> {
    const { destinations } = this.services
    const hosted = this.#hosted(name)
    refuseFull(this.services.store)
    if (hosted.destination.rejects || hosted.isFull)
      throw new AdminProblem(409, 'full', `the ${this.kind} ${name} is full`)
    const tenant = topicPrefixOf(hosted.destination.address)?.tenant
    const message = addedMessage(this.services, topic, tenant, content)
    if (amqpProperties !== undefined) message.origin = amqpOrigin(amqpProperties)
    return this.change(name, () => destinations.add(hosted, message))
  }

  /** Resolves when what `apply` has changed is on disk, and the other nodes know of it. */
  async change<Result>(name: string, apply: (destination: Kind) => Result): Promise<Result> {
    this.#refuseMoving(name)
    const hosted = this.#hosted(name)
    refuseStalled(this.services.store)
    const result = apply(hosted.destination as Kind)
    hosted.checkFull()
    await this.#effective(hosted)
    return result
  }

  async #until(isDone: () => boolean, otherwise: string): Promise<void> {
    const { clock } = this.services
    const endMs = clock.now() + spreadMs
    while (!isDone()) {
      if (clock.now() > endMs) throw new AdminProblem(504, 'incomplete', otherwise)
      await new Promise<void>((resolve) => {
        const stop = clock.every(50, () => resolve(stop()))
      })
    }
    await this.#effective(undefined)
  }

  #effective(hosted: HostedDestination | undefined): Promise<void> {
    return untilStored(this.services, (done) => this.services.destinations.whenEffective(hosted, done))
  }

  #hosted(name: string): HostedDestination {
    const hosted = this.services.destinations.hosted.get(this.addressOf(name))
    if (this.#pending(name))
      throw new AdminProblem(
        409,
        'pending',
        `the ${this.kind} ${name} is waiting for a majority of the nodes; try again later`,
      )
    if (hosted === undefined) throw missing(this.kind, name)
    return hosted
  }

  #pending(name: string): PendingStream | undefined {
    const { hosted, pending } = this.services.destinations
    return hosted.has(this.addressOf(name)) ? undefined : pending.own.get(this.addressOf(name))
  }

  /** Without a cluster, the directory has no name for this node. */
  #knownNodes(name: string): string[] {
    const { directory, pending, moves } = this.services.destinations
    const nodes = directory.holdersOf(this.addressOf(name))
    if (nodes.length === 0)
      for (const { address, node } of pending.filters)
        if (address === this.addressOf(name) && moves.reaches(node)) nodes.push(node)
    return nodes.map((node) => node || this.#node).reverse()
  }

  #refuseConfigured(name: string, isElsewhere = false): void {
    if (!isElsewhere && !this.services.destinations.isInFile(this.addressOf(name))) return
    const advice = 'change it there, or remove it there and reload first'
    throw new AdminProblem(409, 'configured', `the ${this.kind} ${name} is defined in the configuration: ${advice}`)
  }

  #refuseMoving(name: string): void {
    if (this.services.destinations.isMoving(this.addressOf(name)))
      throw new AdminProblem(
        409,
        'moving',
        `the ${this.kind} ${name} is moving to another node; try again after the move`,
      )
  }
}
