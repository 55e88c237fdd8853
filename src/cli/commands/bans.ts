import type { Command } from 'commander'
import { type BanTarget, banTargetText } from '../../clients/access/bans/bans.ts'
import type { BanItem, LoopItem } from '../../admin/api/bans.ts'
import { api } from '../../admin/api/index.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { listFlags, type ListFlags, showList } from '../support/admin/list.ts'
import { warnOfUnknownTenant } from '../support/admin/unknown-tenant.ts'
import { canAsk, confirm } from '../support/confirm.ts'
import { commandGroup, duration } from '../support/flags.ts'
import { type Io, note, usageError } from '../support/io.ts'
import { type Column, numbers } from '../support/output.ts'
import { plural } from '../support/text.ts'

const banColumns: readonly Column<BanItem>[] = [
  ...(['client', 'user', 'address', 'tenant'] as const),
  { head: 'EXPIRES', plain: ({ expiresAt = 'never' }) => expiresAt },
  'reason',
  'fingerprint',
]

const loopColumns: readonly Column<LoopItem>[] = [
  ...(['client', 'user', 'tenant', 'remote', 'node'] as const),
  numbers('CONNECTIONS', ({ connections }) => connections),
  { head: 'LAST', plain: ({ lastAt }) => lastAt },
  'banned',
  'reason',
]

const addHelp = `
A ban applies to clients that match all of its options, on every node.`

type TargetFlags = AdminFlags & BanTarget

interface AddFlags extends TargetFlags {
  readonly for?: number
  readonly reason?: string
  readonly literal?: true
  readonly force?: true
}

/** `godwit bans`: keeps clients out, and shows those that reconnect in a loop. */
export function bansCommand(io: Io): Command {
  return commandGroup(
    'bans',
    'ban clients, users, addresses and certificates, and list clients that reconnect in a loop',
  )
    .addCommand(
      listFlags(adminCommand('ls', 'list bans, the newest first'))
        .option('--search <text>', 'only bans with this text in a name, the address, the fingerprint or the reason')
        .action((flags: ListFlags & { readonly search?: string }) =>
          showList(api.bans.list, { search: flags.search }, banColumns, flags, io),
        ),
    )
    .addCommand(
      targetFlags(adminCommand('add', 'disconnect clients and reject their future connections'))
        .option('--for <time>', 'duration, such as 10m or 7d (default: until it is removed)', duration())
        .option('--reason <text>', 'note for operators; not sent to clients')
        .option('--literal', 'accept * as a literal character in the client ID or user name; it is not a wildcard')
        .option('--force', 'also if it shortens an existing ban, or locks out your own login')
        .addHelpText('after', addHelp)
        .action(async (flags: AddFlags) => {
          const target = targetOf(flags)
          const client = await AdminClient.of(flags, io.env)
          const ban = await client.call(api.bans.add, {
            ...target,
            seconds: flags.for,
            reason: flags.reason,
            literal: flags.literal,
            force: flags.force,
          })
          await warnOfUnknownTenant(client, target.tenant, io)
          note(io, `banned ${banTargetText(ban)} until ${ban.expiresAt ?? 'the ban is removed'}`)
          if (ban.delayedMessages)
            note(io, `withdrew ${plural(ban.delayedMessages, 'delayed message')}: see godwit dlq ls --reason withdrawn`)
          if (ban.note) note(io, ban.note)
        }),
    )
    .addCommand(
      targetFlags(adminCommand('rm', 'remove the bans that match all specified fields'))
        .option('--yes', 'do not ask before several bans are removed')
        .action((flags: TargetFlags) => removeBans(flags, io)),
    )
    .addCommand(
      listFlags(adminCommand('loops', 'list clients that have reconnected in a loop in the last ten minutes')).action(
        (flags: ListFlags) => showList(api.bans.loops, {}, loopColumns, flags, io),
      ),
    )
}

async function removeBans(flags: TargetFlags, io: Io): Promise<void> {
  const target = targetOf(flags)
  const client = await AdminClient.of(flags, io.env)
  if (canAsk(io) && !flags.yes) {
    const found = await client.call(api.bans.delete, { ...target, dryRun: true })
    if (found.removed > 1) await confirm(io, `Remove ${plural(found.removed, 'ban')}?`)
  }
  const { removed } = await client.call(api.bans.delete, target)
  note(io, `removed ${plural(removed, 'ban')}`)
}

function targetFlags(command: Command): Command {
  return command
    .option('--client <id>', 'client id')
    .option('--user <name>', 'user name')
    .option('--address <range>', 'IP address, or a range such as 192.0.2.0/24 or 2001:db8::/32')
    .option('--fingerprint <sha256>', 'SHA-256 fingerprint of a certificate, with or without colons')
    .option('--tenant <name>', 'only for clients of this tenant')
}

function targetOf({ client, user, address, tenant, fingerprint }: TargetFlags): BanTarget {
  if (!client && !user && !address && !fingerprint)
    throw usageError('give --client, --user, --address or --fingerprint')
  return { client, user, address, tenant, fingerprint }
}
