import { hasTextAt } from '../../message/text.ts'
import { type SessionColumn, type BlockExpression, expression } from './session-block.ts'
import { columns, preloadTexts } from './session-columns.ts'

export interface SubscriptionSearch {
  /** The number of matching subscriptions of a session. */
  readonly count: BlockExpression<number>
  /** @param subscribed as a session has it: `$share/group/$tenant/north/a/b` */
  matches(subscribed: string): boolean
}

const shared = '$share/'

/** One part of each subscription of a session, in one text:  length (one character) · part · length · part … */
function partsColumn(
  partOf: (subscribed: string) => string,
): SessionColumn<string> & { readonly partOf: typeof partOf } {
  return {
    partOf,
    preload: preloadTexts,
    of({ subscriptions }) {
      const pieces: string[] = []
      for (const [subscribed] of subscriptions) {
        const part = partOf(subscribed).slice(0, 0xffff)
        if (part !== '') pieces.push(String.fromCharCode(part.length), part)
      }
      return pieces.join('')
    },
  }
}

const filters = partsColumn((text) =>
  text.startsWith(shared) ? text.slice(text.indexOf('/', shared.length) + 1) : text,
)
const groupsWithFilters = partsColumn((text) => (text.startsWith(shared) ? text.slice(shared.length) : ''))

/** Finds subscriptions by a prefix of their filter, and by their shared group. */
export function subscriptionSearch(filter: string, group: string | undefined): SubscriptionSearch {
  const [column, prefix] = group === undefined ? [filters, filter] : [groupsWithFilters, `${group}/${filter}`]
  return {
    count:
      prefix === ''
        ? expression(columns.subscriptions, (all) => all)
        : expression(column, (parts) => countParts(parts, prefix)),
    matches: (subscribed) => column.partOf(subscribed).startsWith(prefix),
  }
}

function countParts(parts: string, prefix: string): number {
  let count = 0
  for (let at = 0; at < parts.length;) {
    const length = parts.charCodeAt(at++)
    if (length >= prefix.length && hasTextAt(parts, prefix, at)) count++
    at += length
  }
  return count
}
