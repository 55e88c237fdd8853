import { type Command, Option } from 'commander'
import { pastedArgument } from '../../base/message/pasted-argument.ts'
import { api } from '../../admin/api/index.ts'
import { queueUseText } from '../../admin/api/queue-text.ts'
import type { OfNodes } from '../../admin/api/route.ts'
import {
  sessionOrders,
  type SelectedSessions,
  type SessionDetails,
  type SessionFilter,
  type SessionName,
  type SessionOrder,
  type SessionSummary,
  type SubscriptionOptions,
} from '../../admin/api/sessions.ts'
import { disconnectReasons, reasonName } from '../../base/message/reason.ts'
import { AdminClient, adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { confirm } from '../support/confirm.ts'
import { commandGroup, decimal, duration, flagParser, integer } from '../support/flags.ts'
import { CliError, Exit, interruptible, note, usageError, type Io } from '../support/io.ts'
import { type Column, numbers, printFields, printJson, printRecord, shortened } from '../support/output.ts'
import { Progress } from '../support/progress.ts'
import { bytesText, countText, durationText, escapeControls, plural, sum } from '../support/text.ts'
import { queueCommand } from './queue.ts'

/** `godwit sessions`: shows and changes the sessions of clients. */
export function sessionsCommand(io: Io): Command {
  return commandGroup('sessions', 'list, disconnect and delete client sessions, across all cluster nodes')
    .alias('clients')
    .addCommand(listCommand(io))
    .addCommand(showCommand(io))
    .addCommand(kickCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(drainCommand(io))
    .addCommand(queueCommand(io))
}

/** Flags that select sessions. */
interface FilterFlags extends AdminFlags {
  readonly client?: string
  readonly user?: string
  readonly address?: string
  readonly state?: 'online' | 'offline'
  readonly offlineFor?: number
  readonly subscriptionsAbove?: number
  readonly queuedAbove?: number
}

function filterFlags(command: Command): Command {
  return command
    .option('--client <pattern>', "client ID; * matches any characters: 'sensor-*'")
    .option('--user <pattern>', 'user name; * matches any characters')
    .option('--address <network>', 'IP address or network of connected clients, such as 10.0.0.0/8')
    .option('--tenant <name>', 'only clients of this tenant')
    .addOption(new Option('--state <state>', 'only connected or only offline clients').choices(['online', 'offline']))
    .option('--offline-for <time>', 'offline for at least this time, such as 12h or 30d', duration())
    .option('--subscriptions-above <count>', 'with more subscriptions than this', integer(0, 1e9))
    .option('--queued-above <count>', 'with more queued messages than this', integer(0, 1e9))
}

/** The filter as the admin API takes it. */
function filterOf(flags: FilterFlags): Omit<SessionFilter, 'id'> {
  const { client, user, address, tenant, state, offlineFor, subscriptionsAbove, queuedAbove } = flags
  return { client, user, address, tenant, state, offlineSeconds: offlineFor, subscriptionsAbove, queuedAbove }
}

interface SessionListFlags extends ListFlags, FilterFlags {
  readonly sort: SessionOrder
  readonly descending?: true
}

/** `godwit sessions ls`. */
export function listCommand(io: Io): Command {
  const command = adminCommand('ls', 'list the sessions of connected and offline clients')
  return listFlags(filterFlags(command))
    .addOption(
      new Option('--sort <field>', 'sort order; bytes sorts by TOTAL').choices(sessionOrders).default('client'),
    )
    .option('--descending', 'highest values first')
    .action((flags: SessionListFlags) => {
      const { sort, descending } = flags
      return showList(api.sessions.list, { ...filterOf(flags), sort, descending }, columns, flags, io)
    })
}

const columns: readonly Column<SessionSummary>[] = [
  shortened('CLIENT', ({ client }) => client),
  'state',
  {
    head: 'SINCE',
    plain: ({ since }) => since,
    shown: ({ since }) => durationText(Math.max(0, (Date.now() - Date.parse(since)) / 1000)),
  },
  shortened('USER', ({ user }) => user),
  { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
  { head: 'ADDRESS', plain: ({ address }) => address ?? '-' },
  'node',
  numbers('SUBSCRIPTIONS', ({ subscriptions }) => subscriptions),
  numbers('QUEUED', ({ queued }) => queued),
  numbers('IN FLIGHT', ({ inflight }) => inflight),
  numbers('BYTES', ({ bytes }) => bytes, bytesText),
  numbers('TOTAL', ({ totalBytes }) => totalBytes, bytesText),
]

/** `godwit sessions show CLIENT`. */
function showCommand(io: Io): Command {
  return adminCommand('show', 'show one session with its connection, subscriptions, limits and last disconnects')
    .argument('<client>', 'client ID')
    .option('--tenant <name>', "the client's tenant")
    .option('--user <name>', 'user name; needed only if client IDs are scoped per user')
    .option('--json', 'print JSON')
    .action(async (id: string, flags: AdminFlags & { readonly user?: string }) => {
      const { tenant, user, json } = flags
      // In the body a client id can have any length.
      const session = await callAdmin(flags, io, api.sessions.show, { id, tenant, user })
      if (json) return printJson(io, session)
      printSession(session, io)
    })
}

function printSession(session: SessionDetails, io: Io): void {
  const { connection, will, limits, expirySeconds, unsentBytes, sessionBytes, omitted } = session
  const { messagesPerSecond, bytesPerSecond } = limits
  const rates = [
    ...(messagesPerSecond === undefined ? [] : [`${countText(messagesPerSecond)} messages/s`]),
    ...(bytesPerSecond === undefined ? [] : [`${bytesText(bytesPerSecond)}/s`]),
  ]
  printFields(io, [
    ['client', session.client],
    ['state', `${session.state} since ${session.since}`],
    ['node', session.node],
    ['user', session.user],
    ['tenant', session.tenant],
    ['address', session.address],
    ['fingerprint', session.fingerprint],
    ['protocol', connection && `MQTT ${connection.protocol} over ${connection.transport}`],
    ['keep alive', connection && (connection.keepAliveSeconds > 0 ? `${connection.keepAliveSeconds} s` : 'off')],
    ['clean start', connection && (connection.cleanStart ? 'yes' : 'no')],
    ['expiry', expirySeconds === null ? 'never' : `${countText(expirySeconds)} s after a disconnect`],
    ['will', will && `${will.topic} (${[`QoS ${will.qos}`, ...(will.retain ? ['retained'] : [])].join(', ')})`],
    ['queued', queueUseText(session.queued, limits, 'queueMessages', countText)],
    ['in flight', `${countText(session.inflight)} of ${countText(limits.inflight)}`],
    ['bytes', queueUseText(session.bytes, limits, 'queueBytes', bytesText)],
    ['unsent', unsentBytes ? bytesText(unsentBytes) : undefined],
    ['memory', sessionBytes ? bytesText(sessionBytes) : undefined],
    ['rate limit', rates.join(', ') || undefined],
    ['subscriptions', `${countText(session.subscriptions)} of ${countText(limits.subscriptions)}`],
    ...session.filters.map((one) => ['subscription', `${one.filter} (${optionsText(one)})`] as const),
    [
      'not shown',
      omitted &&
        `${countText(omitted.filters)} subscriptions; "godwit subs ls --client ${pastedArgument(session.client) ?? 'ID'}" lists all`,
    ],
    ...session.disconnects.map(({ at, address, reason }) => ['disconnect', `${at} ${address}: ${reason}`] as const),
  ])
}

export function optionsText(options: Omit<SubscriptionOptions, 'filter'>): string {
  const { qos, noLocal, retainAsPublished, subscriptionId, conditions = [] } = options
  return [
    `QoS ${qos}`,
    ...(noLocal ? ['no local'] : []),
    ...(retainAsPublished ? ['retain as published'] : []),
    ...(subscriptionId === undefined ? [] : [`id ${subscriptionId}`]),
    ...conditions.map(({ name, value }) => `match:${name}=${value}`),
  ].join(', ')
}

const kickHelp = `
A persistent session is kept, and the client may reconnect.`

const removeHelp = `
Connected clients are disconnected. Subscriptions and queued messages are deleted; messages from shared subscriptions
are redistributed to other group members.`

interface KickFlags extends FilterFlags {
  readonly reasonCode?: number
  readonly reason?: string
}

/** A change of one session or of many. */
interface SessionAction {
  readonly action: keyof typeof words
  readonly options: object
}

const words = { disconnect: ['Disconnect', 'disconnected'], delete: ['Delete', 'deleted'] } as const

/** `godwit sessions kick`. */
function kickCommand(io: Io): Command {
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
      return changeSessions({ action: 'disconnect', options: { reasonCode, reason } }, id, flags, io)
    })
}

/** `godwit sessions rm`. */
function removeCommand(io: Io): Command {
  return changeFlags(adminCommand('rm', 'delete a session, or all sessions that match the filters'))
    .option('--no-will', "do not publish the clients' last will messages")
    .addHelpText('after', removeHelp)
    .action((id: string | undefined, flags: FilterFlags & { readonly will: boolean }) => {
      return changeSessions({ action: 'delete', options: { will: flags.will } }, id, flags, io)
    })
}

function changeFlags(command: Command): Command {
  return filterFlags(command.argument('[client]', 'exact client ID, instead of filters'))
    .option('--dry-run', 'only count the sessions')
    .option('--yes', 'do not ask for confirmation')
    .option('--json', 'print JSON')
}

function changeSessions(change: SessionAction, id: string | undefined, flags: FilterFlags, io: Io): Promise<void> {
  const { tenant, user, ...filter } = filterOf(flags)
  const filters = Object.values(filter).filter((value) => value !== undefined).length
  if (id !== undefined && filters > 0) throw usageError('specify a client ID or filters, not both')
  if (id !== undefined) return changeOne(change, { id, tenant, user }, flags, io)
  if (filters === 0 && tenant === undefined && user === undefined)
    throw usageError("specify a client ID, or select sessions with filters; --client '*' selects all")
  return changeMany(change, { ...filter, tenant, user }, flags, io)
}

async function changeOne(
  { action, options }: SessionAction,
  name: SessionName,
  flags: FilterFlags,
  io: Io,
): Promise<void> {
  const [verb, done] = words[action]
  const client = await AdminClient.of(flags, io.env)
  const asks = action === 'delete' && !flags.yes
  if (flags.dryRun || asks) {
    const found = await client.call(api.sessions.show, name)
    const messages = plural(found.queued + found.inflight, 'message')
    const text = `the session of ${found.client} (${found.state}, ${messages})`
    if (flags.dryRun) return note(io, `${text} would be ${done}`)
    await confirm(io, `${verb} ${text}?`)
  }
  const changed = await client.call(api.sessions[action], { ...name, ...options })
  if (flags.json) return printJson(io, changed)
  const messages = action === 'delete' ? changed.queued + changed.inflight : 0
  note(io, `${changed.client} was ${done}${messages > 0 ? ` with ${plural(messages, 'message')}` : ''}`)
}

async function changeMany(
  { action, options }: SessionAction,
  filter: SessionFilter,
  flags: FilterFlags,
  io: Io,
): Promise<void> {
  const [verb, done] = words[action]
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
  const faults = unreachable.map((node) => `node ${escapeControls(node)} did not respond: its sessions are unchanged`)
  if (faults.length > 0) throw new CliError(Exit.failure, faults.join('; '))
}

const none = 'no matching sessions'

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
  throw new Error('It must be a DISCONNECT reason code, such as 152, 0x98 or administrativeAction')
}

const drainHelp = `
MQTT 5 clients receive reason code 0x9C with the address of another node. Other clients are only disconnected, and may
return unless a load balancer sends them elsewhere. The node stays in the cluster; to empty it completely, use
godwit cluster drain.`

interface SessionDrainFlags extends AdminFlags {
  readonly count: number
  readonly rate: number
}

/** A request has at most this many clients, and about this duration, so that Ctrl-C ends the drain soon. */
const maxClients = 1000
const requestSeconds = 2

/** `godwit sessions drain`. */
function drainCommand(io: Io): Command {
  return adminCommand('drain', 'move clients from one node to other nodes')
    .requiredOption('--count <clients>', 'number of clients', integer(1, 1e9))
    .option('--rate <clients>', 'clients per second', decimal(0.1, 1_000_000), 100)
    .option('--node <name>', 'node to move clients from (default: the one selected by --data or --admin)')
    .option('--json', 'print JSON')
    .addHelpText('after', drainHelp)
    .action((flags: SessionDrainFlags) => drain(flags, io))
}

async function drain({ count, rate, node, json, ...flags }: SessionDrainFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const size = Math.min(maxClients, Math.max(1, Math.ceil(rate * requestSeconds)))
  let total = 0
  using progress = new Progress(io)
  for (let last = 1; total < count && last > 0; total += last) {
    const request = { node, count: Math.min(size, count - total), clientsPerSecond: rate }
    const answer = client.call(api.sessions.drain, request, Infinity)
    last = (await interruptible(io, answer)).disconnected
    if (io.stderr.isTTY) progress.show(() => `${countText(total + last)} of ${countText(count)}`)
  }
  progress.end()
  if (json) printRecord(io, { disconnected: total })
  else note(io, `${plural(total, 'client')} disconnected`)
}
