import { type Command, Option } from 'commander'
import type { EventRecord } from '../admin/routes/events.ts'
import { AdminClient, adminCommand, type AdminFlags } from './admin/client.ts'
import { jsonLines, noAnswer, queryText } from './admin/list.ts'
import { type Column, rowsText, type ShowFlags } from './admin/table.ts'
import { decimal, whole } from './flags.ts'
import { follow, Positions } from './follow.ts'
import { type Io, note } from './io.ts'
import { escapeControls } from './terminal.ts'

interface EventFlags extends AdminFlags, ShowFlags {
  readonly type?: string
  readonly client?: string
  readonly node?: string
  readonly last: number
  readonly interval: number
  /** Commander's name for `--no-follow`. */
  readonly follow: boolean
}

type ShownEvent = EventRecord & { readonly node: string }

interface EventsResponse {
  readonly nodes: readonly {
    readonly node: string
    readonly events: readonly EventRecord[]
    readonly next: number
    readonly missed: boolean
  }[]
  readonly unreachable?: readonly string[]
}

const help = `
Repetitions of the same refusal or drop within a second are one event with a count.

Examples:
  godwit events --type refused
  godwit events --client lamp-7 --json
  godwit events --no-follow --last 1000 | grep queue-full`

/** `godwit events`: shows recent events, and then new ones. */
export function eventsCommand(io: Io): Command {
  return adminCommand('events', 'show connections, refusals, takeovers, dropped messages and reached limits')
    .addOption(
      new Option('--type <type>', 'only this type').choices([
        ...['connected', 'refused', 'disconnected', 'taken-over', 'dropped', 'limit'],
      ]),
    )
    .option('--client <id>', 'only this client')
    .option('--node <name>', 'only this node of the cluster')
    .option('--last <count>', 'begin with this many recent events of each node', whole(1, 1000), 20)
    .option('--interval <seconds>', 'time between two requests for new events', decimal(0.1, 3600), 1)
    .option('--no-follow', 'end after the recent events')
    .option('--json', 'print each event as a line of JSON')
    .option('--no-headers', 'print no column names')
    .addHelpText('after', help)
    .action((flags: EventFlags) => showEvents(flags, io))
}

async function showEvents(flags: EventFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { type, client: id, node } = flags
  const positions = new Positions()
  const silent = new Set<string>()
  let { headers } = flags
  await follow(io, flags.interval * 1000, async () => {
    const { after } = positions
    const limit = after === undefined ? flags.last : 1000
    const answer = await client.get<EventsResponse>(`/v1/events?${queryText({ type, client: id, node, after, limit })}`)
    if (node !== undefined && !flags.follow && answer.unreachable?.includes(node)) throw noAnswer(node)
    positions.update(answer)
    tellSilent(answer.unreachable ?? [], silent, io)
    for (const { node: name, missed } of answer.nodes)
      if (missed) note(io, `node ${escapeControls(name)}: some events came too fast and are missing here`)
    const events = answer.nodes.flatMap(({ node: name, events: own }) => own.map((event) => ({ node: name, ...event })))
    events.sort((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : a.number - b.number))
    io.stdout.write(textOf(events, { ...flags, headers }, io))
    if (events.length > 0 || !io.stdout.isTTY) headers = false
    return !flags.follow
  })
}

/** Notes nodes that stop or begin to answer. */
export function tellSilent(unreachable: readonly string[], silent: Set<string>, io: Io): void {
  for (const node of unreachable) {
    if (!silent.has(node)) note(io, `node ${escapeControls(node)} does not answer`)
    silent.add(node)
  }
  for (const node of silent)
    if (!unreachable.includes(node)) {
      note(io, `node ${escapeControls(node)} answers again`)
      silent.delete(node)
    }
}

function textOf(events: readonly ShownEvent[], flags: ShowFlags, io: Io): string {
  if (flags.json) return jsonLines(events)
  return io.stdout.isTTY
    ? events.map((event) => `${escapeControls(sentence(event))}\n`).join('')
    : rowsText(events, columns, flags, io)
}

/** `12:03:44 a refused      lamp-7 from 10.0.0.7:4711: PUBLISH to lamp/7: not-authorized (12 times)` */
function sentence({ at, node, type, client, tenant, remote, by, packet, topic, reason, count }: ShownEvent): string {
  const who = `${client === '' ? '-' : client}${tenant === undefined ? '' : ` of tenant ${tenant}`}`
  const details = [
    by === undefined ? undefined : `now at ${by}`,
    packet === undefined ? topic : `${packet}${topic === undefined ? '' : ` ${topic}`}`,
    reason,
  ].filter((text) => text !== undefined)
  const from = remote === undefined ? '' : ` from ${remote}`
  const times = count === 1 ? '' : ` (${count} times)`
  const time = new Date(at).toTimeString().slice(0, 8)
  return `${time} ${node} ${type.padEnd(12)} ${who}${from}${details.length > 0 ? ': ' : ''}${details.join(': ')}${times}`
}

const columns: readonly Column<ShownEvent>[] = [
  { head: 'TIME', plain: ({ at }) => at },
  { head: 'NODE', plain: ({ node }) => node },
  { head: 'TYPE', plain: ({ type }) => type },
  { head: 'CLIENT', plain: ({ client }) => client },
  { head: 'TENANT', plain: ({ tenant = '' }) => tenant },
  { head: 'REMOTE', plain: ({ remote = '' }) => remote },
  { head: 'BY', plain: ({ by = '' }) => by },
  { head: 'PACKET', plain: ({ packet = '' }) => packet },
  { head: 'TOPIC', plain: ({ topic = '' }) => topic },
  { head: 'REASON', plain: ({ reason = '' }) => reason },
  { head: 'COUNT', plain: ({ count }) => count },
]
