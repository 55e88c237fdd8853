import { expect, test } from 'vitest'
import type { GroupSummary, SourceDetails, SourceSummary } from '../../src/admin/api/destinations.ts'
import { api } from '../../src/admin/api/index.ts'
import { sum } from '../../src/admin/api/units.ts'
import { type Definition, queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { MessageStream } from '../../src/destinations/stream/stream.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { Deployment } from '../sim/replica/deployment.ts'
import { SimOperator } from './sim-operator.ts'

// Each event hits node b. It has `s`, `q`, partition 2 of `ps` and `pq`, an offline session and two delayed messages.
// A batch has 12 messages for each of them, of which a partition gets 4. Nothing is consumed.

const nodes = ['a', 'b', 'c']
const destinations = new Map<string, Definition>([
  ['$stream/s', { ...streamDefaults, filter: 's/#', node: 'b' }],
  ['$stream/ps', { ...streamDefaults, filter: 't/#', partitions: 3 }],
  ['$queue/q', { ...queueDefaults, filter: 't/#' }],
  ['$queue/pq', { ...queueDefaults, filter: 't/#', partitions: 3 }],
])

function sendBatch(cluster: TestCluster, levels = ['s', 't']): void {
  const client = cluster.client('a', 'sensor')
  for (const level of levels) for (let key = 0; key < 12; key++) cluster.publish(client, `${level}/${key}`, ['x'])
  client.disconnect()
  cluster.run(500)
}

/** The cluster after one batch. */
function prepared(startCluster: () => TestCluster): SimOperator {
  const operator = new SimOperator('a', startCluster)
  const { cluster } = operator
  const hosted = () => nodes.flatMap((node) => [...operator.brokerOf(node).destinations.hosted.values()])
  cluster.until(() => hosted().length === 8)
  cluster.run(1000)
  for (const { destination } of hosted())
    if (destination instanceof MessageStream) destination.seekGroup('g', 'earliest')
  const offline = cluster.persistentSubscriber('b', 'offline', 't/#')
  cluster.subscribe(offline, 'session/#')
  offline.disconnect()
  const client = cluster.client('b', 'timer')
  cluster.publish(client, '$delayed/3600/later', ['1', '2'])
  client.publish('state', 'on', 1, { retain: true })
  cluster.run(100)
  client.disconnect()
  sendBatch(cluster)
  return operator
}

const plain = (): TestCluster => new TestCluster(nodes, { destinations, joinsAll: true })

function replicated(): TestCluster {
  const site = new Deployment(nodes, { destinations })
  site.devices.length = 0
  return site.begin()
}

function countText({
  messages,
  received,
  state,
  earlierParts = [],
  ...rest
}: SourceSummary & Partial<SourceDetails>): string {
  return [
    received === messages ? messages : `${messages} of ${received} received`,
    ...(state === 'partial' ? [state] : []),
    ...(rest.isEarlierPart ? ['earlier'] : []),
    ...earlierParts.map((part) => `and ${part.messages} on ${part.node}`),
  ].join(' ')
}

function lagText({ lag, missingPartitions }: GroupSummary): string {
  return missingPartitions ? `${lag} without ${missingPartitions.join()}` : `${lag}`
}

/** What `ls`, `show` and `offsets` say. */
async function destinationFigures({ call }: SimOperator): Promise<Record<string, string>> {
  const problem = ({ message }: Error): string => message
  const figures: Record<string, string> = {}
  for (const [routes, names] of [
    [api.streams, ['s', 'ps']],
    [api.queues, ['q', 'pq']],
  ] as const) {
    const { items, total } = await call(routes.list, {})
    expect(total).toBe(items.length)
    for (const name of names) {
      figures[`ls ${name}`] = items
        .filter((item) => item.name === name)
        .map(countText)
        .join(', ')
      figures[`show ${name}`] = await call(routes.show, { name }).then(countText, problem)
    }
  }
  for (const name of ['s', 'ps'])
    figures[`lag ${name}`] = await call(api.streams.groups, { name }).then(
      ({ items }) => items.map(lagText).join(),
      problem,
    )
  return figures
}

async function figuresOf(operator: SimOperator): Promise<object> {
  const { nodes: answers, unreachable = [] } = await operator.call(api.diagnostics.status, {})
  return {
    ...(await destinationFigures(operator)),
    sessions: sum(answers, ({ sessions }) => sessions),
    subscriptions: sum(answers, ({ subscriptions }) => subscriptions),
    queued: sum(answers, ({ messages }) => messages.queued),
    waiting: sum(answers, ({ forwarding }) => forwarding?.waiting ?? 0),
    dropped: sum(answers, ({ forwarding }) => forwarding?.dropped ?? 0),
    retained: [...new Set(answers.map(({ retainedMessages }) => retainedMessages))],
    delayed: (await operator.call(api.delayed.list, {})).total,
    unreachable,
  }
}

/** The figures of a queue, or of a stream with a group that has read nothing. */
function everywhere(name: string, text: string): Record<string, string> {
  return { [`ls ${name}`]: text, [`show ${name}`]: text, ...(name.endsWith('s') && { [`lag ${name}`]: text }) }
}

/** @param single the messages of `s` and `q` @param partitioned those of `ps` and `pq` */
function complete(single: number, partitioned = single): Record<string, string> {
  return {
    ...everywhere('s', `${single}`),
    ...everywhere('q', `${single}`),
    ...everywhere('ps', `${partitioned}`),
    ...everywhere('pq', `${partitioned}`),
  }
}

const settled = { waiting: 0, dropped: 0, retained: [1], unreachable: [] }
const withB = { ...settled, sessions: 1, subscriptions: 2, delayed: 2 }
const withoutB = { ...settled, sessions: 0, subscriptions: 0, queued: 0, delayed: 0 }

function restart(cluster: TestCluster): void {
  cluster.restart('b')
  cluster.run(8000)
}

function evict(cluster: TestCluster): void {
  cluster.crash('b')
  cluster.run(15_000)
  sendBatch(cluster, ['session'])
  cluster.node('a').evict('b')
  cluster.run(15_000)
  // `s` names the evicted node, so its messages would be refused.
  sendBatch(cluster, ['t'])
}

type Event = (operator: SimOperator) => void | Promise<void>

const events: [name: string, startCluster: () => TestCluster, event: Event, expected: object][] = [
  [
    'a crash',
    plain,
    ({ cluster }) => {
      cluster.crash('b')
      cluster.run(15_000)
      sendBatch(cluster, ['s'])
    },
    {
      ...everywhere('s', 'node b did not respond'),
      ...everywhere('q', 'node b did not respond'),
      ...everywhere('ps', '8 partial'),
      ...everywhere('pq', '8 partial'),
      ...withoutB,
      'ls s': '',
      'ls q': '',
      'lag ps': '8 without 2',
      waiting: 12,
      unreachable: ['b'],
    },
  ],
  [
    'a restart',
    plain,
    ({ cluster }) => {
      cluster.crash('b')
      sendBatch(cluster)
      restart(cluster)
    },
    { ...complete(24), ...withB, queued: 24 },
  ],
  [
    'a restore that loses the second batch',
    plain,
    ({ cluster }) => {
      const restore = cluster.machine('b').backUp()
      cluster.run(8000)
      sendBatch(cluster)
      restore()
      restart(cluster)
      sendBatch(cluster)
    },
    { ...complete(24, 32), ...withB, queued: 24 },
  ],
  [
    'a takeover, and at each moment of its moves',
    replicated,
    async (operator) => {
      const { cluster } = operator
      const failed = operator.brokerOf('b')
      cluster.crash('b')
      cluster.until(() => operator.brokerOf('b') !== failed)
      const { hosted } = operator.brokerOf('b').destinations
      cluster.until(() => [...hosted.values()].some(({ life }) => !life.is('settled')))
      for (let ms = 0; hosted.size > 0 && ms < 1000; ms += 2) {
        expect(await destinationFigures(operator), `after ${ms} ms`).toEqual(complete(12))
        cluster.run(2)
      }
      expect(hosted.size).toBe(0)
      sendBatch(cluster)
    },
    { ...complete(24), ...withB, queued: 24 },
  ],
  [
    'an eviction',
    plain,
    ({ cluster }) => evict(cluster),
    {
      ...complete(12, 20),
      ...everywhere('s', 'the stream s is configured, but no node hosts it; run godwit status to see why'),
      ...withoutB,
      'ls s': '',
    },
  ],
  [
    'the return of an evicted node',
    plain,
    ({ cluster }) => {
      evict(cluster)
      restart(cluster)
    },
    {
      ...everywhere('s', '12'),
      ...everywhere('ps', '20 and 4 on b'),
      ...everywhere('pq', '20 and 4 on a'),
      ...withB,
      'ls q': '12, 12 earlier',
      'show q': '12 and 12 on c',
      'lag ps': '20',
      // The batches from before the crash, from before the eviction, and from after it.
      queued: 36,
    },
  ],
]

test.for(events)('the figures are true after %s', async ([, startCluster, event, expected]) => {
  const operator = prepared(startCluster)
  expect(await figuresOf(operator)).toEqual({ ...complete(12), ...withB, queued: 12 })
  await event(operator)
  expect(await figuresOf(operator)).toEqual(expected)
})
