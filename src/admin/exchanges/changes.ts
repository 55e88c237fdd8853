import { ownerOf } from '../../base/quotas/quotas.ts'
import type { Broker } from '../../broker/broker.ts'
import type { KnownBinding } from '../../destinations/bindings/binding-index.ts'
import { decodeArguments, encodeArguments } from '../../destinations/bindings/binding.ts'
import { Operator } from '../../destinations/bindings/operator.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { QueueModel } from '../../protocols/amqp/model/model.ts'
import type { AmqpServer } from '../../protocols/amqp/server.ts'
import type { StompServer } from '../../protocols/stomp/server.ts'
import type { AmqpError, Answer } from '../../protocols/amqp/wire/errors.ts'
import type { DeclaredQueue } from '../api/declared-queues.ts'
import type { BindingDefinition, ExchangeDefinition } from '../api/exchanges.ts'
import { tableOfJson } from '../destinations/amqp.ts'
import { refuseStalled } from '../full-disk.ts'
import { AdminProblem, malformed, missing } from '../http/problem.ts'
import { checkBinding, checkExchange } from './checks.ts'
import { bindingItem, bindingsFrom, destinationOf, prefixOfTenant } from './lists.ts'

interface DryRun {
  readonly dryRun?: boolean | undefined
}

/** Changes exchanges and bindings through the model of the AMQP listener, so the same checks apply as for its clients. */
export class ExchangeChanges {
  readonly #broker: Broker

  constructor(broker: Broker) {
    this.#broker = broker
  }

  async addExchange(request: ExchangeDefinition & DryRun): Promise<{ created: boolean }> {
    const { exchanges } = this.#model()
    const operator = this.#operatorIn(request.tenant)
    const declaration = {
      name: request.name,
      type: request.type,
      isDurable: request.durable,
      isAutoDelete: request.autoDelete,
      isInternal: request.internal,
      isAlternateByPolicy: request.alternateByPolicy,
      arguments: tableOfJson(request.arguments),
    }
    checkExchange(this.#broker.destinations.bindings, prefixOfTenant(request.tenant), declaration)
    const created = exchanges.find(operator, request.name) === undefined
    if (!request.dryRun) await this.#change((answer) => exchanges.declare(operator, declaration, answer))
    return { created }
  }

  async deleteExchange(request: Pick<ExchangeDefinition, 'tenant' | 'name'> & DryRun): Promise<{ bindings: number }> {
    const { tenant, name } = request
    const { exchanges } = this.#model()
    const { destinations } = this.#broker
    const operator = this.#operatorIn(tenant)
    const prefix = prefixOfTenant(tenant)
    this.#checkExists(operator, 'exchange', name)
    if (name.startsWith('amq.')) throw new AdminProblem(409, 'refused', `${name} is built in, and cannot be deleted`)
    const incoming = destinations.bindings.index.into(prefix, name).values()
    const ending = new Set([...bindingsFrom(destinations, prefix, name), ...incoming])
    if (!request.dryRun) await this.#change((answer) => exchanges.delete(operator, name, false, answer))
    return { bindings: ending.size }
  }

  async addQueue(request: DeclaredQueue & DryRun): Promise<{ created: boolean }> {
    const { name, autoDelete: isAutoDelete } = request
    const { queues } = this.#model()
    const operator = this.#operatorIn(request.tenant)
    const declaration = {
      name,
      isDurable: true,
      isExclusive: false,
      isAutoDelete,
      arguments: tableOfJson(request.arguments),
    }
    const policy = tableOfJson(request.policy, 'policy')
    const definition = queues.definitionFor(operator, declaration, policy)
    if (definition instanceof Error) throw malformed(definition.message)
    const created = queues.topicOf(operator, name) === undefined
    if (request.dryRun) return { created }
    await this.#change((answer) =>
      queues.define(operator, name, definition, (result) => answer(result instanceof Error ? result : undefined)),
    )
    return { created }
  }

  async addBinding(request: BindingDefinition & DryRun): Promise<{ created: boolean }> {
    const { exchanges } = this.#model()
    const operator = this.#operatorIn(request.tenant)
    const binding = { ...request, arguments: tableOfJson(request.arguments) }
    checkBinding(this.#broker.destinations.bindings, prefixOfTenant(request.tenant), binding)
    const created = this.#matching(request).length === 0
    if (request.dryRun) return { created }
    this.#checkExists(operator, 'exchange', request.exchange)
    this.#checkExists(operator, request.destinationType, request.destination)
    const bind = request.destinationType === 'queue' ? 'bindQueue' : 'bindExchange'
    await this.#change((answer) => exchanges[bind](operator, binding, answer))
    return { created }
  }

  async deleteBinding(request: BindingDefinition): Promise<{ removed: number }> {
    const { exchanges } = this.#model()
    const operator = this.#operatorIn(request.tenant)
    const found = new Set(this.#matching(request).map(({ binding }) => binding.arguments))
    if (found.size === 0)
      throw new AdminProblem(
        404,
        'no-such-binding',
        'there is no such binding with this routing key and these arguments',
      )
    const unbind = request.destinationType === 'queue' ? 'unbindQueue' : 'unbindExchange'
    for (const encoded of found)
      await this.#change((answer) =>
        exchanges[unbind](operator, { ...request, arguments: decodeArguments(encoded) }, answer),
      )
    return { removed: found.size }
  }

  /** Arguments are compared as the list shows them, because JSON lacks some types of AMQP. */
  #matching(wanted: BindingDefinition): KnownBinding[] {
    const { index } = this.#broker.destinations.bindings
    const encoded = encodeArguments(tableOfJson(wanted.arguments))
    return [...index.from(prefixOfTenant(wanted.tenant), wanted.exchange).values()].filter((known) => {
      if (known.binding.routingKey !== wanted.routingKey || destinationOf(known) !== wanted.destination) return false
      const item = bindingItem(known)
      return item.destinationType === wanted.destinationType && encodeArguments(tableOfJson(item.arguments)) === encoded
    })
  }

  #checkExists(operator: Operator, kind: BindingDefinition['destinationType'], name: string): void {
    const { exchanges, queues } = this.#model()
    const found = kind === 'queue' ? queues.topicOf(operator, name) : exchanges.find(operator, name)
    if (found === undefined) throw missing(kind, name)
  }

  async #change(run: (answer: Answer<undefined>) => void): Promise<void> {
    refuseStalled(this.#broker.parts.store)
    const error = await new Promise<AmqpError | undefined>(run)
    if (error !== undefined) throw problemOf(error)
  }

  #operatorIn(tenant: string | undefined): Operator {
    const prefix = tenant === undefined ? undefined : new TenantTopicPrefix(tenant)
    return new Operator(prefix, this.#broker.tenants.virtualHosts.of(tenant), ownerOf(tenant, undefined))
  }

  #model(): QueueModel {
    const { protocols } = this.#broker
    const model = ((protocols.get('amqp') ?? protocols.get('stomp')) as AmqpServer | StompServer | undefined)?.model
    if (model !== undefined) return model
    const why = 'exchanges require an AMQP or STOMP listener: add one such as amqp://127.0.0.1:5672, and restart'
    throw new AdminProblem(409, 'no-amqp-listener', why)
  }
}

/** The names were found before, so 404 means that the node of a queue is away. */
function problemOf({ closesConnection, replyCode, message }: AmqpError): AdminProblem {
  const isPassing = closesConnection || replyCode === 404
  return isPassing ? new AdminProblem(503, 'unavailable', message) : new AdminProblem(409, 'refused', message)
}
