import { type Command, Option } from 'commander'
import type { EventRecord } from '../../admin/api/events.ts'
import { api } from '../../admin/api/index.ts'
import { eventTypes } from '../../clients/monitoring/event-types.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { noAnswer } from '../support/admin/list.ts'
import { type Column, csvOption, isForScreen, jsonLines, rowsText, type ShowFlags } from '../support/output.ts'
import { decimal, integer } from '../support/flags.ts'
import { follow, LiveReader } from '../support/follow.ts'
import type { Io } from '../support/io.ts'
import { clockText, escapeControls } from '../support/text.ts'

interface EventFlags extends AdminFlags, ShowFlags {
  readonly type?: EventRecord['type']
  readonly client?: string
  readonly last: number
  readonly interval: number
  /** Commander's name for `--no-follow`. */
  readonly follow: boolean
}

type ShownEvent = EventRecord & { readonly node: string }

const help = `
Identical rejections or drops within one second are combined into one event with a count.`

/** `godwit events`: shows recent events, and then new ones. */
export function eventsCommand(io: Io): Command {
  return adminCommand('events', 'show connections, rejections, session takeovers, dropped messages and limits reached')
    .addOption(new Option('--type <type>', 'only this type').choices(eventTypes))
    .option('--client <id>', 'only this client')
    .option('--node <name>', 'only this cluster node')
    .option('--last <count>', 'start with this many recent events from each node', integer(1, 1000), 20)
    .option('--interval <seconds>', 'polling interval for new events', decimal(0.1, 3600), 1)
    .option('--no-follow', 'exit after printing the recent events')
    .option('--json', 'print each event as a line of JSON')
    .addOption(csvOption())
    .option('--no-headers', 'print no column names')
    .addHelpText('after', help)
    .action((flags: EventFlags) => showEvents(flags, io))
}

async function showEvents(flags: EventFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { type, client: id, node } = flags
  const reader = new LiveReader(io, 'events')
  let { headers } = flags
  await follow(io, flags.interval * 1000, async () => {
    const { after } = reader
    const limit = after === undefined ? flags.last : 1000
    const answer = await client.call(api.events.list, { type, client: id, node, after, limit })
    if (node !== undefined && !flags.follow && answer.unreachable?.includes(node)) throw noAnswer(node)
    const events = reader.read(answer, (part) => part.events)
    io.stdout.write(textOf(events, { ...flags, headers }, io))
    if (events.length > 0 || !isForScreen(flags, io)) headers = false
    return !flags.follow
  })
}

function textOf(events: readonly ShownEvent[], flags: ShowFlags, io: Io): string {
  if (flags.json) return jsonLines(events)
  return isForScreen(flags, io)
    ? events.map((event) => `${escapeControls(sentence(event))}\n`).join('')
    : rowsText(events, columns, flags, io)
}

/** `12:03:44 a refused      lamp-7 from 10.0.0.7:4711: PUBLISH to lamp/7: not-authorized (12 times)` */
function sentence(event: ShownEvent): string {
  const { at, node, type, client, user, tenant, remote, by, packet, topic, reason, detail, remedy, count } = event
  const ofUser = user === undefined ? '' : ` (user ${user})`
  const who = `${client === '' ? '-' : client}${ofUser}${tenant === undefined ? '' : ` of tenant ${tenant}`}`
  const details = [
    by === undefined ? undefined : `now at ${by}`,
    packet === undefined ? topic : `${packet}${topic === undefined ? '' : ` ${topic}`}`,
    reason,
    detail === undefined || reason?.includes(detail) ? undefined : detail,
  ].filter((text) => text !== undefined)
  const from = remote === undefined ? '' : ` from ${remote}`
  const times = count === 1 ? '' : ` (${count} times)`
  const time = clockText(at)
  const advice = remedy === undefined ? '' : `; remedy: ${remedy}`
  return `${time} ${node === 'alone' ? '' : `${node} `}${type.padEnd(12)} ${who}${from}${details.length > 0 ? ': ' : ''}${details.join(': ')}${times}${advice}`
}

const columns: readonly Column<ShownEvent>[] = [
  { head: 'TIME', plain: ({ at }) => at },
  'node',
  'type',
  'client',
  'tenant',
  'remote',
  'by',
  'packet',
  'topic',
  'reason',
  'count',
  'user',
  'detail',
  'remedy',
]
