import { Reason } from '../base/message/reason.ts'
import type { Clock } from '../base/host.ts'
import type { Identity } from '../clients/access/identity.ts'
import type { SqlAuthenticator } from '../clients/access/login/sql.ts'
import type { Client } from '../clients/connections/client.ts'

interface SqlClientsParts {
  readonly clock: Pick<Clock, 'now' | 'every'>
  readonly identities: { get(client: Client): { readonly identity: Identity } | undefined }
  readonly clients: () => Iterator<Client>
  /** Undefined: `auth.sql` is not configured. */
  readonly sql: () => Pick<SqlAuthenticator, 'hasChanged'> | undefined
}

const remedy = 'the user or its rules have changed in the auth.sql database; check them with godwit users check'

export const sqlReview = { roundMs: 30_000, stepMs: 1000, checksPerStep: 100, visitsPerStep: 10_000 } as const

/**
 * Disconnects the clients whose row or rules have changed in the database of `auth.sql`, which announces no change. A round asks for
 * one client at a time, so that it leaves the other connections to log-ins.
 * @returns stops it
 */
export function watchSqlClients({ clock, identities, clients, sql }: SqlClientsParts): () => void {
  let round: Iterator<Client> | undefined
  let dueMs = clock.now() + sqlReview.roundMs
  let [isBusy, isStopped] = [false, false]

  async function step(visited: Iterator<Client>): Promise<void> {
    for (
      let [visits, checks] = [0, 0];
      visits < sqlReview.visitsPerStep && checks < sqlReview.checksPerStep;
      visits++
    ) {
      const next = visited.next()
      if (next.done || isStopped) return void (round = undefined)
      const client = next.value
      const identity = identities.get(client)?.identity
      if (identity?.source !== 'sql' && identity?.listedIn !== 'sql') continue
      checks++
      const hasChanged = await sql()?.hasChanged(identity, client.clientId)
      if (hasChanged && !isStopped && identities.get(client)?.identity === identity)
        client.close(Reason.notAuthorized, 'reconnect to authenticate again', {
          remedy,
          isTemporary: true,
        })
    }
  }

  const stop = clock.every(sqlReview.stepMs, () => {
    if (isBusy || sql() === undefined) return
    if (round === undefined && clock.now() < dueMs) return
    if (round === undefined) [round, dueMs] = [clients(), clock.now() + sqlReview.roundMs]
    isBusy = true
    void step(round).finally(() => (isBusy = false))
  })
  return () => {
    isStopped = true
    stop()
  }
}
