import { inOrder } from '../../../base/util/in-order.ts'
import type { Broker } from '../../../broker/broker.ts'
import { json, writing } from '../../../coordination/port/wire/fields.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { encodeArguments, type ExchangeBinding, filterOf, hashType } from '../../../destinations/bindings/binding.ts'
import {
  bindingCall,
  type BindingChange,
  type BindingResult,
  type Bindings,
} from '../../../destinations/bindings/bindings.ts'
import {
  bindingFault,
  difference,
  type ExchangeDeclaration,
  exchangeOf,
} from '../../../destinations/bindings/declarations.ts'
import { type Exchange, linkKey } from '../../../destinations/bindings/exchange-table.ts'
import { isRoutable } from '../../../destinations/bindings/routable.ts'
import type { FieldTable } from '../../../base/message/amqp/field-table.ts'
import type { Message } from '../../../base/message/message.ts'
import { whyFull } from '../../../store/port.ts'
import { AmqpError, type Answer, invalid } from '../wire/errors.ts'
import {
  authorizeBinding,
  authorizeExchange,
  filtersToRead,
  filtersToWrite,
  partlyHiddenFilter,
  type Refuse,
  refuseHiddenTopics,
} from './exchange-access.ts'
import { type Namespace, Operator } from '../../../destinations/bindings/operator.ts'
import { authorizePublishing, authorizeWriting } from './queue-access.ts'
import { lockedText } from './queue-host.ts'
import type { FoundQueue, Queues } from './queues.ts'
import { cannotNow } from './unavailable.ts'

export type { Exchange }

export interface BindRequest {
  readonly exchange: string
  /** The name of a queue, or of another exchange. */
  readonly destination: string
  readonly routingKey: string
  readonly arguments: FieldTable
}

type ExchangeClient = (Client & Namespace) | Operator
type Done = Answer<undefined>

interface CheckedBinding {
  readonly binding: ExchangeBinding
  /** The client may not read all that the binding brings. */
  readonly denied?: Refuse | undefined
  /** Refuses the binding for its `partlyHiddenFilter`, if it has one. */
  readonly hidden?: ((by?: string) => AmqpError) | undefined
}
type Checked = (checked: CheckedBinding) => void

const callMs = 10_000
const onDefault = new AmqpError('accessRefused', 'operation not permitted on the default exchange')

/** Exchanges and bindings as a client or the operator sees them. */
export class Exchanges {
  readonly #broker: Broker
  readonly #queues: Queues
  readonly #bindings: Bindings
  /** Changes of this node that are not durable yet, or not in effect on all reachable nodes. */
  #unconfirmed = 0

  constructor(broker: Broker, queues: Queues) {
    this.#broker = broker
    this.#queues = queues
    this.#bindings = broker.destinations.bindings
  }

  /** Grows with each change of an exchange. */
  get version(): number {
    return this.#bindings.exchanges.version
  }

  find(client: Pick<Client, 'topicPrefix'>, name: string): Exchange | undefined {
    return this.#bindings.exchanges.find(prefixOf(client), name)
  }

  /** Whether a queue, a stream or a subscriber on any node would take the message. */
  isRoutable(message: Message): boolean {
    return isRoutable(this.#broker.parts, this.#broker.destinations, message)
  }

  /** A passive declaration. */
  inspect(client: ExchangeClient, name: string, answer: Done): void {
    answer(name === '' ? onDefault : this.find(client, name) ? undefined : missing(client, name))
  }

  /** Repeating a declaration changes nothing, and needs no permission. */
  declare(client: ExchangeClient, declaration: ExchangeDeclaration, answer: Done): void {
    const { name } = declaration
    const subject = subjectOf(client, name)
    const wanted = exchangeOf(declaration, subject)
    if (typeof wanted === 'string') return answer(invalid(wanted))
    if (name === '') return answer(onDefault)
    const declare = (): void => {
      const { version } = this
      const known = this.find(client, name)
      const why = known
        ? undefined
        : (this.#whyFull() ?? this.#bindings.exchanges.declare(prefixOf(client), wanted, ownerOf(client)))
      if (why !== undefined) return answer(this.#cannot(`declare ${subject}`, why))
      // Another node may have declared it at the same time.
      this.#confirm(version, (error) => {
        const why = difference(wanted, this.find(client, name) ?? wanted, subject)
        answer(error ?? (why === undefined ? undefined : invalid(why)))
      })
    }
    const checkAlternate = (): void =>
      wanted.alternate === undefined ? declare() : this.#ifWritable(client, wanted.alternate, answer, declare)
    if (this.find(client, name)) declare()
    else if (name.startsWith('amq.'))
      answer(new AmqpError('accessRefused', `exchange name '${name}' contains reserved prefix 'amq.*'`))
    else if (client instanceof Operator) declare()
    else authorizeExchange(this.#broker.parts, client, { name, subject }, unlessDenied(answer, checkAlternate))
  }

  /** An exchange that does not exist is no error. */
  delete(client: ExchangeClient, name: string, ifUnused: boolean, answer: Done): void {
    const subject = subjectOf(client, name)
    if (name === '') return answer(onDefault)
    if (name.startsWith('amq.'))
      return answer(new AmqpError('accessRefused', `deletion of system ${subject} not allowed`))
    const remove = (): void => {
      this.#broker.destinations.declared.deleteEnded()
      if (ifUnused && this.#bindings.isUsed(prefixOf(client), name)) return answer(invalid(`${subject} in use`))
      const { version } = this
      this.#bindings.deleteExchange(prefixOf(client), name)
      this.#confirm(version, answer)
    }
    this.#ifWritable(client, name, answer, remove)
  }

  bindQueue(client: ExchangeClient, request: BindRequest, answer: Done): void {
    this.#changeQueue(client, request, false, answer)
  }

  /** A binding, exchange or queue that does not exist is no error. */
  unbindQueue(client: ExchangeClient, request: BindRequest, answer: Done): void {
    this.#changeQueue(client, request, true, answer)
  }

  /** Removes the bindings that differ from this one only in their routing keys. */
  unbindOthers(client: ExchangeClient, kept: BindRequest, answer: Done): void {
    const found = this.#queues.find(client, kept.destination)
    if (found instanceof AmqpError) return answer(found)
    const keys: string[] = []
    for (const { address, binding } of this.#bindings.index.from(prefixOf(client), kept.exchange).values())
      if (address === found.address && binding.routingKey !== kept.routingKey) keys.push(binding.routingKey)
    const unbind = (routingKey: string, next: () => void): void =>
      this.unbindQueue(client, { ...kept, routingKey }, unlessDenied(answer, next))
    inOrder(keys.reverse(), unbind, () => answer(undefined))
  }

  /** Repeating a binding changes nothing, and needs no permission. */
  bindExchange(client: ExchangeClient, request: BindRequest, answer: Done): void {
    const { exchanges, index } = this.#bindings
    const { destination } = request
    // An ended queue may have been the last one of an auto-delete exchange.
    this.#broker.destinations.declared.deleteEnded()
    const key = linkKey(prefixOf(client), { ...request, arguments: encodeArguments(request.arguments) })
    if (index.from(prefixOf(client), request.exchange).has(key)) return this.#confirm(this.version, answer)
    this.#permittedLink(client, request, false, answer, ({ binding, hidden }) => {
      // A queue with a dead-letter exchange may be bound to the destination on any node.
      if (hidden !== undefined) return answer(hidden())
      if (!this.find(client, destination)) return answer(missing(client, destination))
      const { version } = this
      const destinationDeclaredMs = exchanges.declaredMsOf(prefixOf(client), destination)
      const why =
        this.#whyFull() ?? exchanges.link(prefixOf(client), { ...binding, destination, destinationDeclaredMs })
      if (why === undefined) this.#confirm(version, answer)
      else answer(this.#cannot(`bind ${subjectOf(client, destination)}`, why))
    })
  }

  unbindExchange(client: ExchangeClient, request: BindRequest, answer: Done): void {
    const prefix = prefixOf(client)
    this.#permittedLink(client, request, true, answer, ({ binding }) => {
      const { version } = this
      const key = linkKey(prefix, { ...binding, destination: request.destination })
      if (this.#bindings.index.from(prefix, binding.exchange).has(key)) {
        this.#bindings.exchanges.remove(key)
        this.#bindings.unbound(prefix, binding.exchange)
      }
      this.#confirm(version, answer)
    })
  }

  #changeQueue(client: ExchangeClient, request: BindRequest, isRemoval: boolean, answer: Done): void {
    const { exchanges, index } = this.#bindings
    const subject = `queue '${request.destination}' in vhost '${client.virtualHost ?? '/'}'`
    this.#checkBinding(client, request, isRemoval, answer, ({ binding, denied, hidden }) =>
      this.#findQueue(client, request.destination, isRemoval, (found) => {
        if (found instanceof AmqpError)
          return answer(denied?.() ?? (isRemoval && found.replyCode === 404 ? undefined : found))
        const { address } = found
        const refuse = denied ?? (hidden && binding.type === hashType ? () => hidden(hashType) : undefined)
        // A denied client may only repeat a binding. Asking the queue's node about another one would reveal the queue's state.
        if (refuse && (isRemoval || !index.binds(prefixOf(client), address, binding))) return answer(refuse())
        const change = {
          address,
          binding,
          isRemoval,
          hasHiddenTopics: hidden !== undefined,
          isRepetition: refuse !== undefined,
        }
        this.#askPermitted(client, found, change, subject, (result) => {
          if (result instanceof AmqpError) return answer(result)
          if (result.outcome === 'locked') return answer(new AmqpError('resourceLocked', lockedText(subject)))
          if (result.outcome === 'revealing') return answer(hidden!())
          if (result.outcome === 'absent') return answer(refuse!())
          const refusal = result.outcome === 'outage' ? cannotNow : cannot
          if (result.why !== undefined)
            return answer(refusal(`${isRemoval ? 'unbind' : 'bind'} ${subject}`, result.why))
          const isTooLate = !isRemoval && exchanges.hasEnded(prefixOf(client), binding.exchange, binding.declaredMs)
          answer(isTooLate ? missing(client, binding.exchange) : undefined)
        })
      }),
    )
  }

  /** The bindings of a stream decide what is written into it. Only the node of the stream knows its creator, who needs no permission for that. */
  #askPermitted(
    client: ExchangeClient,
    { name }: FoundQueue,
    change: BindingChange,
    subject: string,
    answer: Answer<BindingResult>,
  ): void {
    if (client instanceof Operator) return this.#ask(change, answer)
    this.#ask({ ...change, isOfReader: true }, (result) => {
      if (result instanceof AmqpError || result.outcome !== 'foreign') return answer(result)
      if (client.state === 'closed') return answer(new AmqpError('connectionForced', 'the connection has closed'))
      authorizePublishing(this.#broker.parts, client, `$stream/${name}`, subject, (denied) =>
        denied ? answer(denied) : this.#ask(change, answer),
      )
    })
  }

  #ask(change: BindingChange, answer: Answer<BindingResult>): void {
    const { calls } = this.#bindings
    const attempt = (node: string, done: (result: BindingResult | undefined) => void): void =>
      calls.callJson(node, callMs, bindingCall, { change }, (result) =>
        done(result?.outcome === 'elsewhere' ? undefined : result),
      )
    this.#queues.onNodeOf(change.address, calls.channel, attempt, answer)
  }

  #findQueue(client: ExchangeClient, name: string, isRemoval: boolean, answer: Answer<FoundQueue>): void {
    if (client instanceof Operator) answer(this.#queues.find(client, name))
    else this.#queues.findPermitted(client, name, isRemoval ? 'subscribe' : 'use', answer)
  }

  /** A link also changes what the exchange at its end gets. So it needs the permission to publish there, too. */
  #permittedLink(client: ExchangeClient, request: BindRequest, isRemoval: boolean, answer: Done, then: Checked): void {
    const name = request.destination
    if (name === '') return answer(onDefault)
    const checkBinding = (): void =>
      this.#checkBinding(client, request, isRemoval, answer, (checked) =>
        checked.denied ? answer(checked.denied()) : then(checked),
      )
    if (client instanceof Operator) return checkBinding()
    const authorize = (filter: string, next: () => void): void =>
      authorizePublishing(this.#broker.parts, client, filter, subjectOf(client, name), unlessDenied(answer, next))
    inOrder(filtersToWrite(client, name), authorize, checkBinding)
  }

  #ifWritable(client: ExchangeClient, exchange: string, answer: Done, then: () => void): void {
    if (client instanceof Operator) return then()
    authorizeWriting(this.#broker.parts, client, { exchange }, subjectOf(client, exchange), unlessDenied(answer, then))
  }

  /** Answers a faulty request itself. `then` learns whether the client may read all that the binding brings. */
  #checkBinding(client: ExchangeClient, request: BindRequest, isRemoval: boolean, answer: Done, then: Checked): void {
    const { exchanges, index } = this.#bindings
    const { exchange, routingKey } = request
    if (exchange === '') return answer(onDefault)
    // An ended queue may have been the last one of an auto-delete exchange.
    this.#broker.destinations.declared.deleteEnded()
    const type = this.find(client, exchange)?.type
    if (type === undefined) return answer(isRemoval ? undefined : missing(client, exchange))
    const declaredMs = exchanges.declaredMsOf(prefixOf(client), exchange)
    const encoded = encodeArguments(request.arguments)
    const binding = { exchange, type, declaredMs, routingKey, arguments: encoded, owner: ownerOf(client) }
    const fault = isRemoval ? undefined : bindingFault(binding, request.arguments)
    if (fault !== undefined) return answer(invalid(fault))
    if (client instanceof Operator) return then({ binding })
    const { parts } = this.#broker
    const filters = [filterOf(binding), ...(isRemoval ? [] : index.filtersBefore(prefixOf(client), exchange))]
    authorizeBinding(parts, client, filtersToRead(client, filters), (denied) => {
      const hidden = isRemoval ? undefined : partlyHiddenFilter(client, filters)
      then({
        binding,
        denied,
        hidden: hidden === undefined ? undefined : (by) => refuseHiddenTopics(parts, client, hidden, by),
      })
    })
  }

  #cannot(action: string, why: string): AmqpError {
    return this.#broker.parts.store.replica?.refuses ? cannotNow(action, why) : cannot(action, why)
  }

  #whyFull(): string | undefined {
    const { store } = this.#broker.parts
    return store.full ? whyFull(store) : undefined
  }

  /** Answers when the changes since a version are durable, and in effect on the reachable nodes. A repetition waits only for earlier changes. */
  #confirm(versionBefore: number, answer: Done): void {
    const { calls } = this.#bindings
    const count = this.version === versionBefore ? 0 : 1
    if (this.#unconfirmed + count === 0) return answer(undefined)
    this.#unconfirmed += count
    // Rows are sent at once, so they arrive before this call.
    calls.tellAll(callMs, writing(json(bindingCall.request), {}), () =>
      calls.callJson(calls.channel.self, callMs, bindingCall, {}, (result) => {
        const why = result === undefined ? 'the disk is not responding' : result.why
        this.#unconfirmed -= count
        answer(why === undefined ? undefined : new AmqpError('resourceError', `the change may not be stored: ${why}`))
      }),
    )
  }
}

function prefixOf({ topicPrefix }: Pick<Client, 'topicPrefix'>): string {
  return topicPrefix?.text ?? ''
}

function ownerOf(client: ExchangeClient): string {
  return client instanceof Operator ? client.owner : client.session!.owner
}

function subjectOf({ virtualHost = '/' }: ExchangeClient, name: string): string {
  return `exchange '${name}' in vhost '${virtualHost}'`
}

function missing(client: ExchangeClient, name: string): AmqpError {
  return new AmqpError('notFound', `no ${subjectOf(client, name)}`)
}

function cannot(action: string, why: string): AmqpError {
  return invalid(`cannot ${action}: ${why}`)
}

function unlessDenied(answer: Done, then: () => void): (denied: AmqpError | undefined) => void {
  return (denied) => (denied ? answer(denied) : then())
}
