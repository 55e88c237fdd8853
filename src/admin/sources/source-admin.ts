import type { MessageContent } from '../../api/messages.ts'
import type { Page, PageRequest } from '../../api/pages.ts'
import type { SourceDetails, SourceSummary } from '../../api/sources.ts'
import type { Broker } from '../../broker/broker.ts'
import type { HostedSource } from '../../destinations/hosted-source.ts'
import { isTenantTopic } from '../../mqtt/tenant-name.ts'
import type { Definition } from '../../destinations/definition.ts'
import type { Source } from '../../destinations/source.ts'
import { RequestMessageReader } from '../messages.ts'
import { selectPage } from '../pages.ts'
import { AdminProblem, malformed, missing, parseField } from '../problem.ts'
import { whyFull } from '../../store/port.ts'
import { detailsOf, summaryOf } from './figures.ts'

/** Shows and changes the queues, or the streams, of this node. Methods throw an `AdminProblem`. */
export class SourceAdmin<Kind extends Source = Source> {
  readonly #node: string

  constructor(
    readonly kind: Kind['definition']['kind'],
    readonly broker: Broker,
    node: string,
  ) {
    this.#node = node
  }

  addressOf(name: string): string {
    return `$${this.kind}/${name}`
  }

  /** The nodes that have a part of it. The last one takes the new messages. */
  nodesOf(name: string): string[] {
    const nodes = this.#knownNodes(name)
    if (nodes.length === 0) throw missing(this.kind, name)
    return nodes
  }

  /** The nodes that must get a definition. The old ones come first, so nothing changes while they are down. */
  nodesToDeclare(name: string, named: string | undefined): string[] {
    const { parts, sources } = this.broker
    this.#refuseConfigured(name)
    if (parts.cluster.alone) return [this.#node]
    const nodes = this.#knownNodes(name)
    const last = named ?? nodes.at(-1) ?? sources.creatorOf(this.addressOf(name))
    return [...nodes.filter((node) => node !== last), last]
  }

  list(request: PageRequest): Page<SourceSummary> {
    const order = {
      value: ({ source }: HostedSource) => source.address,
      id: ({ source }: HostedSource) => `${source.address} ${this.#node}`,
      where: ({ source }: HostedSource) => source.definition.kind === this.kind,
    }
    return selectPage(this.broker.sources.hosted.values(), request, order, (hosted) => summaryOf(hosted, this.#node))
  }

  show(name: string): SourceDetails {
    return detailsOf(this.#hosted(name), this.#node)
  }

  find(name: string): Kind {
    return this.#hosted(name).source as Kind
  }

  async declare(name: string, definition: Definition): Promise<SourceDetails> {
    this.#refuseConfigured(name)
    this.#refuseFullDisk()
    const hosted = this.broker.sources.declare(this.addressOf(name), definition, 'api')
    await this.#effective(hosted)
    return detailsOf(hosted, this.#node)
  }

  /** @returns the number of its messages */
  delete(name: string): Promise<number> {
    this.#refuseConfigured(name)
    return this.change(name, ({ address, messages }) => {
      this.broker.sources.delete(address)
      return messages
    })
  }

  /** Adds a message without publishing it. */
  add(name: string, { topic, ...content }: MessageContent & { readonly topic: string }): Promise<void> {
    const { parts, sources } = this.broker
    const hosted = this.#hosted(name)
    this.#refuseFullDisk()
    if (hosted.source.rejects || hosted.isFull) throw new AdminProblem(409, 'full', `the ${this.kind} ${name} is full`)
    if (isTenantTopic(topic)) throw malformed('topic: it belongs to a tenant')
    const named = parseField('topic', () => parts.topics.named(topic))
    const message = new RequestMessageReader(this.broker).message(named, false, content)
    if (message === undefined) throw new AdminProblem(409, 'expired', 'the message has expired')
    message.persistent = parts.store.hasDisk
    return this.change(name, () => sources.add(hosted, message))
  }

  /** Resolves when what `apply` has changed is on disk, and the other nodes know of it. */
  async change<Result>(name: string, apply: (source: Kind) => Result): Promise<Result> {
    const hosted = this.#hosted(name)
    const result = apply(hosted.source as Kind)
    hosted.checkFull()
    await this.#effective(hosted)
    return result
  }

  #effective(hosted: HostedSource): Promise<void> {
    return new Promise((resolve) => this.broker.sources.whenEffective(hosted, resolve))
  }

  #hosted(name: string): HostedSource {
    const hosted = this.broker.sources.hosted.get(this.addressOf(name))
    if (hosted === undefined) throw missing(this.kind, name)
    return hosted
  }

  /** Without a cluster, the directory has no name for this node. */
  #knownNodes(name: string): string[] {
    const nodes = this.broker.sources.directory.nodesOf(this.addressOf(name))
    return nodes.map((node) => node || this.#node).reverse()
  }

  #refuseConfigured(name: string): void {
    if (!this.broker.sources.configured.has(this.addressOf(name))) return
    const advice = 'change it there, or remove it there and reload first'
    throw new AdminProblem(409, 'configured', `the ${this.kind} ${name} is defined in the configuration: ${advice}`)
  }

  #refuseFullDisk(): void {
    if (this.broker.parts.store.full) throw new AdminProblem(409, 'full', whyFull(this.broker.parts.store))
  }
}
