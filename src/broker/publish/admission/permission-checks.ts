import { Act } from '../../../clients/access/rules/rules.ts'
import type { FormatRule } from '../../../payloads/formats/formats.ts'
import { alarmEventPrefix, isAboutEvents, isDeviceEvent } from '../../../base/message/event-topic.ts'
import { isAboutCertificates } from '../../../base/message/original-topic.ts'
import { MqttError, Reason } from '../../../base/message/reason.ts'
import { remedies } from '../../../base/message/remedies.ts'
import type { Permitted } from '../../../sessions/rights.ts'
import { notAllowed } from '../../../clients/access/authorization/authorization.ts'
import { type Address, isReserved, reservedTopic } from './address.ts'

// Decides what a client may publish. The broker, `godwit acl test` and `godwit why` all call these functions.

const forbiddenFeature = new MqttError(
  Reason.notAuthorized,
  'MQTT-3.3.5-2',
  'an ACL rule denies delayed messages or transactions',
  { remedy: remedies.publish },
)

/** Topics that belong to the broker only with some settings. */
export interface Reservations {
  /** Presence is on, so only the broker publishes to `$events/…`. */
  readonly reservesEvents: () => boolean
  readonly reservesCertificates: () => boolean
}

export function reservationsOf(config: {
  readonly presence?: boolean | undefined
  readonly formats?: readonly FormatRule[] | undefined
}): Reservations {
  return {
    reservesEvents: () => config.presence === true,
    reservesCertificates: () => config.formats?.some(({ format }) => format.name === 'sparkplug') === true,
  }
}

export function isReservedBy(reservations: Reservations, { topic }: Address): boolean {
  if (isAboutCertificates(topic.shown)) return reservations.reservesCertificates()
  if (!isAboutEvents(topic.shown)) return false
  return reservations.reservesEvents() || isDeviceEvent(topic.shown) || topic.shown.startsWith(alarmEventPrefix)
}

/** The bits of `Act` that a message needs. */
export function publishActions(retain: boolean, isWill: boolean): number {
  return Act.publish | (retain ? Act.retain : 0) | (isWill ? Act.will : 0)
}

/** Why a client may not publish to an address. @param actions from `publishActions` */
export function publishDenial(
  { rights, hasTenant }: Permitted,
  { kind, topic, feature }: Address,
  actions: number,
): MqttError | undefined {
  const isDecision = kind === 'commit' || kind === 'abort'
  const retain = (actions & Act.retain) !== 0
  if (!(isDecision && hasTenant) && isReserved(topic, retain, hasTenant)) return reservedTopic
  if (rights === undefined) return undefined
  // The features need no rule that allows them: they add nothing to what the client may publish.
  if (feature !== undefined && rights.denies(actions, feature)) return forbiddenFeature.with({ topic: feature })
  if (isDecision || rights.may(actions, topic)) return undefined
  if (actions & Act.will) return retain ? notAllowed.retainedWill : notAllowed.will
  return retain ? notAllowed.retain : notAllowed.publish
}
