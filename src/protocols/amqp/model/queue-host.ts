import type { Broker } from '../../../broker/broker.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { type ClientDefinition, declarationOf, isExclusive, isTemporary } from '../../../destinations/definition.ts'
import type { HostedDestination } from '../../../destinations/hosted-destination.ts'
import { MqttError } from '../../../base/message/reason.ts'
import { clientIdOf } from '../../../sessions/client-key.ts'
import { replicaUnreachable } from '../../../store/port.ts'
import { unlessOutage } from '../../../store/replica-outage.ts'
import { withLimitsOf } from './provisional-queues.ts'
import { differenceOf } from './queue-arguments.ts'
import type {
  DeclareRequest,
  DeleteRequest,
  QueueCounts,
  QueueRefusal,
  QueueReply,
  QueueRequest,
} from './queue-call.ts'
import { withPolicyOf } from './queue-policy.ts'

type Reply = (reply: QueueReply) => void

export function lockedText(subject: string): string {
  return `cannot obtain exclusive access to locked ${subject}. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration.`
}

/** Serves the requests about the queues and streams of this node. */
export class QueueHost {
  readonly #broker: Broker
  /** Queues that are durable and known to the other nodes, so that a repeated declaration waits for nothing. */
  readonly #effective = new WeakSet<HostedDestination>()
  #hasWarnedOfQuorum = false

  constructor(broker: Broker) {
    this.#broker = broker
  }

  /** The node of the client has checked its access to an exclusive queue. @param creator a temporary queue needs it */
  serve(request: QueueRequest, creator: Client | undefined, reply: Reply): void {
    const { destinations } = this.#broker
    destinations.declared.deleteEnded()
    const hosted = destinations.isMoving(request.address) ? undefined : destinations.hosted.get(request.address)
    if (hosted === undefined)
      return request.type === 'declare' && !request.isRepetition ? this.#create(request, creator, reply) : reply({})
    switch (request.type) {
      case 'declare':
        return this.#compare(hosted, request, reply)
      case 'inspect':
        hosted.markUsed()
        return reply({ counts: countsOf(hosted) })
      case 'purge':
        return this.#purge(hosted, request.subject, reply)
      case 'delete':
        return this.#delete(hosted, request, reply)
    }
  }

  #compare(hosted: HostedDestination, { definition, subject, setsPolicy }: DeclareRequest, reply: Reply): void {
    const current = hosted.state.definition as ClientDefinition
    if (isExclusive(definition) !== isExclusive(current)) return reply(refused('resourceLocked', lockedText(subject)))
    const why = differenceOf(definition, current, subject)
    if (why !== undefined) return reply(refused('preconditionFailed', why))
    const hasNewPolicy = setsPolicy && definition.declared!.policy !== current.declared?.policy
    if (hasNewPolicy && definition.declared!.type !== current.declared?.type)
      return reply(
        refused('preconditionFailed', `${subject} cannot use the policy, because it was not declared with this type`),
      )
    hosted.markUsed()
    let next = hasNewPolicy ? withPolicyOf(definition, current) : current
    if (current.declared?.isProvisional && !definition.declared!.isProvisional) next = withLimitsOf(definition, next)
    if (next !== current) {
      hosted.update({ definition: next })
      this.#effective.delete(hosted)
    }
    if (setsPolicy) this.#reserve(hosted)
    this.#whenEffective(hosted, () => reply({ counts: countsOf(hosted) }))
  }

  #create(request: DeclareRequest, creator: Client | undefined, reply: Reply): void {
    const { destinations } = this.#broker
    const { address, definition, owner, subject } = request
    const isTaken = (): boolean =>
      destinations.configured.has(address) ||
      destinations.isMoving(address) ||
      destinations.directory.nodesOf(address).length > 0
    if (isTaken() || (isTemporary(definition) && creator === undefined)) return reply({})
    const refusal = this.#overLimit(request, creator)
    if (refusal) return reply(refusal)
    const create = (obstacle: string | undefined): void => {
      if (isTaken() || obstacle !== undefined) return reply({ obstacle })
      const late = this.#overLimit(request, creator)
      if (late) return reply(late)
      const hosted = destinations.declare(address, definition, 'client', owner)
      if (hosted.isTemporary) destinations.declared.endWith(creator!, hosted)
      if (request.setsPolicy) this.#reserve(hosted)
      this.#warnOfQuorum(request)
      if (definition.declared!.isProvisional) this.#warnOfProvisional(request)
      this.#whenEffective(hosted, () => {
        // Without a vote, two nodes can create a temporary queue at the same time. The first of the directory keeps it.
        if (!hosted.isTemporary || destinations.directory.nodesOf(address)[0] === destinations.self)
          return reply({ counts: countsOf(hosted) })
        if (destinations.hosted.get(address) === hosted) destinations.delete(address)
        reply(refused('resourceLocked', lockedText(subject)))
      })
    }
    if (isTemporary(definition)) create(undefined)
    else destinations.creation.request(address, create)
  }

  /**
   * The consumers of an imported queue are still on the other broker, and a shovel only publishes. So `x-expires` would delete the queue
   * with its bindings and the moved messages.
   */
  #reserve(hosted: HostedDestination): void {
    const { state, attachments } = hosted
    if (declarationOf(state.definition)?.unusedMs === undefined || attachments.consumers > 0 || state.isReserved) return
    hosted.save({ isReserved: true })
    this.#effective.delete(hosted)
  }

  #overLimit(
    { address, client, owner, definition, subject }: DeclareRequest,
    connection: Client | undefined,
  ): QueueReply | undefined {
    const { clientLimits, declared } = this.#broker.destinations
    const temporary = connection && isTemporary(definition) ? declared.countOf(connection) : undefined
    if (temporary === undefined && this.#broker.parts.store.replica?.refuses)
      return { obstacle: replicaUnreachable.message }
    try {
      return void clientLimits.check({ address, client, owner }, temporary)
    } catch (error) {
      if (!(error instanceof MqttError)) throw error
      return refused('preconditionFailed', `cannot declare ${subject}: ${error.message}`)
    }
  }

  #warnOfQuorum({ address, definition }: DeclareRequest): void {
    const { cluster, store, host } = this.#broker.parts
    if (definition.declared!.type !== 'quorum' || cluster.alone || store.replica || this.#hasWarnedOfQuorum) return
    this.#hasWarnedOfQuorum = true
    host.log.warn(
      { address },
      'a client has declared a quorum queue, but each queue is stored on one node: configure a replica so that the queue survives the loss of that node',
    )
  }

  #warnOfProvisional({ address, client }: DeclareRequest): void {
    this.#broker.parts.host.log.warn(
      { address, client: clientIdOf(client) },
      'a client that may not consume a queue has declared it with limits that remove messages: they apply when a user who may consume it declares it too',
    )
  }

  #purge(hosted: HostedDestination, subject: string, reply: Reply): void {
    const { queue } = hosted
    if (!queue) return reply(refused('notImplemented', `queue.purge is not supported by the stream ${subject}`))
    queue.enforceLimits()
    const counts = { messages: queue.purgeWaiting(), consumers: hosted.attachments.consumers }
    hosted.checkFull()
    this.#whenChanged(hosted, () => reply({ counts }))
  }

  #delete(hosted: HostedDestination, request: DeleteRequest, reply: Reply): void {
    const { address, subject, ifUnused, ifEmpty, reader } = request
    const { origin, definition, owner } = hosted.state
    const counts = countsOf(hosted)
    if (origin !== 'client' || declarationOf(definition) === undefined)
      return reply(refused('accessRefused', `${subject} was not declared with AMQP, so only an operator can delete it`))
    if (reader !== undefined && reader !== owner)
      return reply(refused('accessRefused', `another user has created ${subject}`))
    if (ifEmpty && counts.messages > 0) return reply(refused('preconditionFailed', `${subject} not empty`))
    if (ifUnused && counts.consumers > 0) return reply(refused('preconditionFailed', `${subject} in use`))
    this.#broker.destinations.delete(address)
    this.#whenChanged(hosted, () => reply({ counts }))
  }

  #whenEffective(hosted: HostedDestination, then: () => void): void {
    if (this.#effective.has(hosted)) return then()
    this.#whenChanged(hosted, () => {
      this.#effective.add(hosted)
      then()
    })
  }

  /** Clients must be able to empty a full disk, and to read during an outage of the replica. */
  #whenChanged(hosted: HostedDestination, then: () => void): void {
    const { destinations, parts } = this.#broker
    if (hosted.isTemporary) destinations.whenEffective(hosted, then)
    else if (parts.store.full) then()
    else destinations.whenEffective(hosted, unlessOutage(parts.store, then, then))
  }
}

function refused(name: QueueRefusal['name'], why: string): QueueReply {
  return { refusal: { name, why } }
}

function countsOf({ destination, queue, attachments }: HostedDestination): QueueCounts {
  queue?.enforceLimits()
  return { messages: queue?.ready ?? destination.messages, consumers: attachments.consumers }
}
