import type { AlarmKind, NodeAlarm } from '../api/alarm-kinds.ts'
import { equalsCondition } from '../api/attribute-conditions.ts'

export interface AlarmLink {
  /** It names a button only if the page is certain to have that button. */
  readonly text: string
  readonly page: string
  readonly query?: Readonly<Record<string, string | undefined>>
}

/** The node that serves the dashboard. Some buttons depend on it. */
export interface ServingNode {
  readonly node: string
  /** The nodes that it regards as dead. */
  readonly dead: readonly string[]
}

/** Undefined: the alarm has no object of this type. */
type LinksOf = (alarm: NodeAlarm, serving: ServingNode) => readonly (AlarmLink | undefined)[]

const queues: AlarmLink = { text: 'All queues and streams', page: 'queues' }
const outputs: AlarmLink = { text: 'All outputs', page: 'outputs' }
const allLetters: AlarmLink = { text: 'Replay or remove dead letters', page: 'dead-letters' }
const retained: AlarmLink = { text: 'Delete retained messages', page: 'retained' }
const delayed: AlarmLink = { text: 'Delete delayed messages', page: 'delayed' }
const sessions: AlarmLink = { text: 'Delete offline sessions', page: 'clients' }
const desired: AlarmLink = { text: 'Desired values', page: 'desired' }
const diagnostics: AlarmLink = { text: 'Events and slow subscribers', page: 'diagnostics' }

/** The page that frees a part of a limit, by the reason of the alarm. */
const pagesOfLimits: ReadonlyMap<string | undefined, AlarmLink> = new Map([
  ['retained-full', retained],
  ['tombstones-full', retained],
  ['limits.retainedMessages', retained],
  ['limits.retainedBytes', retained],
  ['limits.delayedMessages', delayed],
  ['limits.delayedBytes', delayed],
  ['limits.sessionBytes', sessions],
  ['limits.queueBytesTotal', sessions],
  ['limits.queueDiskPercent', sessions],
  ['limits.queueBytesTotal (queues and streams)', queues],
  ['limits.sourceDiskPercent', queues],
  ['limits.clientQueues', queues],
])

const toOwnNode: LinksOf = (alarm) => [node(alarm.node)]
const toOutput: LinksOf = (alarm) => [source(alarm) ?? outputs]
const toReload: LinksOf = (alarm, serving) => [reload(alarm, serving), node(alarm.names?.node ?? alarm.node)]

/** The link to the remedy is the first one. */
const linksOfKinds: Readonly<Record<AlarmKind, LinksOf>> = {
  disk: toOwnNode,
  replica: toOwnNode,
  'log-in-database': (alarm) => [setting('auth.sql'), node(alarm.node)],
  memory: (alarm) => [node(alarm.node), setting('memory.limitBytes')],
  'node-down': ({ names }, { dead }) => [node(names?.node, dead.includes(names?.node ?? '') ? 'Evict' : undefined)],
  'node-displaced': ({ names }) => [node(names?.node)],
  'node-open': toReload,
  'drain-failed': toOwnNode,
  // A queue, stream or output without a node has no page.
  'no-node': (alarm, serving) => [reload(alarm, serving), node(alarm.names?.node), queues],
  dropped: (alarm) => [lettersOfLoss(alarm), ...objects(alarm), events('dropped')],
  overtaken: (alarm) => [source(alarm) ?? queues, client(alarm)],
  'output-full': toOutput,
  'output-blocked': (alarm) => [source(alarm, { output: 'Resume' }) ?? outputs],
  'certificate-expired': toReload,
  certificate: toReload,
  'output-failing': toOutput,
  'output-degraded': (alarm) =>
    alarm.reason === 'output-rejected'
      ? [letters(alarm), source(alarm)]
      : [source(alarm, { output: 'Rewind' }) ?? outputs],
  'output-impaired': toOutput,
  'output-filling': toOutput,
  'output-removed': (alarm) => [source(alarm, { output: 'Delete' }) ?? outputs],
  'dead-letters': (alarm) => [letters(alarm), ...objects(alarm)],
  stalled: (alarm) => [client(alarm, 'Disconnect') ?? diagnostics, source(alarm)],
  'owner-offline': (alarm) => [client(alarm) ?? sessions],
  'transaction-open': (alarm) => [source(alarm) ?? queues],
  'disk-filling': (alarm) => [source(alarm, { queue: 'Purge', stream: 'Trim' }), queues],
  limit: (alarm) => [
    source(alarm) ?? pagesOfLimits.get(alarm.reason),
    alarm.reason === 'queue-full' ? undefined : limitSetting(alarm),
  ],
  'replica-slow': toOwnNode,
  'no-failover': toOwnNode,
  'sessions-lost': toOwnNode,
  'stand-in': ({ names }) => [node(names?.node)],
  'devices-silent': ({ names: { group, tenant, attribute, value = '' } = {} }) => {
    const where = attribute && equalsCondition(attribute, value)
    return [
      { text: 'Silent devices', page: 'devices', query: { state: 'silent', group, tenant, where } },
      { text: 'Locked-out devices', page: 'devices', query: { state: 'refused', group, tenant, where } },
    ]
  },
  'device-certificates': () => [
    { text: 'Devices with expiring certificates', page: 'devices', query: { certificateExpiring: 'true' } },
  ],
  'command-stopped': (alarm) => [command(alarm, 'Failed devices', { status: 'failed' })],
  'command-stalled': (alarm) => [command(alarm, 'The command')],
  'desired-paused': () => [desired],
  'desired-stopped': ({ names }) => [
    names?.change === undefined ? desired : { text: 'The change', page: 'change', query: { id: names.change } },
  ],
  'hook-faulty': () => [diagnostics],
  'users-missing': toReload,
  'settings-differ': toReload,
  'clocks-differ': ({ names }) => [node(names?.node)],
  'takeover-loop': (alarm) => [client(alarm) ?? events('taken-over')],
  'slow-clients': () => [diagnostics],
}

/** Where an alarm is remedied or examined. There is at least one link, also for the kinds of newer releases. */
export function linksOf(alarm: NodeAlarm, serving: ServingNode): AlarmLink[] {
  const ofKind = Object.hasOwn(linksOfKinds, alarm.alarm) ? linksOfKinds[alarm.alarm as AlarmKind] : objects
  const links = ofKind(alarm, serving).filter((link) => link !== undefined)
  return links.length > 0 ? links : [diagnostics]
}

function objects(alarm: NodeAlarm): (AlarmLink | undefined)[] {
  return [client(alarm), source(alarm), alarm.names?.node === undefined ? undefined : node(alarm.names.node)]
}

/** For example "Node c", or "Evict node c". */
function label(kind: string, name: string, button: string | undefined): string {
  return button === undefined ? `${kind.charAt(0).toUpperCase()}${kind.slice(1)} ${name}` : `${button} ${kind} ${name}`
}

function node(name: string | undefined, button?: string): AlarmLink {
  // A broker without a cluster has no node name that is worth showing.
  if (name === undefined || name === 'alone') return { text: 'Nodes', page: 'cluster' }
  return { text: label('node', name, button), page: 'cluster', query: { node: name } }
}

function client({ names: { client: id, tenant } = {} }: NodeAlarm, button?: string): AlarmLink | undefined {
  return id ? { text: label('client', id, button), page: 'client', query: { id, tenant } } : undefined
}

function command({ names }: NodeAlarm, text: string, query?: AlarmLink['query']): AlarmLink {
  if (names?.command === undefined) return { text: 'All commands', page: 'commands' }
  return { text, page: 'command', query: { id: names.command, ...query } }
}

type SourceKind = 'queue' | 'stream' | 'output'

/** A partition such as `$queue/jobs:3@north` is shown on the page of `jobs@north`. */
function sourceOf({ names = {} }: NodeAlarm): { kind: SourceKind; name: string } | undefined {
  if (names.output !== undefined) return { kind: 'output', name: names.output }
  const [, kind, name] = /^(?:\$share\/[^/]*\/)?\$(queue|stream|output)\/(.+)/.exec(names.source ?? '') ?? []
  return name === undefined ? undefined : { kind: kind as SourceKind, name: name.replace(/:\d+(?=@|$)/, '') }
}

function source(alarm: NodeAlarm, buttons: Partial<Record<SourceKind, string>> = {}): AlarmLink | undefined {
  const named = sourceOf(alarm)
  if (named === undefined) return undefined
  const { kind, name } = named
  return { text: label(kind, name, buttons[kind]), page: kind, query: { name } }
}

function letters(alarm: NodeAlarm): AlarmLink {
  const named = sourceOf(alarm)
  const query = named ? { [named.kind]: named.name } : { client: alarm.names?.client, tenant: alarm.names?.tenant }
  return { ...allLetters, query }
}

function lettersOfLoss(alarm: NodeAlarm): AlarmLink | undefined {
  // All recipients share the space for dead letters.
  if (alarm.reason === 'dead-letters-full') return allLetters
  return alarm.reason === 'output-rejected' ? letters(alarm) : undefined
}

/** The button reloads only the node that serves the dashboard. */
function reload(alarm: NodeAlarm, serving: ServingNode): AlarmLink | undefined {
  return alarm.node === serving.node ? { text: 'Reload the configuration', page: 'configuration' } : undefined
}

function setting(key: string): AlarmLink {
  return { text: `Setting ${key}`, page: 'configuration', query: { search: key } }
}

/** Some reasons are no key of the configuration. The events then say which limit was reached. */
function limitSetting({ reason = '' }: NodeAlarm): AlarmLink {
  const [key] = /\b(?:limits|memory)\.\w+|^maxConnections$/.exec(reason) ?? []
  return key === undefined ? events('limit') : setting(key)
}

function events(type: string): AlarmLink {
  return { text: 'Events', page: 'diagnostics', query: { type } }
}
