// The command line uses this file too, so it imports nothing.

/** A device has drifted unless it is `in-sync`. */
export const desiredStates = ['in-sync', 'pending', 'stuck'] as const
export type DesiredState = (typeof desiredStates)[number]

/** Why a device is not in sync, as users read it. */
export const desiredReasons = {
  offline: 'the device is not connected',
  due: 'the values are about to be sent',
  paused: 'sending is paused after a restore',
  'no-majority': 'this node cannot reach a majority of the cluster, so it may lack newer values',
  stage: 'the staged change has not reached the device',
  'no-report': 'the values were sent, but the device has not reported them',
  'no-acknowledgement': 'the values were sent, but the device has not acknowledged the message',
  'refused-by-device': 'the device returned an error in PUBACK',
  reverts: 'the device keeps returning to other values after it has reported the desired ones',
  'not-subscribed': 'the device connected, but has no subscription that matches the topic',
  'not-permitted': 'the ACL rules do not permit the device to receive the topic, or its subscription was rejected',
  'never-reported':
    'the client subscribes to the topics of all devices and has never reported the attributes, so it may be a backend or a gateway',
  'too-large': "the message is larger than the device's maximum packet size",
  'bad-name': 'the topic needs a user name or client ID that is missing, or contains /, + or #',
  'bad-value': 'the payload expression needs a value that is missing, or that it cannot convert',
  'unknown-type':
    'the device has not reported the attribute, so its JSON type is unknown: wait for a report, or add a payload expression to devices.desired',
  'wrong-type':
    'the device reports a number or a boolean, and the value is not one: correct it, or add a payload expression to devices.desired',
  'unnamed-device': 'the device is behind a gateway, so the topic must name it with %d',
  'reserved-topic': 'the topic begins with $, and is reserved for the broker, or the device is in a tenant',
  'unsupported-gateway':
    'the device reports through a bridge of this broker or another protocol, not through an MQTT client',
} as const
export type DesiredReason = keyof typeof desiredReasons

export interface DesiredValue {
  readonly name: string
  readonly desired: string
  readonly reported: string | undefined
  /** The ID of the change that has set it. */
  readonly change: string
  readonly isForDevice: boolean
  readonly state: DesiredState
  /** Undefined: it is in sync. */
  readonly reason: DesiredReason | undefined
}

/** How far a device is from its desired values, including those of stages that have not reached it. */
export interface DesiredStatus extends Pick<DesiredValue, 'state' | 'reason'> {
  readonly values: readonly DesiredValue[]
  /** The copies of the present values that were sent. */
  readonly copies: number
}

export type DesiredCounts = Record<DesiredState | 'total', number>

export function noDesiredCounts(): DesiredCounts {
  return { total: 0, 'in-sync': 0, pending: 0, stuck: 0 }
}

export const desiredLimits = {
  /** Entries of `devices.desired`. */
  messages: 32,
  /** Each is tested for each device. Values for single devices do not count. */
  selections: 1000,
  /** Of those, for the callers with one device limit. */
  selectionsOfLimit: 100,
} as const
