import { MqttError } from '../../base/message/reason.ts'
import type { Topic } from '../../base/message/topic.ts'
import { reservedAnswerTopic } from '../../fleet/commands/delivery/command-message.ts'
import { isForDestination, isReserved } from './admission/address.ts'
import type { Admission } from './admission/admission.ts'

/** Whether a client could publish to a topic, and the broker would only deliver that message to its subscribers. */
export function isOrdinaryTopic(topic: Topic, admission: Pick<Admission, 'address' | 'eventDenial'>): boolean {
  if (isReserved(topic, false, false) || isForDestination(topic) || topic.name === reservedAnswerTopic) return false
  const address = admission.address('publish', topic)
  return !(address instanceof MqttError) && address.kind === 'plain' && !admission.eventDenial(address)
}
