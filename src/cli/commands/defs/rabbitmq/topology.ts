// The queues, exchanges and bindings of one virtual host, as requests of the admin API.
import { isDeepStrictEqual } from 'node:util'
import type { DeclaredQueue } from '../../../../admin/api/declared-queues.ts'
import type { BindingDefinition, ExchangeDefinition } from '../../../../admin/api/exchanges.ts'
import { decodeName } from '../../../../base/message/amqp/names.ts'
import { exchangeTypes } from '../../../../destinations/bindings/binding.ts'
import { type RabbitmqFile, subjectOf, type Warn } from './file.ts'
import { builtInExchanges } from './grants.ts'
import type { Policies, QueueType } from './policies.ts'
import type { Target } from './target.ts'

export interface Topology {
  readonly tenant: string | undefined
  readonly declaredQueues: readonly DeclaredQueue[]
  readonly exchanges: readonly ExchangeDefinition[]
  readonly bindings: readonly BindingDefinition[]
}

type VirtualHost = RabbitmqFile['vhosts'][number]
type Queue = RabbitmqFile['queues'][number]

interface Context {
  readonly file: RabbitmqFile
  readonly target: Target
  readonly policies: Policies
  readonly warn: Warn
}

const queueTypes: readonly QueueType[] = ['classic', 'quorum', 'stream']
const temporary = 'it is temporary, so its application must declare it'
const conflict =
  'the broker already has one with this name and different settings; delete or rename one of them, and import again'

export function topologyOf(host: VirtualHost, tenant: string | undefined, context: Context): Topology {
  const ofTenant = <Entry>(entry: Entry) => ({ ...(tenant !== undefined && { tenant }), ...entry })
  const declaredQueues = queuesOf(host, tenant, context).map(ofTenant)
  const expiring = declaredQueues.find(expires)
  if (expiring !== undefined)
    context.warn(
      `virtual host "${host.name}"`,
      `its queues with x-expires, such as "${expiring.name}", stay until they have had a consumer; after the switch, delete those that no application uses with godwit queues rm`,
    )
  const exchanges = exchangesOf(host, tenant, context).map(ofTenant)
  const imported = {
    queue: new Set(declaredQueues.map(({ name }) => name)),
    exchange: new Set([...builtInExchanges, ...exchanges.map(({ name }) => name)]),
  }
  const bindings: BindingDefinition[] = []
  for (const binding of context.file.bindings) {
    const { vhost, source: exchange, destination, destination_type: destinationType, routing_key: routingKey } = binding
    if (vhost !== host.name || exchange === '') continue
    if (imported.exchange.has(exchange) && imported[destinationType].has(destination))
      bindings.push(ofTenant({ exchange, destination, destinationType, routingKey, arguments: binding.arguments }))
    else
      context.warn(
        `binding from "${exchange}" to "${destination}" in "${vhost}"`,
        'is skipped, because one of them is not imported; if you need it, create both and use godwit bindings add',
      )
  }
  return { tenant, declaredQueues, exchanges, bindings }
}

export function expires(queue: DeclaredQueue): boolean {
  return 'x-expires' in queue.arguments || 'x-expires' in queue.policy
}

function queuesOf(
  host: VirtualHost,
  tenant: string | undefined,
  { file, target, policies, warn }: Context,
): DeclaredQueue[] {
  const hostType = queueTypes.find((one) => one === (host.metadata['default_queue_type'] ?? host.default_queue_type))
  if (hostType !== undefined && hostType !== 'classic')
    warn(
      `virtual host "${host.name}"`,
      `its default queue type applies only to the imported queues; declare future ones with x-queue-type ${hostType}`,
    )
  const ofTenant = target.queues.filter((queue) => queue.tenant === tenant)
  const present = new Map(ofTenant.map(({ topic, amqp }) => [decodeName(topic.split('/')[1]!), amqp]))
  return file.queues.flatMap((queue) => {
    if (queue.vhost !== host.name) return []
    const { name, auto_delete: autoDelete } = queue
    const { 'x-queue-type': given = queue.type ?? hostType, ...rest } = queue.arguments
    const type = queueTypes.find((one) => one === given) ?? 'classic'
    const typed = { ...rest, 'x-queue-type': type }
    const known = present.get(name)
    const isSame =
      known?.durable &&
      known.autoDelete === autoDelete &&
      isDeepStrictEqual({ ...known.arguments, 'x-queue-type': known.type }, typed)
    const why = queueMisfit(queue, given) ?? (present.has(name) && !isSame ? conflict : undefined)
    if (why !== undefined) {
      warn(subjectOf('queue', queue), `is skipped: ${why}`)
      return []
    }
    if (rest['x-message-deduplication'] === true)
      warn(subjectOf('queue', queue), 'keeps duplicates, because godwit does not support x-message-deduplication')
    // Applications do not name the default type of their virtual host.
    const ofHost = type === hostType && type !== 'classic' && { 'x-queue-type': type }
    return {
      name,
      autoDelete,
      arguments: known?.arguments ?? typed,
      policy: { ...policies.ofQueue(queue, type), ...ofHost },
    }
  })
}

function queueMisfit({ name, durable, arguments: given }: Queue, type: unknown): string | undefined {
  if (!durable || name.startsWith('amq.')) return temporary
  // Nobody would consume from these.
  if (/^mqtt-subscription-.*qos[01]$/.test(name))
    return 'it belongs to an MQTT session, whose client must subscribe again'
  if ('x-internal-purpose' in given) return 'it belongs to a federation link, which a shovel must replace'
  // Some releases of RabbitMQ write the text "undefined".
  const isKnown = [...queueTypes, undefined, 'undefined'].some((one) => one === type)
  return isKnown
    ? undefined
    : `godwit does not support the type ${JSON.stringify(type)}; use one of ${queueTypes.join(', ')}`
}

function exchangesOf(
  host: VirtualHost,
  tenant: string | undefined,
  { file, target, policies, warn }: Context,
): ExchangeDefinition[] {
  const present = new Map(target.exchanges.filter((one) => one.tenant === tenant).map((one) => [one.name, one]))
  return file.exchanges.flatMap((exchange) => {
    const { vhost, name, type, durable, auto_delete: autoDelete, internal } = exchange
    if (vhost !== host.name || name === '' || name.startsWith('amq.')) return []
    const policy = policies.ofExchange(exchange)
    const effective = ['alternate-exchange', ...(type === 'x-delayed-message' ? ['x-delayed-type'] : [])]
    const given = Object.entries({ ...exchange.arguments, ...policy }).filter(([key]) => effective.includes(key))
    const ofPolicy = 'alternate-exchange' in policy && { alternateByPolicy: true }
    const wanted = { name, type, durable, autoDelete, internal, arguments: Object.fromEntries(given), ...ofPolicy }
    const known = present.get(name)
    const why =
      exchangeMisfit(exchange) ?? (known && !isDeepStrictEqual(known, { ...known, ...wanted }) ? conflict : undefined)
    if (why === undefined) return wanted
    warn(subjectOf('exchange', exchange), `is skipped: ${why}`)
    return []
  })
}

function exchangeMisfit(exchange: RabbitmqFile['exchanges'][number]): string | undefined {
  const { durable, arguments: given } = exchange
  if (!durable) return temporary
  const routing = exchange.type === 'x-delayed-message' ? given['x-delayed-type'] : exchange.type
  if (!exchangeTypes.some((one) => one === routing))
    return `godwit does not support the type ${JSON.stringify(routing)}; use one of ${exchangeTypes.join(', ')}, also in an x-delayed-message`
  const hashesOther = routing === 'x-consistent-hash' && ('hash-header' in given || 'hash-property' in given)
  return hashesOther ? 'godwit hashes only routing keys, so publish the value as the key' : undefined
}
