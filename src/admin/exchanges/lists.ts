import { inSlices, itemsPerStep, type Steps } from '../../base/util/steps.ts'
import type { Broker } from '../../broker/broker.ts'
import type { KnownBinding } from '../../destinations/bindings/binding-index.ts'
import { bindingKey } from '../../destinations/bindings/binding.ts'
import { argumentsOf, declaredTypeOf } from '../../destinations/bindings/declarations.ts'
import type { TenantExchange } from '../../destinations/bindings/exchange-table.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { BindingItem, ExchangeItem } from '../api/exchanges.ts'
import type { ListPage, Page, PageRequest } from '../api/pages.ts'
import { amqpNameOf, shownBinding, shownTable } from '../destinations/amqp.ts'
import { pageSteps, shortKey, wholePage } from '../pages.ts'

interface ExchangeQuery extends PageRequest {
  readonly tenant?: string | undefined
}

interface BindingQuery extends ExchangeQuery {
  readonly exchange?: string | undefined
  readonly destination?: string | undefined
}

/** A list of all tenants has the built-in exchanges only once. */
export async function listExchanges(broker: Broker, query: ExchangeQuery): Promise<ListPage<ExchangeItem>> {
  const { destinations, parts } = broker
  const order = {
    value: ({ prefix }: TenantExchange) => prefix,
    id: ({ prefix, exchange }: TenantExchange) => `${prefix} ${exchange.name}`,
    where: ({ prefix }: TenantExchange) => isOfTenant(prefix, query),
  }
  const all = destinations.bindings.exchanges.all(prefixOfTenant(query.tenant))
  const steps = pageSteps(all, query, order, (one) => exchangeItem(destinations, one))
  return wholePage(await inSlices(steps, parts.clock), query.limit)
}

export async function listBindings(broker: Broker, query: BindingQuery): Promise<ListPage<BindingItem>> {
  return wholePage(await inSlices(bindingPage(broker.destinations, query), broker.parts.clock), query.limit)
}

function* bindingPage(destinations: Destinations, query: BindingQuery): Steps<Page<BindingItem>> {
  // While a queue moves, two nodes announce its bindings.
  const byId = new Map<string, KnownBinding>()
  let visited = 0
  for (const known of destinations.bindings.index.all()) {
    if (isWanted(known, query) && isInEffect(destinations, known)) byId.set(idOf(known), known)
    if (++visited % itemsPerStep === 0) yield
  }
  return yield* pageSteps(byId, query, { value: ([, { prefix }]) => prefix, id: ([id]) => id }, ([, known]) =>
    bindingItem(known),
  )
}

function isWanted(known: KnownBinding, query: BindingQuery): boolean {
  if (query.exchange !== undefined && query.exchange !== known.binding.exchange) return false
  if (query.destination !== undefined && query.destination !== destinationOf(known)) return false
  return isOfTenant(known.prefix, query)
}

/** The bindings that begin at an exchange. */
export function bindingsFrom(destinations: Destinations, prefix: string, exchange: string): KnownBinding[] {
  return [...destinations.bindings.index.from(prefix, exchange).values()].filter((one) => isInEffect(destinations, one))
}

/** The bindings of a temporary queue are still known when it has ended with its node. */
function isInEffect({ directory }: Destinations, { address }: KnownBinding): boolean {
  return address === undefined || directory.has(address)
}

function exchangeItem(destinations: Destinations, { prefix, exchange, isBuiltIn }: TenantExchange): ExchangeItem {
  return {
    ...tenantField(prefix),
    name: exchange.name,
    type: declaredTypeOf(exchange),
    durable: exchange.isDurable,
    autoDelete: exchange.isAutoDelete,
    internal: exchange.isInternal,
    arguments: shownTable(argumentsOf(exchange)),
    ...(exchange.isAlternateByPolicy && { alternateByPolicy: true }),
    builtIn: isBuiltIn,
    bindings: bindingsFrom(destinations, prefix, exchange.name).length,
  }
}

export function bindingItem(known: KnownBinding): BindingItem {
  const { prefix, binding, address } = known
  return {
    ...tenantField(prefix),
    ...shownBinding(binding),
    destination: destinationOf(known),
    ...(address === undefined ? { destinationType: 'exchange' } : { destinationType: 'queue', address }),
  }
}

export function destinationOf(known: KnownBinding): string {
  return known.address === undefined ? known.binding.destination : amqpNameOf(known.address)
}

function idOf(known: KnownBinding): string {
  const target = known.address === undefined ? `${known.prefix} ${known.binding.destination}` : known.address
  return shortKey(bindingKey(known.binding) + target)
}

export function prefixOfTenant(tenant: string | undefined): string {
  return tenant ? new TenantTopicPrefix(tenant).text : ''
}

function isOfTenant(prefix: string, { tenant }: ExchangeQuery): boolean {
  return tenant === undefined || tenant === TenantTopicPrefix.tenantOf(prefix)
}

function tenantField(prefix: string): { tenant?: string } {
  return prefix === '' ? {} : { tenant: TenantTopicPrefix.tenantOf(prefix) }
}
