import { MqttError, Reason } from '../base/message/reason.ts'
import type { QoS } from '../base/message/topic.ts'

/** How a listener admits clients. Its connections share the object, and a reload changes it. */
export interface ListenerRules {
  /** Name of the listener's own log-ins and permissions; undefined: the general ones apply. */
  readonly authName: string | undefined
  /** Clients without credentials need not log in. */
  readonly allowAnonymous: boolean
  /** Only with `allowAnonymous`: credentials that no log-in method checks are accepted, and rules apply to such a user name. */
  readonly trustUserNames: boolean
  readonly userNameAsClientId: boolean
  readonly requireClientId: boolean
  /** A client may connect with a will that it has no permission for. The check when the will is due remains. */
  readonly acceptDeniedWills: boolean
  /** A message or will with a control character or non-character in a string ends the connection. */
  readonly rejectControlCharacters: boolean
  /** Only for Kafka clients: a missing topic is created when it is first used. */
  readonly autoCreateTopics: boolean
  /** Only for Kafka clients: the partitions of a new topic, unless the client names their number. */
  readonly topicPartitions: number
  /** Undefined: no limit. */
  readonly maxConnections?: number | undefined
  /** A reload keeps these two, because CONNACK has told them to the clients. */
  readonly maxQos: QoS
  readonly retainAvailable: boolean
  /**
   * The client is an internal subscriber: a subscription of the host application. It skips authentication and authorization, is not
   * a device, and no limit or ban rejects or disconnects it. No configuration sets this flag, so a network client cannot have it.
   */
  readonly isProgram?: true
}

export const defaultListenerRules: ListenerRules = {
  authName: undefined,
  allowAnonymous: false,
  trustUserNames: false,
  userNameAsClientId: false,
  requireClientId: false,
  acceptDeniedWills: false,
  rejectControlCharacters: false,
  autoCreateTopics: false,
  topicPartitions: 1,
  maxQos: 2,
  retainAvailable: true,
}

/** Why a listener does not take a message or will with this QoS and retain flag; undefined if it does. */
export function unsupportedBy(
  { maxQos, retainAvailable }: ListenerRules,
  qos: QoS,
  retain: boolean,
): MqttError | undefined {
  if (qos > maxQos) return new MqttError(Reason.qosNotSupported, 'MQTT-3.2.2-11', `the listener has maxQos: ${maxQos}`)
  if (!retain || retainAvailable) return undefined
  return new MqttError(Reason.retainNotSupported, 'MQTT-3.2.2-14', 'the listener has retainAvailable: false')
}
