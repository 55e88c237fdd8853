import type { DeadLetter } from '../../../destinations/letter-message.ts'

/** What the replay of a delayed message's dead letter needs. A node of 0.7.0 stored only the message of a letter that it took over. */
export function delayedFactsOf({ delayed, amqpProperties }: DeadLetter): NonNullable<DeadLetter['delayed']> {
  return delayed ?? { retain: false, isOfExchange: amqpProperties !== undefined }
}
