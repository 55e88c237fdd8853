import type { SlowClient, slowOrders } from '../api/diagnostics.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import type { Session } from '../../sessions/session.ts'
import type { Sessions } from '../../sessions/sessions.ts'
import { clientFields } from '../messages/accounting.ts'
import { selectPage, shortKey } from '../pages.ts'

/** Connected clients that are behind with their messages, the slowest first. */
export function slowClients(
  sessions: Sessions,
  { sort, ...page }: PageRequest & { readonly sort: (typeof slowOrders)[number] },
): Page<SlowClient> {
  const value = {
    unacknowledgedSeconds: (session: Session) => unacknowledgedSeconds(session, sessions.seconds),
    queued: (session: Session) => session.outbox?.waiting ?? 0,
    unsentBytes: (session: Session) => session.connection?.output.waitingBytes ?? 0,
  }[sort]
  const where = (session: Session): boolean => isBehind(session, sessions.seconds)
  const id = ({ clientId }: Session): string => shortKey(clientId)
  return selectPage(sessions.values(), page, { value, id, where, descending: true }, (session) => {
    const { clientId, connection, outbox } = session
    return {
      ...clientFields(clientId),
      remote: connection!.remote,
      unacknowledgedSeconds: unacknowledgedSeconds(session, sessions.seconds),
      inFlight: outbox?.unacked ?? 0,
      window: outbox?.window ?? 0,
      queued: outbox?.waiting ?? 0,
      unsentBytes: connection!.output.waitingBytes,
    }
  })
}

/** Shorter waits are normal for clients far away. */
const slowAfterSeconds = 2

function isBehind(session: Session, seconds: number): boolean {
  if (session.connection === undefined) return false
  const { connection, outbox } = session
  const waits = outbox !== undefined && (outbox.waiting > 0 || outbox.unacked >= outbox.window)
  return waits || connection.output.unsentBytes > 0 || unacknowledgedSeconds(session, seconds) >= slowAfterSeconds
}

export function unacknowledgedSeconds({ outbox, lastAckSeconds }: Session, seconds: number): number {
  return outbox === undefined || outbox.unacked === 0 ? 0 : seconds - lastAckSeconds
}
