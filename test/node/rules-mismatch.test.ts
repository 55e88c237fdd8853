import type { DeadLetter } from '../../src/destinations/letter-message.ts'
import { expect, test } from 'vitest'
import type { AlarmCause } from '../../src/admin/alarms/alarm.ts'
import type { WatchedNode } from '../../src/admin/alarms/alarms.ts'
import { LossAlarms } from '../../src/admin/alarms/losses.ts'
import type { Config } from '../../src/node/config/config.ts'
import type { TestClient } from '../cluster/support/client.ts'
import { assemblyOf, redefine, parseConfig, skipPasswords } from '../cluster/support/node.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { passwordLine } from './kit.ts'

const hash = passwordLine('ann', 'pw').trim().slice('ann:'.length)
const texts = ['1', '2', '3']

function configWith({ topic = 'readings/#', group = 'backends', more = {}, rules = [] as object[] } = {}): Config {
  const permissions = [
    { effect: 'allow', who: 'everybody', actions: ['publish'], topics: ['#'] },
    { effect: 'allow', who: 'everybody', actions: ['subscribe', 'receive'], topics: ['$dlq/#'] },
    { effect: 'allow', who: { groups: ['backends'] }, actions: ['subscribe', 'shared', 'receive'], topics: [topic] },
    ...rules,
  ]
  const users = JSON.stringify({ users: { ann: { password: hash, groups: [group] } } })
  return parseConfig({ auth: { users: '/users.yaml' }, permissions, ...more }, { '/users.yaml': users })
}

const current = configWith()
const stale = { rules: configWith({ topic: 'status/#' }), groups: configWith({ group: 'guests' }) }

/** The client `backend` has subscribed on `home`, and is offline. */
function scene(home: string, names = ['a', 'b', 'c']) {
  const configs = new Map<string, Config>()
  const cluster = new TestCluster(names, { configOf: (node) => configs.get(node) ?? current })
  const partsOf = (node: string) => cluster.machine(node).broker.parts
  const connect = (node: string, id = 'backend', acks = true): TestClient => {
    const client = cluster.client(node, id, {
      clean: false,
      expirySeconds: 9000,
      username: 'ann',
      password: 'pw',
      acks,
    })
    cluster.run(500)
    return client
  }
  const first = connect(home)
  cluster.subscribe(first, 'readings/#')
  first.disconnect()
  cluster.run(500)
  return {
    cluster,
    configs,
    partsOf,
    connect,
    use(node: string, config: Config): void {
      const { process, broker } = cluster.machine(node)
      configs.set(node, config)
      process.enter(() => redefine(broker, config))
      skipPasswords(assemblyOf(broker), false)
      cluster.run(500)
    },
    publish(node = 'a', qos: 1 | 2 = 1): void {
      cluster.publish(connect(node, 'sensor'), 'readings/1', texts, qos)
      cluster.run(500)
    },
    letters(node: string): Pick<DeadLetter, 'reason' | 'client' | 'detail'>[] {
      const { deadLetters } = partsOf(node)
      return [...deadLetters.numbers()].map((id) => deadLetters.letter(id)!)
    },
    watch(node: string): () => AlarmCause[] {
      const alarms = new LossAlarms({} as WatchedNode, partsOf(node))
      return () => [...alarms.problems(cluster.machine(node).process.now())]
    },
  }
}

type Scene = ReturnType<typeof scene>

/** The node of the session, and the steps before the client connects to the stale node c. */
const situations: [string, home: string, (scene: Scene, makeStale: () => void) => void][] = [
  ['the backlog moves with its client', 'a', (s, makeStale) => (makeStale(), s.publish())],
  ['the backlog is there already', 'c', (s, makeStale) => (s.publish(), makeStale())],
  ['messages arrive while the client is offline', 'c', (s, makeStale) => (makeStale(), s.publish())],
  ['messages arrive while the client is online', 'c', (s, makeStale) => (makeStale(), s.connect('c'), s.publish())],
  [
    'QoS 2 messages are in flight',
    'c',
    (s, makeStale) => {
      const client = s.connect('c', 'backend', false)
      s.publish('a', 2)
      client.drop()
      makeStale()
    },
  ],
  [
    'the other nodes have become unreachable',
    'c',
    (s, makeStale) => {
      s.publish()
      makeStale()
      s.cluster.partition(['a', 'b'], ['c'])
      s.cluster.run(20_000)
    },
  ],
]

test.for(situations.flatMap((row) => (['rules', 'groups'] as const).map((kind) => [kind, ...row] as const)))(
  'a node with stale %s keeps what it denies when %s',
  ([kind, , home, steps]) => {
    const s = scene(home)
    const alarms = s.watch('c')
    const watcher = s.connect('c', 'watcher')
    s.cluster.subscribe(watcher, '$dlq/#')
    steps(s, () => s.use('c', stale[kind]))
    const denied = s.connect('c')
    // A denied SUBSCRIBE must not remove the existing subscription.
    s.cluster.subscribe(denied, 'readings/#')

    const detail = expect.stringMatching(/nodes c and [ab] have different ACL rules or users$/) as string
    expect([denied.texts, watcher.texts]).toEqual([[], []])
    expect(s.letters('c')).toMatchObject(texts.map(() => ({ reason: 'not-allowed', client: 'backend', detail })))
    expect(alarms()).toMatchObject([{ alarm: 'dead-letters', text: detail }])

    s.cluster.heal()
    s.cluster.run(20_000)
    s.use('c', current)
    s.publish()
    expect(denied.texts).toEqual(texts)
    s.cluster.audit()
  },
)

test('a drain to a stale node loses no backlog', () => {
  const s = scene('a', ['a', 'c'])
  s.publish()
  s.use('c', stale.rules)
  s.cluster.machine('a').process.enter(() => s.cluster.node('a').drain(1000, () => {}))
  s.cluster.until(() => s.partsOf('a').sessions.size === 0)
  expect(s.connect('c').texts).toEqual([])
  expect(s.letters('c')).toHaveLength(texts.length)
})

test('a node that starts with stale rules while the others are down keeps what it denies', () => {
  const s = scene('c')
  s.publish()
  for (const node of ['a', 'b', 'c']) s.cluster.crash(node)
  s.configs.set('c', stale.rules)
  s.cluster.restart('c')
  s.cluster.until(() => s.cluster.machine('c').ready)
  expect(s.connect('c').texts).toEqual([])
  expect(s.letters('c')).toMatchObject(
    texts.map(() => ({ detail: expect.stringContaining('not yet compared') as string })),
  )
})

test('denied messages replace no dead letter, and their loss raises an alarm', () => {
  const s = scene('c')
  const alarms = s.watch('c')
  s.use('c', configWith({ topic: 'status/#', more: { deadLetters: { filters: ['other'], messages: 2 } } }))
  s.publish()
  const { lost, deadLetters } = s.partsOf('c').ledger
  expect([lost['dead-letters-full'], lost['not-allowed'] + deadLetters['not-allowed']]).toEqual([0, texts.length])
  expect(alarms()).toContainEqual(
    expect.objectContaining({ alarm: 'dropped', text: expect.stringContaining('different ACL rules') as string }),
  )
})

test.for([[['a', 'b', 'c']], [['a']]])('a revocation on all of %j keeps the backlog by default', ([names]) => {
  const s = scene('a', names)
  const alarms = s.watch('a')
  s.publish()
  for (const node of names!) s.use(node, stale.rules)
  expect(s.connect('a').texts).toEqual([])
  expect(s.letters('a')).toMatchObject(texts.map(() => ({ reason: 'not-allowed', client: 'backend' })))
  expect(alarms()).toMatchObject([{ alarm: 'dead-letters', reason: 'not-allowed', names: { client: 'backend' } }])
})

const subscribers: [string, copies: number, prepare: (s: Scene) => void][] = [
  ['an offline client', 1, () => {}],
  ['a connected client', 1, (s) => void s.connect('a')],
  ['a shared subscription', 2, (s) => void s.cluster.subscribe(s.connect('a'), '$share/g/readings/#')],
]
const ruleFor = (effect: string, actions: string[], topic: string) => ({
  effect,
  who: 'everybody',
  actions,
  topics: [topic],
})
const deliberate = {
  'a deny rule for the topic': configWith({ rules: [ruleFor('deny', ['receive'], 'readings/1')] }),
  'a deny rule for the whole filter': configWith({ rules: [ruleFor('deny', ['subscribe', 'receive'], 'readings/#')] }),
  'a narrow rule for receiving': configWith({
    topic: 'readings/2',
    rules: [ruleFor('allow', ['subscribe', 'shared'], '#')],
  }),
}

test.for(
  Object.entries(deliberate).flatMap(([how, config]) => subscribers.map((row) => [how, ...row, config] as const)),
)('a new message that %s withholds from %s is counted, without a letter or alarm', ([, , copies, prepare, config]) => {
  const s = scene('a', ['a'])
  const alarms = s.watch('a')
  prepare(s)
  s.use('a', config)
  s.publish()
  expect([s.letters('a'), alarms()]).toEqual([[], []])
  expect(s.partsOf('a').ledger.lost['not-allowed']).toBe(texts.length * copies)
  s.cluster.audit()
})

test.for(subscribers)('a typo in the rule of %s makes dead letters of new messages', ([, copies, prepare]) => {
  const s = scene('a', ['a'])
  const alarms = s.watch('a')
  prepare(s)
  s.use('a', configWith({ topic: 'reading/#' }))
  s.publish()
  expect(s.letters('a')).toMatchObject(Array(texts.length * copies).fill({ reason: 'not-allowed', client: 'backend' }))
  expect(alarms()).toMatchObject([{ alarm: 'dead-letters', reason: 'not-allowed', names: { client: 'backend' } }])
  expect(s.partsOf('a').ledger.lost['not-allowed']).toBe(0)
  s.cluster.audit()
})

test('a denied backlog that does not become dead letters raises an alarm', () => {
  const s = scene('a', ['a'])
  const alarms = s.watch('a')
  s.publish()
  s.use('a', configWith({ topic: 'status/#', more: { deadLetters: { filters: [] } } }))
  expect([s.connect('a').texts, s.letters('a')]).toEqual([[], []])
  expect(s.partsOf('a').ledger.lost['not-allowed']).toBe(texts.length)
  expect(alarms()).toMatchObject([{ alarm: 'dropped', reason: 'not-allowed', names: { client: 'backend' } }])
})
