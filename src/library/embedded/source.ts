import { MqttError, Reason } from '../../base/message/reason.ts'
import { hiddenPrefixLength } from '../../base/message/tenant-name.ts'
import { maxTopicBytes, parseFilter, type QoS } from '../../base/message/topic.ts'
import { destinationOf, isShared } from '../../destinations/address.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { Tenants } from '../../clients/limits/tenants.ts'
import { checkKeys } from '../client/mqtt-client.ts'
import { checkCount } from '../client/subscription.ts'

export interface SubscribeOptions {
  /** Most calls of the listener whose promises are open at once. Default: 1, which keeps the order. */
  readonly concurrency?: number
}

/** What a subscription of the host program reads, and how. */
export interface SubscriptionSource {
  /** As a client of the tenant would send it. */
  readonly filter: string
  readonly tenant: string | undefined
  /** What the topics of the tenant begin with, or empty. */
  readonly prefix: string
  readonly qos: QoS
  readonly userProperties: Record<string, string> | undefined
  /** It reads a queue or a consumer group, whose messages have a deadline. */
  readonly hasJobs: boolean
  readonly concurrency: number
}

/** @throws TypeError, RangeError, MqttError */
export function sourceOf(given: string, options: SubscribeOptions, tenants: Tenants): SubscriptionSource {
  if (typeof given !== 'string' || Buffer.byteLength(given) > maxTopicBytes)
    throw new TypeError(`filter: must be a string of at most ${maxTopicBytes} bytes`)
  checkKeys('the options of subscribe', options, ['concurrency'])
  const { concurrency = 1 } = options
  checkCount('concurrency', concurrency, 65_535)
  const { filter: whole, group } = parseFilter(given)
  const prefix = whole.slice(0, hiddenPrefixLength(whole))
  const tenant = prefix === '' ? undefined : TenantTopicPrefix.tenantOf(prefix)
  const filter = (group === undefined ? '' : `$share/${group}/`) + whole.slice(prefix.length)
  const why = tenant === undefined ? undefined : tenants.refusal(tenant)
  if (why !== undefined) throw new MqttError(Reason.topicFilterInvalid, 'godwit', why)
  const destination = destinationOf(filter)
  const hasJobs = destination !== undefined && isShared(destination)
  const userProperties = destination && {
    'consumer-on-delete': 'disconnect',
    ...(hasJobs && { 'consumer-prefetch': String(concurrency) }),
  }
  return { filter, tenant, prefix, qos: destination ? 1 : 2, userProperties, hasJobs, concurrency }
}
