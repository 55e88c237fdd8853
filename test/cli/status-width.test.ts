import { describe, expect, test } from 'vitest'
import type { ClusterStatus } from '../../src/admin/api/cluster.ts'
import type { BrokerStatus } from '../../src/admin/api/status.ts'
import { clusterScreen } from '../../src/cli/commands/cluster/nodes.ts'
import { screenOf } from '../../src/cli/commands/status.ts'
import type { Io } from '../../src/cli/support/io.ts'
import { FakeControl } from '../admin/fake-control.ts'
import { brokerWithQueue, cells } from './administered.ts'

const io = { stdout: { isTTY: true, columns: 80 } } as Io
const flags = { headers: true }
const names = ['ip-10-0-12-134', 'ip-10-0-12-135', 'ip-10-0-12-136']
const alarm = {
  alarm: 'disk',
  severity: 'critical',
  text: 'the disk is almost full, so the broker rejects every message that it would have to store',
  remedy: 'free some disk space, or delete the queues and streams that your applications no longer need',
} as const

/** Three busy nodes. With a replica, the last one was taken over. */
function busyCluster(replica: boolean, alarms: boolean): { overview: BrokerStatus; status: ClusterStatus } {
  const nodes = names.map((node, at) => ({
    node,
    version: '0.9.0',
    uptimeSeconds: 123 * 86_400 + 23 * 3600,
    clients: 250_000,
    sessions: 1_000_000,
    subscriptions: 2_000_000,
    retainedMessages: 1_000_000,
    rates: { messagesIn: 120_000.4, messagesOut: 240_000, bytesIn: 1e8, bytesOut: 2e8 },
    messages: {
      published: 2e9,
      refused: 100_000,
      unmatched: 1e6,
      matched: 2e9,
      copies: 4e9,
      delivered: 4e9,
      queued: 1e6,
      dropped: { offline: 1e6 },
    },
    alarms: alarms && at === 0 ? [alarm] : [],
    ...(replica && { replica: 'replicating' as const, ...(at === 2 && { standInOn: names[0]! }) }),
  }))
  const fake = new FakeControl().status()
  const members = fake.nodes.map((member, at) => ({
    ...member,
    node: names[at]!,
    queueMessages: 1_000_000,
    ...(replica && { successor: { node: names[0]!, ready: at === 0 }, ...(at === 2 && { standInOn: names[0]! }) }),
  }))
  return { overview: { nodes }, status: { ...fake, nodes: members } }
}

/** The column names of each table. A table that is too wide continues in a further one. */
const headsOf = (text: string): string[] => (text.match(/^NODE\s.*/gm) ?? []).map((line) => line.replace(/\s+/g, ' '))
const tooLong = (text: string): string[] => text.split('\n').filter((line) => line.length > 80 || line.includes('…'))

describe.each([
  { replica: false, alarms: false },
  { replica: false, alarms: true },
  { replica: true, alarms: false },
  { replica: true, alarms: true },
])('80 columns, replica: $replica, alarms: $alarms', ({ replica, alarms }) => {
  const { overview, status } = busyCluster(replica, alarms)
  const alarmLine = alarms ? `\nalarm on ${names[0]}: the disk` : '\nno alarms\n'

  test('status', () => {
    const text = screenOf(overview, flags, io)
    expect(tooLong(text)).toEqual([])
    expect(headsOf(text)).toEqual([
      `NODE HEALTH UPTIME CLIENTS IN/S OUT/S${replica ? ' REPLICA' : ''}`,
      'NODE PUBLISHED DELIVERED QUEUED REFUSED DROPPED',
    ])
    const health = text.split('\n', 4).map((line) => line.split(/ +/)[1])
    expect(health).toEqual(['HEALTH', alarms ? 'critical' : 'ok', 'ok', replica ? 'taken-over' : 'ok'])
    expect(text.slice(0, text.indexOf('PUBLISHED'))).toContain(alarmLine)
  })

  test('cluster status', () => {
    const text = clusterScreen(status, overview, flags, io)
    expect(tooLong(text)).toEqual([])
    expect(headsOf(text)).toEqual([`NODE STATE CLIENTS IN/S OUT/S WAITING${replica ? ' FAILOVER' : ''}`])
    expect(text).toMatch(/-134 +self +250,000 +120,000 +240,000 +1,000,000/)
    expect(text).toContain(alarmLine)
  })
})

test('status on a terminal omits unread $SYS messages, shows dead letters, and does not call a node alone', () => {
  const [busy] = busyCluster(false, false).overview.nodes
  const messages = { ...busy!.messages, published: 59, refused: 0, unmatched: 58, deadLetters: 150 }
  const status = { nodes: [{ ...busy!, node: 'alone', messages, unmatchedSys: 58 }] }
  const wide = { ...flags, wide: true } as const
  const text = screenOf(status, wide, { stdout: { isTTY: true, columns: 200 } } as Io)
  expect(text).toMatch(/^NODE +PUBLISHED +REFUSED +UNMATCHED .* DEAD-LETTERED\nthis node +1 +0 +0 .* 150$/m)
  expect(text).not.toContain('alone')
  expect(screenOf(status, wide, { stdout: {} } as Io)).toContain('\tDROPPED\nalone\t59\t0\t58\t')
})

test('cluster status does not claim "no alarms" when it cannot read them', () => {
  const text = clusterScreen(busyCluster(false, false).status, new Error('timed out'), flags, io)
  expect(text).toMatch(/-134 +self +- +- +- +1,000,000/)
  expect(text).toContain('alarms: timed out\n')
  expect(text).not.toContain('no alarms')
})

test.each([
  { command: ['status'], internal: 'UNMATCHED' },
  { command: ['cluster', 'status'], internal: 'INCARNATION' },
])('$command: --wide and a pipe show $internal', async ({ command, internal }) => {
  const { run } = await brokerWithQueue()
  const narrow = await run(command, { terminal: true, columns: 80 })
  expect([narrow.code, tooLong(narrow.out + narrow.err)]).toEqual([0, []])
  expect(narrow.out).toContain('\nno alarms\n')
  expect(narrow.out).not.toContain(internal)

  const [piped = []] = cells((await run(command)).out)
  expect(piped).toContain(internal)
  expect(cells((await run([...command, '--wide'])).out)[0]).toEqual(piped)
  const wide = (await run([...command, '--wide'], { terminal: true })).out
  expect(piped.filter((head) => head !== 'ALARMS' && !wide.includes(head))).toEqual([])
})
