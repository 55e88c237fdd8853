import { join } from 'node:path'
import { readHandedOver, removeHandedOver } from '../../../base/platform/files/handed-over.ts'
import { FolderLock, LockedError } from '../../../base/platform/files/folder-lock.ts'
import { loadReplica } from '../../../node/config/config.ts'
import { confirm } from '../../support/confirm.ts'
import type { CommonFlags } from '../../support/flags.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { readTextFile } from '../../support/read-file.ts'

/** `godwit replica forget`. It does not use the database, which may be lost. */
export async function forget(flags: CommonFlags, io: Io): Promise<void> {
  const { data } = loadReplica({ flags, env: io.env, readFile: readTextFile })
  if (readHandedOver(data) === undefined)
    throw new CliError(Exit.notFound, `${data} is not the data directory of a stopped node that needs its replica`)
  // A running node has the file too, and needs it after a crash.
  await FolderLock.assertFree(join(data, 'lock')).catch((error: unknown) => {
    throw error instanceof LockedError
      ? new CliError(Exit.data, `the node in ${data} is running: stop it first`)
      : error
  })
  await confirm(io, `Give up the messages that were accepted for the node in ${data} since it stopped?`, flags.yes)
  removeHandedOver(data)
  note(io, `the node in ${data} can now start without its previous replica`)
}
