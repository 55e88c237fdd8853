import { expect, test } from 'vitest'
import { type AlarmKind, kindNames, type NodeAlarm } from '../../../src/admin/api/alarm-kinds.ts'
import { linksOf } from '../../../src/admin/web/alarm-links.ts'

/** The links of an alarm on node a, which serves the dashboard and regards node c as dead. */
function links(alarm: string, fields: Partial<NodeAlarm> = {}): string[] {
  const whole: NodeAlarm = { alarm, node: 'a', severity: 'warning', summary: '', text: '', ...fields }
  return linksOf(whole, { node: 'a', dead: ['c'] }).map(({ text, page, query = {} }) => {
    const given = Object.entries(query).filter(([, value]) => value !== undefined)
    return [`${text}: ${page}`, ...given.map((pair) => pair.join('='))].join(' ')
  })
}

const output = { names: { output: 'db' } }
const letters = 'Replay or remove dead letters: dead-letters'

test.each<[AlarmKind, Partial<NodeAlarm>, string]>([
  ['node-down', { names: { node: 'c' } }, 'Evict node c: cluster node=c'],
  ['node-down', { names: { node: 'b' } }, 'Node b: cluster node=b'],
  ['disk', { node: 'alone' }, 'Nodes: cluster'],
  ['output-blocked', output, 'Resume output db: output name=db'],
  ['output-removed', output, 'Delete output db: output name=db'],
  ['output-full', output, 'Output db: output name=db'],
  ['output-degraded', { ...output, reason: 'skipped' }, 'Rewind output db: output name=db'],
  ['output-degraded', { ...output, reason: 'output-rejected' }, `${letters} output=db`],
  ['dead-letters', { names: { source: '$queue/jobs:3@north' } }, `${letters} queue=jobs@north`],
  ['dead-letters', { names: { client: 'till', tenant: 'north' } }, `${letters} client=till tenant=north`],
  ['dropped', { reason: 'dead-letters-full', names: { client: 'till' } }, letters],
  ['dropped', { reason: 'queue-full', names: { client: 'till' } }, 'Client till: client id=till'],
  ['dropped', {}, 'Events: diagnostics type=dropped'],
  ['stalled', { names: { client: 'w', source: '$queue/jobs' } }, 'Disconnect client w: client id=w'],
  ['overtaken', { names: { source: '$stream/log:2' } }, 'Stream log: stream name=log'],
  ['disk-filling', { names: { source: '$stream/log' } }, 'Trim stream log: stream name=log'],
  ['limit', { reason: 'queue-full', names: { source: '$queue/jobs:1' } }, 'Queue jobs: queue name=jobs'],
  ['limit', { reason: 'limits.retainedBytes' }, 'Delete retained messages: retained'],
  ['limit', { reason: 'limits.transactions' }, 'Setting limits.transactions: configuration search=limits.transactions'],
  ['command-stopped', { names: { command: 'c1' } }, 'Failed devices: command id=c1 status=failed'],
  ['devices-silent', { names: { group: 'meters' } }, 'Silent devices: devices state=silent group=meters'],
  [
    'devices-silent',
    { names: { attribute: 'site', value: 'a,b' } },
    'Silent devices: devices state=silent where=site=a\\,b',
  ],
  ['desired-stopped', { names: { change: 'c1' } }, 'The change: change id=c1'],
  ['device-certificates', {}, 'Devices with expiring certificates: devices certificateExpiring=true'],
  ['certificate', {}, 'Reload the configuration: configuration'],
  ['certificate', { node: 'b' }, 'Node b: cluster node=b'],
])('%s with %j links first to "%s"', (kind, fields, first) => {
  expect(links(kind, fields)[0]).toBe(first)
})

test('an alarm that stands for many others has no names, and still has usable links', () => {
  for (const kind of kindNames) expect(links(kind).join(), kind).toMatch(/^(?!.*undefined).+: \w/)
})

test('a kind of a newer release links to the objects that it names', () => {
  expect(links('constructor', output)).toEqual(['Output db: output name=db'])
})
