import { api, type ApiCall } from '../../../admin/api/index.ts'
import { countDelayed, delayedLine, queuedLine } from '../../../admin/api/access-changes.ts'
import type { RemovedUsers } from '../../../admin/api/configuration.ts'
import { messagesOfMissing, type NewUser } from '../../../admin/access/missing-users.ts'
import { sum } from '../../../admin/api/units.ts'
import { type AdminClient, AdminRefusal } from '../../support/admin/client.ts'
import { confirm, confirmOnTerminal } from '../../support/confirm.ts'
import { CliError, Exit, type Io, note, warn } from '../../support/io.ts'
import { escapeControls, firstNames, plural } from '../../support/text.ts'
import type { FileFlags } from '../users.ts'
import { brokerOf, limitMs } from './broker.ts'
import { askOwner } from './place.ts'
import { proofsOfBroker, warnOfProofs } from './proofs.ts'

// `godwit users rm` for users who have disappeared from a file. A broker keeps their sessions for a week.

/** `godwit users rm --missing`. @param file the users file that the flags select */
export async function removeAllMissing(file: string | undefined, flags: FileFlags, io: Io): Promise<void> {
  const client = await brokerOf(file, flags, io)
  const found = await deleteMissing(client, undefined, true)
  if (found.users === 0) return note(io, "no user is missing from the broker's files")
  await confirmAndDelete(client, undefined, found, flags, io)
}

/** @returns false if no broker misses this user */
export async function removeIfMissing(
  name: string,
  file: string | undefined,
  flags: FileFlags,
  io: Io,
): Promise<boolean> {
  const client = await brokerOf(file, flags, io).catch(() => undefined)
  const found = client && (await deleteMissing(client, name, true).catch(unlessEmbedded))
  if (!client || !found?.users) return false
  await confirmAndDelete(client, name, found, flags, io)
  return true
}

/** Deletes the user that this command has just removed from the file. @param client undefined: no broker has the change */
export async function deleteRemoved(name: string, client: AdminClient | undefined, io: Io): Promise<void> {
  if (!client) return note(io, "the broker then keeps the user's sessions for a week, unless you repeat this command")
  const { messages } = await deleteMissing(client, name, false)
  if (messages) note(io, `deleted ${plural(messages, 'queued message')} of its sessions on this node`)
}

/** Call it before a user is removed from a file. Without a broker that uses the file, nothing is known. */
export async function noteDelayedOf(name: string, file: string, flags: FileFlags, io: Io): Promise<void> {
  const client = await brokerOf(file, flags, io).catch(() => undefined)
  if (!client) return
  const { nodes } = await client.call(api.sessions.deleteAll, { user: name, dryRun: true }, limitMs)
  const queued = sum(nodes, ({ messages }) => messages)
  if (queued > 0) note(io, queuedLine(queued))
  await noteDelayed(client, { users: 1, names: [name] }, io)
}

async function noteDelayed(
  client: AdminClient,
  { users, names }: Pick<RemovedUsers, 'users' | 'names'>,
  io: Io,
): Promise<void> {
  const call = client.within(limitMs)
  const silent = new Set<string>()
  let [count, lost] = [0, 0]
  for (const name of names) {
    const { messages, lostLetters = 0, unreachable = [] } = await countDelayed(call, name)
    count += messages
    lost += lostLetters
    for (const node of unreachable) silent.add(node)
  }
  if (count > 0) note(io, delayedLine(count, lost))
  if (users > names.length) note(io, `the delayed messages of only ${names.length} of the users were counted`)
  for (const node of silent) note(io, `the delayed messages on node ${node} are not counted`)
}

/** Call it before users are imported into the store. */
export async function warnOfMissing(
  names: ReadonlySet<string>,
  call: ApiCall,
  flags: FileFlags,
  io: Io,
): Promise<void> {
  const found = await call(api.config.deleteMissingUsers, { dryRun: true }).catch(unlessEmbedded)
  if (!found) return
  const listsAll = found.names.length === found.users
  if (listsAll && !found.names.some((name) => names.has(name))) return
  warn(
    io,
    `the broker has ${summaryText(found)}. A stored user with the same name counts as a new user, and its first authentication deletes these sessions. To keep them, import the original entries from the users file instead`,
  )
  if (!flags.dryRun) await confirmOnTerminal(io, 'Import them as new users?', flags.yes)
}

/** Call it before the users file gets new users. @throws CliError if one would delete the queued messages of a missing user */
export async function checkNoneMissing(users: readonly NewUser[], flags: FileFlags, io: Io): Promise<void> {
  const fault = users.length > 0 ? await askOwner(flags, io, (call) => messagesOfMissing(call, users)) : undefined
  if (fault !== undefined) throw new CliError(Exit.refused, escapeControls(fault))
}

async function confirmAndDelete(
  client: AdminClient,
  name: string | undefined,
  found: RemovedUsers,
  flags: FileFlags,
  io: Io,
): Promise<void> {
  await noteDelayed(client, found, io)
  const proofs = await proofsOfBroker(client.call)
  const revokes = name !== undefined && (await client.call(api.access.users, { limit: 1 })).methods.includes('users')
  warnOfProofs(proofs, revokes ? 'removed' : 'missing', found.users === 1 ? found.names : found.users, io)
  if (flags.dryRun) return note(io, `would delete ${summaryText(found)}`)
  await confirm(io, `Delete ${summaryText(found)}?`, flags.yes)
  note(io, `deleted ${summaryText(await deleteMissing(client, name, false))}`)
}

function deleteMissing(client: AdminClient, name: string | undefined, dryRun: boolean): Promise<RemovedUsers> {
  return client.call(api.config.deleteMissingUsers, { name, dryRun }, limitMs)
}

/** An embedded broker has no configuration routes, and so no missing users. @throws any other error */
export function unlessEmbedded(error: unknown): undefined {
  if (!(error instanceof AdminRefusal && error.error === 'not-found')) throw error
}

function summaryText({ users, names, sessions, messages }: RemovedUsers): string {
  return `${plural(users, 'missing user')} (${firstNames(names, users)}), with ${plural(sessions, 'session')}${messages ? ` and ${plural(messages, 'queued message')}` : ''} on this node`
}
