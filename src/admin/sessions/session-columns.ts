import { clientIdOf } from '../../sessions/client-key.ts'
import type { Outbox } from '../../sessions/outbox.ts'
import { Session } from '../../sessions/session.ts'
import type { ListedSession, SessionColumn } from './session-block.ts'

/** Its counts change with each message, so the column has the object. An offline session stands for its queue, which may sleep. */
const outbox: SessionColumn<Pick<Outbox, 'waiting' | 'unacked'> | undefined> = {
  of: (session) => (session instanceof Session && !session.online ? session : session.outbox),
  preload(values) {
    let sum = 0
    for (let at = 0; at < values.length; at++) sum += values[at]?.waiting ?? 0
    return sum
  },
}

/** The fields by which lists select and sort sessions. */
export const columns = {
  client: textColumn(({ clientId }) => clientIdOf(clientId)),
  user: textColumn(({ username }) => username),
  address: textColumn(({ connection }) => connection?.remote),
  tenant: { of: ({ tenant }: ListedSession) => tenant?.name },
  online: { of: ({ online }: ListedSession) => online },
  sinceSeconds: { of: ({ sinceSeconds }: ListedSession) => sinceSeconds },
  subscriptions: { of: ({ subscriptions }: ListedSession) => subscriptions.size },
  outbox,
}

/** Copies of longer texts would take too much memory. */
const maxCopied = 100

/** Stores copies of the texts. They are allocated next to each other, so a search has fewer cache misses. */
function textColumn(textOf: (session: ListedSession) => string | undefined): SessionColumn<string | undefined> {
  return {
    preload: preloadTexts,
    of(session) {
      const text = textOf(session)
      return text === undefined || text.length > maxCopied ? text : [text.slice(0, 1), text.slice(1)].join('')
    },
  }
}

export function preloadTexts(values: readonly unknown[]): number {
  let sum = 0
  for (let at = 0; at < values.length; at++) {
    const value = values[at]
    if (typeof value === 'string') sum += value.length
  }
  return sum
}
