import { expect, test } from 'vitest'
import type { WatchedNode } from '../../../src/admin/alarms/alarms.ts'
import { LossAlarms } from '../../../src/admin/alarms/losses.ts'
import { api } from '../../../src/admin/api/index.ts'
import { replayOne } from '../../../src/admin/api/resend.ts'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import { defaultDeadLetterPolicy } from '../../../src/destinations/dead-letters.ts'
import type { Config } from '../../../src/node/config/config.ts'
import { SimOperator } from '../../admin/sim-operator.ts'
import type { SessionOptions } from '../../cluster/support/client.ts'
import { assemblyOf, redefine, parseConfig, skipPasswords } from '../../cluster/support/node.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { passwordLine } from '../../node/kit.ts'

const password = passwordLine('ann', 'pw').trim().slice('ann:'.length)

/** @param topic where the meters may publish */
function configWith(topic: string, more = {}, names = ['meter', 'other', 'backend']): Config {
  const permissions = [
    { effect: 'allow', who: 'everybody', actions: ['publish', 'retain'], topics: [topic] },
    { effect: 'allow', who: 'everybody', actions: ['subscribe', 'receive'], topics: ['#', '$dlq/#'] },
  ]
  const users = JSON.stringify({ users: Object.fromEntries(names.map((name) => [name, { password }])) })
  return parseConfig({ auth: { users: '/users.yaml' }, permissions, ...more }, { '/users.yaml': users })
}

function start(options: { nodes?: string[]; config?: Config; hooks?: Hooks } = {}) {
  const { nodes = ['a'], hooks = {} } = options
  let config = options.config ?? configWith('typo/#')
  const operator = new SimOperator('a', () => new TestCluster(nodes, { configOf: () => config, hooks }))
  const { cluster, change } = operator
  const parts = (node = 'a') => cluster.machine(node).broker.parts
  const connect = (id: string, options?: SessionOptions, node = 'a') => {
    const client = cluster.client(node, id, { version: 4, username: id, password: 'pw', ...options })
    cluster.run(500)
    return client
  }
  const watch = (filter = '#') => {
    const backend = connect(`backend-${filter}`, { username: 'backend' })
    cluster.subscribe(backend, filter)
    return backend
  }
  return {
    cluster,
    change,
    parts,
    connect,
    watch,
    use(next: Config): void {
      config = next
      for (const node of nodes) {
        const { process, broker } = cluster.machine(node)
        process.enter(() => redefine(broker, next))
        skipPasswords(assemblyOf(broker), false)
      }
      cluster.run(500)
    },
    letters: (node = 'a') => [...parts(node).deadLetters.numbers()].map((id) => parts(node).deadLetters.letter(id)!),
    async replay() {
      const result = await change(api.deadLetters.replayAll, { reason: 'publish-denied' })
      cluster.run(500)
      return result
    },
  }
}

test.for([1, 2] as const)('a denied message with QoS %i is kept, and published once it is allowed', async (qos) => {
  const s = start()
  const watcher = new LossAlarms({} as WatchedNode, s.parts())
  const alarms = () => [...watcher.problems(s.parts().clock.now())]
  const [backend, monitor, meter] = [s.watch(), s.watch('$dlq/#'), s.connect('meter')]
  s.cluster.publish(meter, 'readings/1', ['1', '2'], qos)
  const letter = { reason: 'publish-denied', client: '$denied/meter', publisher: { client: 'meter', user: 'meter' } }
  expect(s.letters()).toMatchObject([letter, letter])
  expect(alarms()).toMatchObject([{ alarm: 'dead-letters', reason: 'publish-denied', names: { client: 'meter' } }])

  expect(await s.replay()).toMatchObject({ remaining: 2, problem: expect.stringContaining('still denied') as string })
  const toBackend = { all: true, toClient: 'backend-#' }
  expect(await s.change(api.deadLetters.replayAll, toBackend)).toMatchObject({ messages: 0, remaining: 2 })
  await expect(replayOne(s.change, { id: 0 })).rejects.toThrow('still denied')
  expect(await replayOne(s.change, { id: 0 }, 'backend-#')).toHaveProperty('problem')
  expect(backend.texts).toEqual([])

  meter.disconnect()
  s.use(configWith('readings/#'))
  expect(await s.replay()).toEqual({ messages: 2, remaining: 0 })
  expect([backend.texts, monitor.texts, s.letters(), alarms()]).toEqual([['1', '2'], [], [], []])
  s.cluster.audit()
})

test.for([
  ['MQTT 5 reports the denial', 5, 1, {}],
  ['QoS 0 has no acknowledgement', 4, 0, {}],
  ['deadLetters.filters excludes the topic', 4, 1, { deadLetters: { filters: ['other/#'] } }],
] as const)('no dead letter: %s', ([, version, qos, more]) => {
  const s = start({ config: configWith('typo/#', more) })
  s.connect('meter', { version }).publish('readings/1', 'x', qos)
  s.cluster.run(500)
  expect([s.parts().ledger.refused, s.letters()]).toEqual([1, []])
})

test('a message that is too large to keep raises the alarm for dropped messages', () => {
  const s = start()
  const watcher = new LossAlarms({} as WatchedNode, s.parts())
  s.cluster.publish(s.connect('meter'), 'readings/1', ['x'.repeat(2 ** 20)])
  expect([s.letters(), [...watcher.problems(0)]]).toMatchObject([[], [{ alarm: 'dropped', reason: 'publish-denied' }]])
})

test('the backlog of a gateway is kept whole', () => {
  const s = start()
  s.cluster.publish(s.connect('meter'), 'readings/1', Array(3000).fill('x'))
  expect(s.parts().deadLetters.size).toBe(3000)
})

test('a client that keeps sending denied messages replaces only its own letters, with an alarm', () => {
  const s = start({ config: configWith('typo/#', { deadLetters: { messages: 400 } }) })
  const watcher = new LossAlarms({} as WatchedNode, s.parts())
  s.cluster.publish(s.connect('other'), 'readings/1', ['of another user'])
  s.cluster.publish(s.connect('quiet', { username: 'meter' }), 'readings/1', ['of another client'])
  s.cluster.publish(s.connect('meter'), 'readings/1', Array(150).fill('x'))
  const letters = s.letters().map(({ publisher }) => publisher!.client)
  expect(letters.slice(0, 3)).toEqual(['other', 'quiet', 'meter'])
  expect(letters.length).toBeLessThanOrEqual(100)
  expect(letters.length + s.parts().ledger.lost['dead-letters-full']).toBe(152)
  expect([...watcher.problems(s.parts().clock.now())]).toContainEqual(
    expect.objectContaining({ alarm: 'dropped', reason: 'dead-letters-full' }),
  )
  expect(s.parts().deadLetters.countQuota.used).toBe(0)
})

test.for(['alone', 'with a replica'])('denied messages cause no sync of their own on a node %s', (kind) => {
  const cluster = kind === 'alone' ? new TestCluster(['a']) : new Deployment(['a', 'b', 'c'], { joinsAll: true })
  if (cluster instanceof Deployment) {
    for (const machine of cluster.machines.values()) machine.start()
    cluster.until(() => cluster.ready.length === 3)
  }
  const { parts } = cluster.machine('a').broker
  parts.deadLetters.policy = defaultDeadLetterPolicy
  const meter = cluster.client('a', 'meter', { version: 4 })
  cluster.publish(meter, '$SYS/reserved', ['first'])
  cluster.run(10_000)
  const syncs = new Set<number>()
  for (let count = 0; count < 20; count++) {
    cluster.publish(meter, '$SYS/reserved', ['x'])
    cluster.run(50)
    syncs.add(parts.store.durable)
  }
  expect(parts.deadLetters.size).toBe(21)
  // The node has periodic syncs, which the letters share.
  expect(syncs.size).toBeLessThan(5)
  const last = parts.deadLetters.lsnOf(20)
  expect(parts.store.written).toBeGreaterThan(last)
  cluster.until(() => parts.store.durable > last)
  expect(cluster.persistentSubscriber('a', 'reader', 'a').granted).toBe(2)
})

test('after a restart, the message of a removed user stays unpublished', async () => {
  const s = start()
  for (const user of ['meter', 'other']) s.cluster.publish(s.connect(user), 'readings/1', [user])
  s.cluster.run(500)
  s.use(configWith('readings/#', {}, ['other', 'backend']))
  s.cluster.crash('a')
  s.cluster.restart('a')
  s.cluster.run(5000)
  const backend = s.watch()
  expect(await s.replay()).toMatchObject({ messages: 1, remaining: 1 })
  expect(backend.texts).toEqual(['other'])
})

test('a hook decides again, and only for a client that is connected', async () => {
  let isOpen = false
  const hooks: Hooks = { authorizePublish: (_, { stored }) => isOpen || stored === true }
  const s = start({ config: configWith('#'), hooks })
  const [backend, meter] = [s.watch(), s.connect('meter')]
  s.cluster.publish(meter, 'readings/1', ['1'])
  expect(await s.replay()).toMatchObject({ problem: expect.stringContaining('still denied') as string })
  meter.disconnect()
  s.cluster.run(500)
  isOpen = true
  expect(await s.replay()).toMatchObject({ problem: expect.stringContaining('must be connected') as string })
  s.connect('meter')
  expect([await s.replay(), backend.texts]).toEqual([{ messages: 1, remaining: 0 }, ['1']])
})

test('a replay replaces an older retained message, but not a newer one', async () => {
  const s = start({ config: configWith('#') })
  const meter = s.connect('meter')
  const retain = (text: string, ...topics: string[]): void => {
    for (const topic of topics) meter.publish(topic, text, 1, { retain: true })
    s.cluster.run(500)
  }
  retain('before', 'old', 'new')
  s.use(configWith('typo/#'))
  for (const text of ['denied 1', 'denied 2']) retain(text, 'old', 'new', 'none')
  s.use(configWith('#'))
  retain('after', 'new')
  expect(await s.replay()).toEqual({ messages: 6, remaining: 0 })
  const retained = (topic: string) => Buffer.from(s.parts().retained.get(topic)!.payload()).toString()
  expect(['old', 'new', 'none'].map(retained)).toEqual(['denied 2', 'after', 'denied 2'])
})

test('a delayed message waits again after its replay', async () => {
  const s = start()
  const backend = s.watch()
  s.cluster.publish(s.connect('meter'), '$delayed/20/readings/1', ['1'])
  s.use(configWith('readings/#'))
  expect([await s.replay(), backend.texts]).toEqual([{ messages: 1, remaining: 0 }, []])
  s.cluster.run(21_000)
  expect(backend.received).toMatchObject([{ topic: 'readings/1', text: '1' }])
})

test('a letter that a drain has moved is still authorized', async () => {
  const s = start({ nodes: ['a', 'b'] })
  const meter = s.connect('meter', {}, 'b')
  s.cluster.publish(meter, 'readings/1', ['1'])
  meter.disconnect()
  s.cluster.machine('b').process.enter(() => s.cluster.node('b').drain(1000, () => {}))
  s.cluster.until(() => s.letters('b').length === 0)
  const backend = s.watch()
  await expect(replayOne(s.change, { id: 0, node: 'a' })).rejects.toThrow('still denied')
  s.use(configWith('readings/#'))
  await replayOne(s.change, { id: 0, node: 'a' })
  s.cluster.run(500)
  expect(backend.texts).toEqual(['1'])
})
