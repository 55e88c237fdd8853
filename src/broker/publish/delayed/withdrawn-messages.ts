import { noPublisher } from '../../../base/message/origin.ts'
import type { MqttError } from '../../../base/message/reason.ts'
import { Message } from '../../../base/message/message.ts'
import type { DeadLetters } from '../../../destinations/dead-letters.ts'
import {
  checkedPublisher,
  ownerOfPublisher,
  publisherFactsOf,
} from '../../../clients/access/authorization/stored-publisher.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import { skipsWaiting } from '../../../store/port.ts'
import { delayedFactsOf } from '../older-formats/delayed-letters.ts'
import type { DueMessage } from './delayed-schedule.ts'
import type { DelayedMessages } from './delayed.ts'

export interface WithdrawnParts extends Pick<BrokerServices, 'store' | 'clock'> {
  readonly delayed: DelayedMessages
  readonly deadLetters: DeadLetters
}

/** Turns the delayed messages that may no longer be published into dead letters, and these into messages again. */
export class WithdrawnMessages {
  readonly #parts: WithdrawnParts

  constructor(parts: WithdrawnParts) {
    this.#parts = parts
  }

  /** False: the disk takes no letter now, so the message must stay where it is. */
  keep({ message, publisher, isOfExchange }: DueMessage, why: MqttError): boolean {
    const { store, clock, deadLetters } = this.#parts
    if (skipsWaiting(store) || store.stalled) return false
    const expires = message.expiresAtMs !== Infinity
    deadLetters.addDelayed(message, why.message, {
      owner: ownerOfPublisher(publisher),
      publisher: publisher ? publisherFactsOf(publisher) : noPublisher,
      delayed: {
        retain: message.retain,
        isOfExchange,
        lifetimeMs: expires ? Math.max(1, Math.round(message.expiresAtMs - clock.now())) : undefined,
        storedPublisher: publisher && JSON.stringify(publisher),
      },
    })
    return true
  }

  /** The message of such a letter as if it became due now. Undefined: the letter is gone or damaged. */
  restored(id: number): DueMessage | undefined {
    const { clock, deadLetters, delayed } = this.#parts
    const origin = deadLetters.message(id)?.origin
    const letter = deadLetters.letter(id)
    if (origin === undefined || letter === undefined) return undefined
    const { topic, qos, source, payloadStart, payloadEnd, properties } = letter.message
    const facts = delayedFactsOf(letter)
    const publisher = checkedPublisher(facts.storedPublisher)
    const expiresAtMs = clock.now() + (facts.lifetimeMs ?? Infinity)
    const session = delayed.sessionOf(letter.message, publisher)
    const message = new Message(
      topic,
      qos,
      facts.retain,
      source,
      payloadStart,
      payloadEnd,
      properties,
      expiresAtMs,
      session,
    )
    message.origin = origin
    return { message: message.keep(), publisher, seconds: 0, isOfExchange: facts.isOfExchange }
  }
}
