import { type Command, Option } from 'commander'
import { api } from '../../admin/api/index.ts'
import { storedScopes } from '../../admin/api/scopes.ts'
import { tokenLimitText } from '../../admin/api/token-text.ts'
import type { TokenItem } from '../../admin/api/tokens.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { warnOfUnknownTenant } from '../support/admin/unknown-tenant.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup, duration, onlyOnce, repeated, repeatedly, topicFilter } from '../support/flags.ts'
import { type Io, note, usageError } from '../support/io.ts'
import { type Column, jsonLines } from '../support/output.ts'
import { condition } from './devices/filter.ts'

interface AddFlags extends AdminFlags {
  readonly scope: TokenItem['scope']
  readonly where?: readonly string[]
  readonly group?: readonly string[]
  readonly filter?: readonly string[]
  readonly expires?: number
}

const columns: readonly Column<TokenItem>[] = [
  'name',
  'scope',
  { head: 'LIMIT', plain: (token) => tokenLimitText(token) || '-' },
  { head: 'EXPIRES', plain: ({ expired, expiresAt = 'never' }) => (expired ? 'expired' : expiresAt) },
  { head: 'LAST USED', plain: ({ lastUsedAt = 'never' }) => lastUsedAt },
]

const addHelp = `
The token is printed once, on stdout. The broker stores only its hash.

Each of the scopes metrics, read, inspect, command, operate and admin includes those before it.
The scope enrol only creates users, and requires --group. The scope publish only publishes, and requires --filter.`

/** `godwit tokens`: manages the API tokens that the broker stores. */
export function tokensCommand(io: Io): Command {
  return commandGroup('tokens', 'create, list and revoke tokens for the REST API')
    .addCommand(
      adminCommand('add', 'create an API token for all nodes, and print it')
        .argument('<name>', 'identifies the token in lists and in the audit log')
        .addOption(new Option('--scope <scope>', 'what the token may do').choices(storedScopes).makeOptionMandatory())
        .option('--where <name=value>', 'only devices with this attribute; can be repeated', repeatedly(condition))
        .option(
          '--group <name>',
          'only devices in this group; for enrol, a group of the new users, which can be repeated',
          repeated,
        )
        .option(
          '--tenant <name>',
          'only devices of this tenant; for enrol and publish, the tenant of the users or messages',
          onlyOnce,
        )
        .option('--filter <filter>', 'for publish, a topic filter; can be repeated', repeatedly(topicFilter))
        .option('--expires <time>', 'lifetime, such as 12h or 90d (default: until it is removed)', duration())
        .option('--json', 'print the token and its details as JSON')
        .addHelpText('after', addHelp)
        .action((name: string, flags: AddFlags) => add(name, flags, io)),
    )
    .addCommand(
      listFlags(adminCommand('ls', 'list the stored API tokens, with their last use')).action((flags: ListFlags) =>
        showList(api.tokens.list, {}, columns, flags, io),
      ),
    )
    .addCommand(
      adminCommand('rm', 'revoke an API token on all nodes, and end its logins and event streams')
        .argument('<name>', 'name of the token')
        .option('--yes', 'do not ask for confirmation')
        .action((name: string, flags: AdminFlags) => remove(name, flags, io)),
    )
}

async function add(name: string, flags: AddFlags, io: Io): Promise<void> {
  const { scope, where, group: groups, tenant, filter: filters, expires: seconds } = flags
  if (scope === 'enrol' && !groups) throw usageError('the scope enrol requires --group')
  if (scope === 'publish' && !filters) throw usageError('the scope publish requires --filter')
  if (scope !== 'enrol' && groups && groups.length > 1)
    throw usageError('--group can be repeated only with the scope enrol')
  const ofGroups = scope === 'enrol' ? { groups } : { group: groups?.[0] }
  const client = await AdminClient.of(flags, io.env)
  const request = { name, scope, where: where?.join(','), ...ofGroups, tenant, filters, seconds }
  const added = await client.call(api.tokens.add, request)
  io.stdout.write(flags.json ? jsonLines([added]) : `${added.token}\n`)
  const expiry = added.expiresAt === undefined ? 'does not expire' : `expires at ${added.expiresAt}`
  note(io, `added the token ${name}, which ${expiry}; save it now, because it cannot be shown again`)
  await warnOfUnknownTenant(client, tenant, io)
}

async function remove(name: string, flags: AdminFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  await confirm(io, `Revoke the token ${name}? Applications that use it lose access.`, flags.yes)
  await client.call(api.tokens.delete, { name })
  note(io, `revoked the token ${name}`)
}
