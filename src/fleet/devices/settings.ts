import type { Message } from '../../base/message/message.ts'
import type { TopicFilter } from '../../base/message/topic.ts'
import type { DeviceTopic } from './gateways/device-topic.ts'
import type { ReportedValue } from './reported-types.ts'

/** The settings that a group of users can have for itself. */
export interface GroupSettings {
  readonly identifyBy: 'client' | 'user'
  readonly silentAfterMs: number
  /** False: the clients are no devices, but people or backends. */
  readonly isListed: boolean
  /** The clients are bridges of other brokers, also if their packets do not show it. */
  readonly isBridge?: boolean
}

/** An attribute that devices report in their messages. */
export interface PayloadAttribute {
  readonly name: string
  readonly filter: TopicFilter
  /** Undefined: the message has no readable value, so the device keeps its old one. */
  readonly valueOf: (message: Message) => ReportedValue | undefined
  /** The hidden attribute that records the type of the value, if desired state needs it. */
  readonly typeName?: string | undefined
}

/** An entry of `devices.desired`: the message with which a device takes some attributes. */
export interface DesiredMessage {
  readonly name: string
  readonly attributes: readonly string[]
  /** With the placeholders of a command's topic. */
  readonly topic: string
  /** The expression for the payload. Undefined: each value has the type in which the device reports it. */
  readonly source: string | undefined
  /** Undefined: it needs a value that is missing. @throws RecordError when it cannot convert a value */
  readonly payloadOf: (values: ReadonlyMap<string, ReportedValue>) => Uint8Array | undefined
}

/** The section `devices` of the configuration. */
export interface DeviceSettings extends Omit<GroupSettings, 'isListed' | 'isBridge'> {
  /** With several of these groups, a device is left out or identified by its user if one says so, and has the longest time. */
  readonly groups: ReadonlyMap<string, Partial<GroupSettings>>
  readonly attributes: readonly PayloadAttribute[]
  /** The first entry that matches a topic applies. */
  readonly topics: readonly DeviceTopic[]
  /** The attributes for whose values an outage raises an alarm. */
  readonly alarmBy: readonly string[]
  readonly desired: readonly DesiredMessage[]
}

export const defaultDeviceSettings: DeviceSettings = {
  identifyBy: 'client',
  silentAfterMs: 86_400_000,
  groups: new Map(),
  attributes: [],
  topics: [],
  alarmBy: [],
  desired: [],
}
