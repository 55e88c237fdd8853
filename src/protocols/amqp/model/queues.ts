import type { Broker } from '../../../broker/broker.ts'
import { type Channel, ChannelKind } from '../../../coordination/port/channel.ts'
import { gather, NodeCalls, servingJson } from '../../../coordination/port/node-calls.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { isDestinationName, shownAddress } from '../../../destinations/address.ts'
import { type ClientDefinition, isExclusive, isTemporary } from '../../../destinations/definition.ts'
import { emptyTable, type FieldTable } from '../../../base/message/amqp/field-table.ts'
import { decodeName, encodeName } from '../../../base/message/amqp/names.ts'
import { directReplyName, generatedPrefix } from '../../../base/message/amqp/server-names.ts'
import { AmqpError, type Answer, invalid } from '../wire/errors.ts'
import type { Namespace, Operator } from '../../../destinations/bindings/operator.ts'
import { provisionalOf } from './provisional-queues.ts'
import { authorizeCreation, authorizePublishing, authorizeQueue } from './queue-access.ts'
import { definitionOf, type QueueDeclaration } from './queue-arguments.ts'
import {
  type DeclareRequest,
  type DeleteRequest,
  queueCall,
  type QueueCounts,
  type QueueReply,
  type QueueRequest,
} from './queue-call.ts'
import { lockedText, QueueHost } from './queue-host.ts'
import { definitionWithPolicy } from './queue-policy.ts'
import { cannotNow, nodeWaitMs, queueUnavailable, restartWaitMs } from './unavailable.ts'

export interface FoundQueue {
  readonly kind: ClientDefinition['kind']
  /** Encoded, and without the tenant. */
  readonly name: string
  readonly address: string
}

export interface QueueStatus extends QueueCounts {
  /** As the client writes it. */
  readonly name: string
}

type QueueClient = Client & Namespace

/** Asks one node. Without a result, the call is repeated. */
type Attempt<Result> = (node: string, done: (result: Result | AmqpError | undefined) => void) => void

const callMs = 10_000
const retryMs = 100
const moveWaitMs = 60_000
const replyCounts: QueueCounts = { messages: 0, consumers: 1 }
const noCounts: QueueCounts = { messages: 0, consumers: 0 }

/** Queues and streams as a client sees them, on whichever node they are. */
export class Queues {
  readonly #broker: Broker
  readonly #host: QueueHost
  readonly #calls: NodeCalls
  #names = 0

  /** Create it before the cluster is restored. */
  constructor(broker: Broker) {
    this.#broker = broker
    this.#host = new QueueHost(broker)
    this.#calls = new NodeCalls(ChannelKind.declaredQueues, broker.parts, {
      called: servingJson(queueCall, (request, answer) => this.#host.serve(request, undefined, answer)),
    })
  }

  /** Checks no permission, so the caller must do that first. */
  find(client: Namespace, name: string): FoundQueue | AmqpError {
    this.#broker.destinations.declared.deleteEnded()
    const found = this.#existing(client, name)
    if (found === undefined) return new AmqpError('notFound', `no ${subjectOf(client, name)}`)
    return this.#isLocked(client, found.address) ? locked(client, name) : found
  }

  /** `find` after a check of the permissions, so that a client without them learns nothing. @param need see `authorizeQueue` */
  findPermitted(client: QueueClient, name: string, need: 'use' | 'subscribe', answer: Answer<FoundQueue>): void {
    this.#authorize(client, name, this.#existing(client, name)?.kind ?? 'queue', need, answer, () =>
      answer(this.find(client, name)),
    )
  }

  /** The topic for a routing key of the default exchange, without the tenant. Undefined: there is no such queue. */
  topicOf(client: Namespace, key: string): string | undefined {
    const found = this.#existing(client, key)
    return found && `$${found.kind}/${found.name}`
  }

  declare(client: QueueClient, declaration: QueueDeclaration, answer: Answer<QueueStatus>): void {
    const { name } = declaration
    const fault = nameFault(name)
    if (fault !== undefined) return answer(fault)
    this.#declare(client, name || generatedPrefix + this.randomText(), declaration, answer)
  }

  /** Checks a declaration of the operator. */
  definitionFor(operator: Operator, declaration: QueueDeclaration, policy: FieldTable): ClientDefinition | AmqpError {
    return (
      nameFault(declaration.name) ?? definitionWithPolicy(declaration, policy, subjectOf(operator, declaration.name))
    )
  }

  /** @param definition from `definitionFor` */
  define(operator: Operator, name: string, definition: ClientDefinition, answer: Answer<QueueCounts>): void {
    // The queues may belong to different applications, so each has its own share, like the operator's other queues.
    const owner = addressOf(operator, definition.kind, encodeName(name))
    const subject = subjectOf(operator, name)
    const request = { type: 'declare', subject, definition, client: '', owner, setsPolicy: true } as const
    this.#declarePermitted(operator, name, request, (create) => create(), answer)
  }

  /** Creates the temporary queue for the direct replies to one channel. `discard` deletes it. */
  declareForReplies(client: QueueClient, answer: Answer<QueueStatus>): void {
    const declaration = { name: '', isDurable: false, isExclusive: true, isAutoDelete: false, arguments: emptyTable }
    this.#declare(client, `${directReplyName}.${this.randomText()}`, declaration, answer)
  }

  /** Deletes a temporary queue of the client, if it still exists. */
  discard(client: Client, name: string): void {
    const { destinations } = this.#broker
    const address = addressOf(client, 'queue', encodeName(name))
    const hosted = destinations.hosted.get(address)
    if (hosted?.creator === client) destinations.declared.end(hosted)
  }

  /** A passive declaration. Servers use it to ask whether the client of a direct reply is still there. */
  inspect(client: QueueClient, name: string, answer: Answer<QueueStatus>): void {
    if (name === directReplyName) return answer({ name, ...replyCounts })
    this.findPermitted(client, name, 'use', (found) => {
      if (!(found instanceof AmqpError))
        this.#askPartitions(found, 'inspect', subjectOf(client, name), named(name, answer))
      else if (found.replyCode === 405 && name.startsWith(`${directReplyName}.`)) answer({ name, ...replyCounts })
      else answer(found)
    })
  }

  /** Removes the messages that no consumer has. */
  purge(client: QueueClient, name: string, answer: Answer<QueueCounts>): void {
    this.findPermitted(client, name, 'subscribe', (found) =>
      found instanceof AmqpError ? answer(found) : this.#askPartitions(found, 'purge', subjectOf(client, name), answer),
    )
  }

  /** A queue that does not exist is no error. */
  delete(
    client: QueueClient,
    name: string,
    { ifUnused, ifEmpty }: Pick<DeleteRequest, 'ifUnused' | 'ifEmpty'>,
    answer: Answer<QueueCounts>,
  ): void {
    const done: Answer<QueueCounts> = (result) =>
      answer(
        result instanceof AmqpError && result.replyCode === 404 && !this.#existing(client, name) ? noCounts : result,
      )
    this.findPermitted(client, name, 'subscribe', (found) => {
      if (found instanceof AmqpError) return done(found)
      const subject = subjectOf(client, name)
      const request = { type: 'delete', address: found.address, subject, ifUnused, ifEmpty } as const
      if (found.kind === 'stream') this.#deleteStream(client, found, request, done)
      else this.#ask(request, done)
    })
  }

  /**
   * Runs a call on the node of a queue, which may be this one. It waits through moves and short outages, and fails if the
   * queue is gone or its node stays away.
   * @param channel that of the call
   */
  onNodeOf<Result>(address: string, channel: Channel, attempt: Attempt<Result>, answer: Answer<Result>): void {
    const subject = `queue '${decodeName(shownAddress(address).replace(/^\$\w+\//, ''))}'`
    const { cluster, now, store } = this.#broker.parts
    const startMs = now()
    const next = (): void => {
      if (!this.#broker.destinations.exists(address)) return answer(new AmqpError('notFound', `no ${subject}`))
      const node = this.#nodeOf(address)
      const member = channel.members().find((one) => one.node === node)
      const isServed = node === channel.self || (member?.isReachable === true && member.hasFeature)
      // A draining node without an AMQP listener answers no requests, but gives its queues away.
      const isMoving = isServed || (member?.isReachable === true && cluster.nodes.isDraining(member.node))
      const again = (): void => {
        if (this.#repeats(startMs + (isMoving ? moveWaitMs : nodeWaitMs(store)), next)) return
        const lack = member?.isReachable ? 'has no AMQP listener' : 'is down or inaccessible'
        const why = isMoving ? 'is moving to another node' : `is on node '${node}', which ${lack}`
        answer(queueUnavailable(store, `${subject} ${node === undefined ? 'has not been created yet' : why}`))
      }
      if (isServed) attempt(node!, (result) => (result === undefined ? again() : answer(result)))
      else again()
    }
    next()
  }

  #declare(connection: QueueClient, name: string, declaration: QueueDeclaration, answer: Answer<QueueStatus>): void {
    const { parts } = this.#broker
    const subject = subjectOf(connection, name)
    const definition = definitionOf(declaration, subject)
    if (definition instanceof AmqpError) return answer(definition)
    const { clientId: client, owner } = connection.session!
    const kind = this.#existing(connection, name)?.kind ?? definition.kind
    this.#authorize(connection, name, kind, 'use', answer, (maySubscribe) => {
      const permitted = maySubscribe ? definition : provisionalOf(definition)
      const request = { type: 'declare', subject, definition: permitted, client, owner } as const
      const topic = `$${definition.kind}/${encodeName(name)}`
      const mayCreate = (then: () => void): void =>
        authorizeCreation(parts, connection, { topic, subject, maySubscribe }, definition, (denied) =>
          denied ? answer(denied) : then(),
        )
      this.#declarePermitted(connection, name, request, mayCreate, named(name, answer))
    })
  }

  /**
   * A new queue is created on the node of its client, unless another node is creating it or has just deleted it.
   * @param mayCreate is asked once, when the queue is found to be missing. It answers a denial itself
   */
  #declarePermitted(
    connection: QueueClient | Operator,
    name: string,
    wanted: Omit<DeclareRequest, 'address'>,
    mayCreate: (then: () => void) => void,
    answer: Answer<QueueCounts>,
  ): void {
    const { destinations, parts } = this.#broker
    const { definition, subject } = wanted
    const endMs = parts.now() + restartWaitMs
    const client = 'session' in connection ? connection : undefined
    let isCreationAllowed = false
    const create = (): void => {
      isCreationAllowed = true
      next()
    }
    const next = (): void => {
      if (client?.state === 'closed') return answer(new AmqpError('connectionForced', 'the connection has closed'))
      destinations.declared.deleteEnded()
      const found = this.#existing(connection, name)
      const request = { ...wanted, address: found?.address ?? addressOf(connection, definition.kind, encodeName(name)) }
      const { address } = request
      if (found && this.#isLocked(connection, address)) return answer(locked(connection, name))
      if (found)
        return this.#ask({ ...request, isRepetition: !isCreationAllowed }, (result) => {
          if (!(result instanceof AmqpError) && destinations.partitions.countOf(address) > 1)
            this.#askPartitions(found, 'inspect', subject, answer)
          else if (result instanceof AmqpError && result.replyCode === 404 && !destinations.exists(address)) next()
          else answer(result)
        })
      if (!isCreationAllowed) return mayCreate(create)
      const node = isTemporary(definition) ? destinations.self : (destinations.holderOf(address) ?? destinations.self)
      const replied = (reply: QueueReply | undefined): void => {
        const result = resultOf(reply)
        const why = reply?.obstacle ?? `node '${node}' must create it, but is not responding`
        if (result !== undefined) answer(result)
        else if (!this.#repeats(endMs, next)) answer(cannotNow(`declare ${subject}`, why))
      }
      this.#call(node, request, replied, client)
    }
    next()
  }

  /** Reading a stream removes nothing, so a deletion also needs `publish`. Only the node of the stream knows its creator, who does not. */
  #deleteStream(client: QueueClient, { name }: FoundQueue, request: DeleteRequest, answer: Answer<QueueCounts>): void {
    this.#ask({ ...request, reader: client.session!.owner }, (result) => {
      if (!(result instanceof AmqpError) || result.replyCode !== 403 || client.state === 'closed') return answer(result)
      authorizePublishing(this.#broker.parts, client, `$stream/${name}`, request.subject, (denied) =>
        denied ? answer(denied) : this.#ask(request, answer),
      )
    })
  }

  #authorize(
    client: QueueClient,
    name: string,
    kind: FoundQueue['kind'],
    need: 'use' | 'subscribe',
    refuse: (error: AmqpError) => void,
    then: (maySubscribe: boolean) => void,
  ): void {
    const topic = `$${kind}/${encodeName(name)}`
    authorizeQueue(this.#broker.parts, client, { topic, subject: subjectOf(client, name), need }, refuse, then)
  }

  #askPartitions(found: FoundQueue, type: 'inspect' | 'purge', subject: string, answer: Answer<QueueCounts>): void {
    gather<string, QueueCounts | AmqpError>(
      this.#broker.destinations.partitions.addressesOf(found.address),
      (address, answered) => this.#ask({ type, address, subject }, answered),
      (results) => {
        const counts = results.flatMap((one) => (one instanceof AmqpError ? [] : [one]))
        const messages = counts.reduce((sum, one) => sum + one.messages, 0)
        const consumers = Math.max(0, ...counts.map((one) => one.consumers))
        answer(results.find((one) => one instanceof AmqpError) ?? { messages, consumers })
      },
    )
  }

  #ask(request: QueueRequest, answer: Answer<QueueCounts>): void {
    const attempt: Attempt<QueueCounts> = (node, done) => this.#call(node, request, (reply) => done(resultOf(reply)))
    this.onNodeOf(request.address, this.#calls.channel, attempt, answer)
  }

  #call(node: string, request: QueueRequest, then: (reply: QueueReply | undefined) => void, client?: Client): void {
    const { channel } = this.#calls
    if (node === channel.self) this.#host.serve(request, client, then)
    else if (channel.nodes().includes(node)) this.#calls.callJson(node, callMs, queueCall, request, then)
    else then(undefined)
  }

  /** False: the time is over. */
  #repeats(endMs: number, next: () => void): boolean {
    const { wheel, now } = this.#broker.parts
    if (now() < endMs) wheel.at(now() + retryMs, next)
    return now() < endMs
  }

  /** If a queue and a stream have the same name, the client gets the queue. */
  #existing(client: Namespace, amqpName: string): FoundQueue | undefined {
    const name = encodeName(amqpName)
    for (const kind of kinds) {
      const address = addressOf(client, kind, name)
      if (this.#broker.destinations.exists(address)) return { kind, name, address }
    }
    return undefined
  }

  #nodeOf(address: string): string | undefined {
    const { hosted, directory, self } = this.#broker.destinations
    return hosted.get(address)?.isTemporary ? self : directory.nodesOf(address)[0]
  }

  #isLocked(client: Namespace, address: string): boolean {
    const { hosted, directory } = this.#broker.destinations
    const own = hosted.get(address)
    if (own === undefined) return directory.temporary.isExclusive(address)
    return isExclusive(own.state.definition) && own.creator !== client
  }

  /** The random part cannot be guessed, and the number makes it unique on this node. */
  randomText(): string {
    return Buffer.from(this.#broker.parts.host.random.bytes(15)).toString('base64url') + (++this.#names).toString(36)
  }
}

function nameFault(name: string): AmqpError | undefined {
  if (name.startsWith('amq.'))
    return new AmqpError('accessRefused', `queue name '${name}' contains reserved prefix 'amq.*'`)
  if (name === '' || isDestinationName(encodeName(name))) return undefined
  return invalid('a queue name must not exceed 249 bytes')
}

const kinds = ['queue', 'stream'] as const

function addressOf({ topicPrefix }: Namespace, kind: FoundQueue['kind'], name: string): string {
  return topicPrefix === undefined ? `$${kind}/${name}` : `$${kind}/${name}@${topicPrefix.tenant}`
}

function subjectOf({ virtualHost = '/' }: Namespace, name: string): string {
  return `queue '${name}' in vhost '${virtualHost}'`
}

function locked(client: Namespace, name: string): AmqpError {
  return new AmqpError('resourceLocked', lockedText(subjectOf(client, name)))
}

function resultOf(reply: QueueReply | undefined): QueueCounts | AmqpError | undefined {
  return reply?.refusal ? new AmqpError(reply.refusal.name, reply.refusal.why) : reply?.counts
}

function named(name: string, answer: Answer<QueueStatus>): Answer<QueueCounts> {
  return (result) => answer(result instanceof AmqpError ? result : { ...result, name })
}
