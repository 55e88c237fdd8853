import { deadLetterContract, delayedContract, type DeadLetterItem } from '../../api/stored-messages.ts'
import { retainedContract } from '../../api/retained.ts'
import type { DeadLetters } from '../../destinations/dead-letters.ts'
import { timeText } from '../../platform/host.ts'
import type { DelayedMessages } from '../../publish/delayed/delayed.ts'
import { contentOf } from '../messages.ts'
import { selectPage } from '../pages.ts'
import { missing } from '../problem.ts'
import type { RetainedAdmin } from '../retained.ts'
import { bind, type Route } from '../route.ts'

/** Retained messages. */
export function retainedRoutes(retained: RetainedAdmin): readonly Route[] {
  return bind(retainedContract, {
    get: ({ query }) => retained.get(query.topic, query.tenant, query.payload),
    set: ({ query, body }) => retained.set(query.topic, query.tenant, body),
    delete: ({ query }) => retained.remove(query.topic, query.tenant),
    list: ({ query }) => retained.list(query, query, query.payload),
    deleteAll: ({ query }) => retained.removeAll(query, query),
  })
}

/** Deliveries that were lost. An id belongs to one node, so name it with `node`. @param node the name of this one */
export function deadLetterRoutes(letters: DeadLetters, node: string): readonly Route[] {
  const show = (id: number): DeadLetterItem => {
    const { message, ...letter } = letters.letter(id) ?? {}
    return { id, node, ...letter, ...(message && { qos: message.qos, bytes: message.payloadLength }) }
  }
  return bind(deadLetterContract, {
    list: ({ query }) => {
      // All letters are kept for the same time, so their expiry tells their order.
      const value = (id: number): number => letters.expiryOf(id)
      const tie = (id: number): string => `${String(id).padStart(16, '0')} ${node}`
      return selectPage(letters.numbers(), query, { value, id: tie, descending: true }, show)
    },
    show: ({ path: { id } }) => {
      const letter = letters.letter(id)
      if (!letter) throw missing('message', String(id))
      return { ...show(id), ...contentOf(letter.message) }
    },
    delete: ({ path: { id } }) => {
      if (!letters.remove(id)) throw missing('message', String(id))
      return { id }
    },
  })
}

/** Messages that were published to `$delayed/SECONDS/TOPIC` and wait for their time. @param node the name of this one */
export function delayedRoutes(delayed: DelayedMessages, node: string): readonly Route[] {
  return bind(delayedContract, {
    list: ({ query }) =>
      selectPage(
        delayed.scheduled(),
        query,
        { value: ({ dueSeconds }) => dueSeconds, id: ({ id }) => `${String(id).padStart(16, '0')} ${node}` },
        ({ id, dueSeconds }) => {
          const { payloadBytes: bytes, topic, qos, retain } = delayed.describe(id) ?? {}
          return { id, node, dueAt: timeText(dueSeconds * 1000), topic, qos, retain, bytes }
        },
      ),
    delete: ({ path: { id } }) => {
      if (!delayed.remove(id)) throw missing('message', String(id))
      return { id }
    },
  })
}
