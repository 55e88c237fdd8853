import { attempt } from '../../../base/util/attempt.ts'
import { nodeOf } from '../../support/admin/apply.ts'
import { AdminClient } from '../../support/admin/client.ts'
import { CliError, Exit, type Io, warn } from '../../support/io.ts'
import { firstNames, plural } from '../../support/text.ts'
import type { FileFlags } from '../users.ts'
import { fileOf, owningConfig } from './file.ts'
import { brokerOf } from './broker.ts'
import { storedAmong } from './place.ts'
import { checkNoneMissing } from './missing.ts'
import type { NewUser } from '../../../admin/access/missing-users.ts'

/** Call it before the users file gets new users. @throws CliError */
export async function checkNewUsers(users: readonly NewUser[], flags: FileFlags, io: Io): Promise<void> {
  const names = users.map(([name]) => name)
  await checkNotStored(names, flags, io)
  await checkNoneMissing(users, flags, io)
}

/** A new user would hide a stored user with its name, and so lock out the clients of that user. */
async function checkNotStored(names: readonly string[], flags: FileFlags, io: Io): Promise<void> {
  // A faulty configuration is reported when the change is applied.
  const node = attempt(() => nodeOf(flags, io.env))
  if (names.length === 0 || !node) return
  const hidden = await AdminClient.of(node, io.env)
    .then((client) => storedAmong(names, client.call))
    .catch(() => undefined)
  if (!hidden) {
    // A broker that has never started has no stored users.
    if (node.admin !== undefined || io.containsStore(node.data))
      warn(
        io,
        'cannot check the built-in database because no broker responded; a user in the file overrides a stored user with the same name',
      )
    return
  }
  if (hidden.size === 0) return
  const file = fileOf(flags, io)
  const effect = `would override ${plural(hidden.size, 'stored user')} (${firstNames([...hidden.keys()])})`
  const usesFile = owningConfig(flags, io) ?? (await brokerOf(file, flags, io).catch(() => undefined))
  if (!usesFile) return warn(io, `if the broker uses ${file}, this ${effect}`)
  throw new CliError(
    Exit.refused,
    `${file} ${effect}: change such a user with godwit users passwd, or import into the built-in database with --stored`,
  )
}
