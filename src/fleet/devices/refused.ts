import type { Client } from '../../peers/connections/mqtt-client.ts'
import { Reason } from '../../base/message/reason.ts'
import type { RefusalReport } from '../../peers/monitoring/events.ts'
import type { PendingChanges } from './changes.ts'
import { rowRefusalOf } from './connections.ts'
import type { DeviceContext } from './context.ts'
import { settingsFor } from './groups.ts'
import { boundedName, deviceKey } from './keys.ts'
import { isAssignedId } from '../../sessions/client-key.ts'
import { isLibraryId } from './nameless-ids.ts'
import type { RowConnection } from './row.ts'

/** These say nothing about the device. */
const harmless = new Set<Reason>([
  Reason.serverShuttingDown,
  Reason.serverMoved,
  Reason.useAnotherServer,
  Reason.sessionTakenOver,
])

/**
 * Notes a refused CONNECT in the row that it concerns.
 *
 *   the client has logged in, or has the id and user of a device    that device
 *   only the user is known                                          the row with the user's name, so strangers add one row at most
 *   otherwise                                                       none
 */
export function noteRefusal(
  context: DeviceContext,
  changes: PendingChanges,
  client: Client,
  report: RefusalReport,
  reason: Reason,
): void {
  if (harmless.has(reason) || client.isTool) return
  const { users, table, clock, settings } = context
  const { clientId, isIdentified = false } = client
  const user = (isIdentified ? client.username : (report.user ?? client.username)) || undefined
  const listed = user === undefined ? undefined : users.get(user)
  const tenant = client.topicPrefix?.tenant ?? listed?.tenant
  const keyOf = (id: string): string => deviceKey({ id, user, tenant })
  const connectionOf = (id: string): RowConnection | undefined =>
    changes.get(keyOf(id))?.connection ?? table.get(keyOf(id))?.connection
  const ofUser = user === undefined ? undefined : connectionOf(user)
  const { isListed, identifyBy } = settingsFor(settings, listed?.groups ?? ofUser?.groups ?? [])
  if (!isListed) return

  const note = (id: string, isOwn: boolean): void => {
    const change = changes.open(keyOf(id))
    if (change === undefined) return
    if (listed) change.account ||= users.accountOf(user!)
    change.refusal = rowRefusalOf(client, report, Math.floor(clock.wall()), isOwn)
  }
  const hasOwnRow = clientId !== '' && !isAssignedId(clientId) && (user === undefined || identifyBy === 'client')
  if (hasOwnRow && ((isIdentified && !(user && isLibraryId(clientId))) || connectionOf(clientId))) note(clientId, true)
  // The report names a user only if it exists, perhaps in a database.
  else if (user !== undefined && (isIdentified || listed || ofUser || report.user === clientId))
    note(user, isIdentified || (ofUser?.client || user) === boundedName(clientId))
}
