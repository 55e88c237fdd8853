import { MqttError, Reason } from '../base/message/reason.ts'
import { remedies } from '../base/message/remedies.ts'
import type { Definition } from './definition.ts'

// A message leaves a queue or consumer group when it is sent with QoS 0. A worker that fails on its first job would therefore lose
// all jobs in its socket, and QoS 0 is the default of most libraries.

/** No other refusal of a consumer has this reason code, so the node of the client recognizes it. */
export const qos0NotAllowed = new MqttError(
  Reason.implementationError,
  'MQTT-3.9.3',
  'subscribe to a queue or consumer group with QoS 1, because QoS 0 loses messages when the consumer fails',
  { remedy: remedies.consumerQos },
)

export function allowsQos0(definition: Definition | undefined): boolean {
  return definition !== undefined && definition.kind !== 'buffer' && definition.allowQos0 === true
}
