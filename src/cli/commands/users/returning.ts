import { batchLength, maxListedClients, returningLine } from '../../../admin/api/access-changes.ts'
import { api, type ApiCall } from '../../../admin/api/index.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { hasValue } from '../../../coordination/collections/collection-row.ts'
import { nodeOf } from '../../support/admin/apply.ts'
import { type Io, note } from '../../support/io.ts'
import { escapeControls } from '../../support/text.ts'
import type { FileFlags } from '../users.ts'
import { owningConfig } from './file.ts'
import { unlessEmbedded } from './missing.ts'
import { askOwner } from './place.ts'

/**
 * Names the new users of the users file that the broker has had before, because an old list would readmit a stolen device unnoticed.
 * @returns whether there are any, so that the import needs a confirmation
 */
export async function noteReturning(names: readonly string[], flags: FileFlags, io: Io): Promise<boolean> {
  if (names.length === 0) return false
  const found =
    (await askOwner(flags, io, (call) => ofBroker(names, call))) ?? (await ofStoppedBroker(names, flags, io))
  if (found.length > 0) note(io, escapeControls(returningLine(found.length, found.slice(0, maxListedClients))))
  return found.length > 0
}

/** A user that was removed by hand, or while the broker was stopped, is only missing for the first week. */
async function ofBroker(names: readonly string[], call: ApiCall): Promise<string[]> {
  const found = new Set<string>()
  for (let at = 0; at < names.length; at += batchLength) {
    const batch = names.slice(at, at + batchLength)
    const replacedBy = batch.map((name) => ({ name, hashes: [] }))
    const removed = await call(api.access.removedUsers, { names: batch }).catch(unlessEmbedded)
    const missing = await call(api.config.deleteMissingUsers, { replacedBy, dryRun: true }).catch(unlessEmbedded)
    for (const name of [...(removed?.names ?? []), ...(missing?.names ?? [])]) found.add(name)
  }
  return [...found]
}

async function ofStoppedBroker(names: readonly string[], flags: FileFlags, io: Io): Promise<string[]> {
  const data = attempt(() => owningConfig(flags, io) && nodeOf(flags, io.env).data)
  if (data === undefined || !io.containsStore(data)) return []
  const { withStore } = await import('../store/open.ts')
  const read = withStore(data, ({ store: { tables } }) =>
    names.filter((name) => {
      const [removed, known, stored] = (['removed-users', 'file-users', 'stored-users'] as const).map(
        (table) => tables.get(table)?.get(name) as string | undefined,
      )
      return (removed ?? known) !== undefined || (stored !== undefined && !hasValue(stored))
    }),
  )
  // The broker runs without a REST API, or its data is not ours to read. `checkNewUsers` has warned of that.
  return read.catch(() => [])
}
