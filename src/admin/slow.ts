import { z } from 'zod'
import type { Session } from '../sessions/session.ts'
import type { Sessions } from '../sessions/sessions.ts'
import { clientFields } from './accounting.ts'
import { type Page, type PageRequest, selectPage, shortKey } from './pages.ts'

export const slowClient = z.object({
  client: z.string(),
  tenant: z.string().optional(),
  remote: z.string(),
  unacknowledgedSeconds: z.int().describe('Since the last acknowledgement, while messages wait for one.'),
  inFlight: z.int().describe('Messages that were sent and not acknowledged.'),
  window: z
    .int()
    .describe('Most messages in flight: the smaller of its receive maximum and `limits.inflightMessages`.'),
  queued: z.int().describe('Messages that wait to be sent.'),
  unsentBytes: z.int().describe('Data that its connection has not taken yet.'),
})
export type SlowClient = z.infer<typeof slowClient>

export const slowOrders = ['unacknowledgedSeconds', 'queued', 'unsentBytes'] as const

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
  const id = ({ clientId }: Session): string => shortKey(clientId)
  return selectPage(behind(sessions), page, { value, id, descending: true }, (session) => {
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

function* behind(sessions: Sessions): Generator<Session> {
  for (const session of sessions.values()) {
    const { connection, outbox } = session
    if (connection === undefined) continue
    const waits = outbox !== undefined && (outbox.waiting > 0 || outbox.unacked >= outbox.window)
    if (
      waits ||
      connection.output.unsentBytes > 0 ||
      unacknowledgedSeconds(session, sessions.seconds) >= slowAfterSeconds
    )
      yield session
  }
}

export function unacknowledgedSeconds({ outbox, lastAckSeconds }: Session, seconds: number): number {
  return outbox === undefined || outbox.unacked === 0 ? 0 : seconds - lastAckSeconds
}
