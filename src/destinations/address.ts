import { MqttError, Reason } from '../base/message/reason.ts'
import { hiddenPrefixLength, isTenantName } from '../base/message/tenant-name.ts'
import { TenantTopicPrefix } from '../mqtt/tenant-topic-prefix.ts'
import { type ParsedFilter, parseFilter } from '../base/message/topic.ts'
import { bindingsOf, type ClientDefinition, type Definition } from './definition.ts'
import { ownText } from '../base/message/own-text.ts'
import { remedies } from '../base/message/remedies.ts'
import { namedHolder } from '../base/quotas/holder-uses.ts'

// An address names a queue or stream in the store, between nodes and for operators.
//
//   address               its topic                      as clients write it
//   $queue/jobs           $queue/jobs                    $queue/jobs
//   $queue/jobs@north     $tenant/north/$queue/jobs      $queue/jobs, in the tenant north
//   $queue/jobs:3@north   the same: it is partition 3. Partition 0 has the base address, which is the one above
//   $output/cloud         none: the buffer of an output is not for clients

/** As for the topics of Kafka. `~XX` is another byte in the name that an AMQP client has given: see `encodeName`. */
const name = '(?:[A-Za-z0-9._-]|~[0-9A-F]{2}){1,249}'
const namePattern = new RegExp(`^${name}(?:@(.*))?$`, 's')
const filterPattern = new RegExp(`^\\$(queue|stream)/(${name})(?:/(.+))?$`, 's')
const groupPattern = new RegExp(`^\\$(?:queue:(${name})|stream:(${name})(?::(.+))?)$`, 's')
const invalidNamePattern = new RegExp(`^\\$(?:queue|stream)/(?![+#]|${name}(?:/|$))`)

export const destinationNameRule = '1 to 249 letters, digits, ".", "_" and "-"'

/** `NAME`, or `NAME@TENANT`. */
export function isDestinationName(text: string): boolean {
  const match = namePattern.exec(text)
  return match !== null && (match[1] === undefined || isTenantName(match[1]))
}

/**
 * A subscription to a queue or stream.
 *
 *   $queue/NAME[/FILTER]                    $share/$queue:NAME/FILTER
 *   [$share/GROUP/]$stream/NAME[/FILTER]    $share/$stream:NAME[:GROUP]/FILTER
 */
export interface DestinationFilter {
  readonly kind: ClientDefinition['kind']
  readonly name: string
  readonly address: string
  readonly group: string | undefined
  /** Creates the destination if it does not exist. It has the prefix of the tenant. */
  readonly filter: string | undefined
  /** A form on the right: the client's library discards messages that do not match `filter`. */
  readonly routesByFilter: boolean
}

/** @param parsed with the prefix of its tenant @returns undefined for an ordinary filter */
export function parseDestinationFilter({ filter, group }: ParsedFilter): DestinationFilter | undefined {
  if (!filter.startsWith('$') && !group?.startsWith('$')) return undefined
  const prefix = filter.slice(0, hiddenPrefixLength(filter))
  const inGroup = groupPattern.exec(group ?? '')
  if (inGroup !== null) {
    const named = namesOf(inGroup[1] === undefined ? 'stream' : 'queue', inGroup[1] ?? inGroup[2]!, prefix)
    return { ...named, group: inGroup[3] && ownText(inGroup[3]), filter, routesByFilter: true }
  }
  const match = filterPattern.exec(filter.slice(prefix.length))
  if (match === null) return undefined
  const named = namesOf(match[1] as ClientDefinition['kind'], match[2]!, prefix)
  return { ...named, group: group && ownText(group), filter: match[3] && prefix + match[3], routesByFilter: false }
}

/** The subscription that `routesByFilter`. Node-RED needs `+/#` for `#`. @param filter without the prefix of a tenant */
export function routedForm(
  { kind, name, group }: { readonly kind: string; readonly name: string; readonly group?: string | undefined },
  filter: string,
): string {
  return `$share/$${kind}:${name}${group === undefined ? '' : `:${group}`}/${filter === '#' ? '+/#' : filter}`
}

export function destinationOf(subscription: string): DestinationFilter | undefined {
  return parseDestinationFilter(parseFilter(subscription))
}

/** Whether other consumers can get a message that this subscription does not. */
export function isShared({ kind, group }: DestinationFilter): boolean {
  return kind === 'queue' || group !== undefined
}

/** Whether a topic or filter, without the prefix of its tenant, has a name after `$queue/` or `$stream/` that none can have. */
export function hasInvalidName(shown: string): boolean {
  return invalidNamePattern.test(shown)
}

export const invalidNameText = `a queue or stream name must consist of ${destinationNameRule}`

function namesOf(kind: ClientDefinition['kind'], own: string, prefix: string) {
  const tenant = prefix === '' ? '' : `@${TenantTopicPrefix.tenantOf(prefix)}`
  return { kind, name: ownText(own), address: ownText(`$${kind}/${own}${tenant}`) }
}

/** The address as the clients of its tenant write it. */
export function shownAddress(address: string): string {
  return address.split(/[:@]/, 1)[0]!
}

/** See `namedHolder`. */
export function holderOfAddress(address: string): string {
  const shown = shownAddress(address)
  return namedHolder(shown.startsWith('$queue/') ? 'queue' : 'stream', shown.slice(shown.indexOf('/') + 1))
}

/** Undefined: it belongs to no tenant. */
export function topicPrefixOf(address: string): TenantTopicPrefix | undefined {
  const at = address.indexOf('@')
  return at < 0 ? undefined : new TenantTopicPrefix(address.slice(at + 1))
}

/** The text of `topicPrefixOf`. Empty: it belongs to no tenant. */
export function prefixOfAddress(address: string): string {
  return topicPrefixOf(address)?.text ?? ''
}

/** The topic of the messages that are published directly to a destination. */
export function topicOfAddress(address: string): string {
  return prefixOfAddress(address) + shownAddress(address)
}

/** The inverse of `topicOfAddress`. Undefined: no destination can have this topic. */
export function addressOfTopic(topic: string): string | undefined {
  const destination = parseDestinationFilter({ filter: topic as ParsedFilter['filter'] })
  return destination?.filter === undefined ? destination?.address : undefined
}

/** Adds the prefix of its tenant to the filter that an operator has written. @throws MqttError if it is too long then */
export function withTenantFilter(address: string, definition: ClientDefinition): ClientDefinition {
  const prefix = topicPrefixOf(address)
  if (prefix && definition.bindings)
    return {
      ...definition,
      bindings: definition.bindings.map((one) => ({ ...one, filter: prefix.filter(one.filter) })),
    }
  return prefix && definition.filter !== undefined
    ? { ...definition, filter: prefix.filter(definition.filter) }
    : definition
}

/** The stream with the states of Kafka's transactional ids. It takes no topic, and neither clients nor operators can name it. */
export const transactionsAddress = '$kafka/transactions'

const bufferPrefix = '$output/'

export function bufferAddress(output: string): string {
  return bufferPrefix + output
}

/** The name of the output whose buffer has this address. Undefined: it is that of a queue or stream. */
export function outputOfAddress(address: string): string | undefined {
  return address.startsWith(bufferPrefix) ? address.slice(bufferPrefix.length) : undefined
}

const indexPattern = /^(\$(?:queue|stream)\/[^:@]+):(\d+)/

export function partitionAddress(base: string, index: number): string {
  return index === 0 ? base : base.replace(/@|$/, `:${index}$&`)
}

export function baseAddress(address: string): string {
  return address.replace(indexPattern, '$1')
}

export function partitionIndex(address: string): number {
  return Number(indexPattern.exec(address)?.[2] ?? 0)
}

/** Clients can neither publish nor subscribe below it. */
export const partitionPrefix = '$godwit-partition/'

/** The topic under which a partition gets its messages from other nodes. */
export function partitionTopic(address: string): string {
  return `${partitionPrefix}${baseAddress(address)}/${partitionIndex(address)}`
}

/** The inverse of `partitionTopic`. */
export function partitionOfTopic(topic: string): string | undefined {
  if (!topic.startsWith(partitionPrefix)) return undefined
  const slash = topic.lastIndexOf('/')
  return partitionAddress(topic.slice(partitionPrefix.length, slash), Number(topic.slice(slash + 1)))
}

/** The topic filters of the messages that a destination takes, together with its other partitions. */
export function publicFilters(address: string, definition: Definition): readonly string[] {
  if (definition.kind === 'buffer') return definition.filters
  if (address === transactionsAddress) return []
  return [...new Set([topicOfAddress(address), ...bindingsOf(definition).map(({ filter }) => filter)])]
}

/** The subscriptions of a destination. */
export function filtersOf(address: string, definition: Definition): readonly string[] {
  if (definition.partitions === undefined) return publicFilters(address, definition)
  return [partitionTopic(address)]
}

/** `jobs` for `$queue/jobs`. */
export function nameOfAddress(address: string): string {
  return address.slice(address.indexOf('/') + 1)
}

/** For a queue or stream that the file does not have. */
export function keptUntilDeleted(kind: Definition['kind'], name: string): string {
  return `the ${kind} is not in the configuration, but remains and keeps collecting messages until you delete it (godwit ${kind}s rm ${name})`
}

export function noSuchDestination(address: string): MqttError {
  return new MqttError(
    Reason.topicFilterInvalid,
    'MQTT-3.9.3',
    `${address} does not exist; $share/${shownAddress(address).replace('/', ':')}/FILTER creates it`,
    { remedy: remedies.noDestination },
  )
}

const keyPrefix = '\u0001source\u0001'

/** The session key of a destination. No client can have it, and `clientIdOf` gives the address. */
export function destinationKey(address: string): string {
  return keyPrefix + address
}

export function isDestinationKey(key: string): boolean {
  return key.startsWith(keyPrefix)
}

/** Whether QoS 0 messages wait for this subscriber while its node is unreachable: for the buffer of an output, and for a stream. */
export function awaitsQos0({ clientId }: { readonly clientId: string }): boolean {
  return isDestinationKey(clientId) && !clientId.startsWith('$queue/', keyPrefix.length)
}

/** Whether other consumers lose a message that this subscription acknowledges. */
export function consumes(filter: string): boolean {
  const destination = destinationOf(filter)
  return destination !== undefined && isShared(destination)
}
