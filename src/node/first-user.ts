import type { StoredAccess, StoredUser } from '../clients/access/stored-access.ts'
import type { Collections } from '../coordination/collections/collections.ts'
import type { Config } from './config/config.ts'
import { firstUserGroup, firstUserVariables } from './config/first-user.ts'
import { ConfigError } from './config/problem.ts'
import type { Log } from '../base/host.ts'
import { isInFile } from './stored-users.ts'

/**
 * Adds the user of the variables, unless the broker has or had a user with that name. So a start undoes no change or removal.
 * Call it when the node has the users of the other nodes.
 * @throws ConfigError
 */
export async function addFirstUser(
  { firstUser, auth }: Config,
  stored: StoredAccess,
  collections: Collections,
  log: Log,
): Promise<void> {
  if (!firstUser) return
  const { name, password } = firstUser
  const users = collections.of<StoredUser>('stored-users')
  if (users.has(name) || users.wasDeleted(name) || isInFile(auth, name) || collections.of('removed-users').has(name))
    return log.info(
      { user: name },
      'the first user already exists or was removed, so its environment variables are ignored',
    )
  const refusal = (message: string): ConfigError => new ConfigError([{ source: firstUserVariables.name, message }])
  const unused = stored.unused('users')
  if (unused !== undefined) throw refusal(unused)
  if (password === undefined)
    throw refusal(`a new user needs ${firstUserVariables.passwordFile} or ${firstUserVariables.password}`)
  users.setInitial(name, { ...(await stored.secretsOf(password)), groups: [firstUserGroup] })
  collections.whenConfirmed(() => log.info({ user: name }, 'the first user was added'))
}
