import { deadLetterContract, type DeadLetterItem } from '../../api/dead-letters.ts'
import type { DeadLetters } from '../../destinations/dead-letters.ts'
import { contentOf } from '../messages.ts'
import { selectPage } from '../pages.ts'
import { missing } from '../problem.ts'
import { bind, type Route } from '../route.ts'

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
