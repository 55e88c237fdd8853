import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { OfNodes } from '../../api/route.ts'
import type { SelectedSessions, SessionFilter, SessionName } from '../../api/sessions.ts'
import { disconnectReasons, reasonName } from '../../mqtt/reason.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { confirm } from '../confirm.ts'
import { flagParser, usageError } from '../flags.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { printJson } from '../output.ts'
import { plural, sum } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { type FilterFlags, filterFlags, filterOf } from './filters.ts'

const kickHelp = `
The session is kept if it is persistent, and its client may connect again.

Examples:
  godwit sessions kick sensor-1
  godwit sessions kick --user ann --yes
  godwit sessions kick --address 10.1.0.0/16 --reason 'maintenance until 12:00' --yes`

const removeHelp = `
Clients that are connected are disconnected. Subscriptions and queued messages are deleted; messages of shared
subscriptions go to other members.

Examples:
  godwit sessions rm sensor-1
  godwit sessions rm --offline-for 30d --dry-run
  godwit sessions rm --offline-for 30d --yes`

interface KickFlags extends AdminFlags, FilterFlags {
  readonly reasonCode?: number
  readonly reason?: string
}

/** A change of one session or of many. */
interface SessionAction {
  readonly action: 'disconnect' | 'delete'
  /** For questions and notes: `Delete` and `deleted`. */
  readonly verb: string
  readonly done: string
  readonly options: object
}

/** `godwit sessions kick`. */
export function kickCommand(io: Io): Command {
  return changeFlags(adminCommand('kick', 'disconnect a client, or all clients that match the filters'))
    .option(
      '--reason-code <code>',
      'reason code for MQTT 5 clients: a number or a name such as serverBusy (default: administrativeAction)',
      flagParser(parseReason),
    )
    .option('--reason <text>', 'reason string for MQTT 5 clients')
    .addHelpText('after', kickHelp)
    .action((id: string | undefined, flags: KickFlags) => {
      const { reasonCode, reason } = flags
      const change = { action: 'disconnect', verb: 'Disconnect', done: 'disconnected' } as const
      return changeSessions({ ...change, options: { reasonCode, reason } }, id, flags, io)
    })
}

/** `godwit sessions rm`. */
export function removeCommand(io: Io): Command {
  return changeFlags(adminCommand('rm', 'delete a session, or all sessions that match the filters'))
    .option('--no-will', 'do not publish the wills of the clients')
    .addHelpText('after', removeHelp)
    .action((id: string | undefined, flags: AdminFlags & FilterFlags & { readonly will: boolean }) => {
      const change = { action: 'delete', verb: 'Delete', done: 'deleted' } as const
      return changeSessions({ ...change, options: { will: flags.will } }, id, flags, io)
    })
}

function changeFlags(command: Command): Command {
  return filterFlags(command.argument('[client]', 'exact client id, in place of filters'))
    .option('--dry-run', 'only count the sessions')
    .option('--yes', 'do not ask for confirmation')
    .option('--json', 'print JSON')
}

function changeSessions(
  change: SessionAction,
  id: string | undefined,
  flags: AdminFlags & FilterFlags,
  io: Io,
): Promise<void> {
  const { tenant, user, ...filter } = filterOf(flags)
  const filters = Object.values(filter).filter((value) => value !== undefined).length
  if (id !== undefined && filters > 0) throw usageError('give a client id or filters, not both')
  if (id !== undefined) return changeOne(change, { id, tenant, user }, flags, io)
  if (filters === 0 && tenant === undefined && user === undefined)
    throw usageError("give a client id, or select sessions with filters; --client '*' selects all")
  return changeMany(change, { ...filter, tenant, user }, flags, io)
}

async function changeOne(
  { action, verb, done, options }: SessionAction,
  name: SessionName,
  flags: AdminFlags & FilterFlags,
  io: Io,
): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const asks = action === 'delete' && !flags.yes
  if (flags.dryRun || asks) {
    const found = await client.call(api.sessions.show, name)
    const messages = plural(found.queued + found.inflight, 'message')
    const text = `the session of ${escapeControls(found.client)} (${found.state}, ${messages})`
    if (flags.dryRun) return note(io, `${text} would be ${done}`)
    await confirm(io, `${verb} ${text}?`)
  }
  const changed = await client.call(api.sessions[action], { ...name, ...options })
  if (flags.json) return printJson(io, changed)
  note(io, `${escapeControls(changed.client)} was ${done}`)
}

async function changeMany(
  { action, verb, done, options }: SessionAction,
  filter: SessionFilter,
  flags: AdminFlags & FilterFlags,
  io: Io,
): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const ask = async (dryRun: boolean): Promise<OfNodes<SelectedSessions>> =>
    client.call(api.sessions[`${action}All`], { ...filter, ...options, dryRun }, Infinity)
  if (!flags.yes && !flags.dryRun) {
    const selected = await ask(true)
    const text = selectedText(selected)
    if (text === none) {
      note(io, text)
      return requireAllNodes(selected)
    }
    await confirm(io, `${verb} ${text}?`)
  }
  const answer = await ask(flags.dryRun ?? false)
  const text = selectedText(answer)
  if (flags.json) printJson(io, answer)
  else note(io, text === none ? text : `${text} ${flags.dryRun ? 'would be' : 'were'} ${done}`)
  requireAllNodes(answer)
}

/** Fails if a node has not answered, so that a script does not rely on a partial result. @throws CliError */
function requireAllNodes({ unreachable = [] }: OfNodes<SelectedSessions>): void {
  const faults = unreachable.map((node) => `node ${escapeControls(node)} did not answer: its sessions are unchanged`)
  if (faults.length > 0) throw new CliError(Exit.failure, faults.join('; '))
}

const none = 'no session matches'

function selectedText({ nodes }: OfNodes<SelectedSessions>): string {
  const sessions = sum(nodes, (node) => node.sessions)
  if (sessions === 0) return none
  const online = sum(nodes, (node) => node.online)
  const messages = sum(nodes, (node) => node.messages)
  return `${plural(sessions, 'session')} (${online} connected, ${plural(messages, 'message')})`
}

/** @throws Error */
function parseReason(text: string): number {
  const code = disconnectReasons.find((known) => Number(text) === known || reasonName(known) === text)
  if (code !== undefined) return code
  throw new Error('It is a reason code of DISCONNECT, such as 152, 0x98 or administrativeAction')
}
