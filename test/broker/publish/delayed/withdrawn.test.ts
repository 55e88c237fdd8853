import { expect, test } from 'vitest'
import { api } from '../../../../src/admin/api/index.ts'
import { replayOne } from '../../../../src/admin/api/resend.ts'
import type { Credentials } from '../../../../src/clients/access/identity.ts'
import type { Chain, LogIn } from '../../../../src/clients/access/login/chain.ts'
import { compileRules } from '../../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { SimOperator } from '../../../admin/sim-operator.ts'
import type { TestClusterOptions } from '../../../cluster/support/test-cluster.ts'
import { DestinationCluster } from '../../../destinations/destination-cluster.ts'
import { Topology } from '../../../protocols/amqp/support/bindings.ts'
import { amqpOf, connectTo, tableOf } from '../../../protocols/amqp/support/client.ts'
import { Deployment } from '../../../sim/replica/deployment.ts'

/** Accepts each name as a stored user. That of `ann@north` has the tenant `north`. */
const chain = {
  authenticate: ({ username: user = '' }: Credentials): LogIn => ({
    identity: { user, ...(user.endsWith('@north') && { tenant: 'north' }), source: 'users', storedSecret: '' },
  }),
} as unknown as Chain

const withBroker: NonNullable<TestClusterOptions['withBroker']> = (broker) => {
  amqpOf(broker)
  broker.parts.access.logIns = { chain, scram: undefined, separate: false }
}

function replicated(): Deployment {
  const site = new Deployment(['a', 'b', 'c'], { withBroker, joinsAll: true, destinations: new Map() })
  for (const machine of site.machines.values()) machine.start()
  site.until(() => site.ready.length === 3)
  return site
}

/** The operator and the queues are on `a`. The exchange `later` leads to `q`, whose dead-letter exchange leads to `failed`. */
function start(nodes: string | typeof replicated = 'a', tenant = '') {
  const operator = new SimOperator('a', () =>
    typeof nodes === 'string' ? new DestinationCluster(nodes, { withBroker, logIns: tenant !== '' }) : nodes(),
  )
  const { cluster: site, change } = operator
  site.run(4000)
  const user = `ann${tenant}`
  const users = () => operator.brokerOf('a').parts.collections.of('stored-users')
  users().set(user, { password: 'x' })
  const on = (node: string, username: string) => new Topology(connectTo(site, node, { username }).channel())
  const worker = () => on('a', `worker${tenant}`)
  const setup = worker().exchange('dlx', 'fanout').queue('failed').bind('failed', 'dlx')
  const given = tableOf({ 'x-delayed-type': 'direct' })
  setup.channel.call(methods.exchangeDeclare, { exchange: 'later', type: 'x-delayed-message', arguments: given })
  setup.queue('q', { 'x-dead-letter-exchange': 'dlx' }).bind('q', 'later', 'k').queue('cc').bind('cc', 'later', 'c')
  site.run(500)
  return {
    operator,
    site,
    change,
    worker,
    user,
    send: (text: string, node = 'a', delayMs = 5000) =>
      on(node, user).publish('later', 'k', text, { 'x-delay': delayMs, trace: 7, CC: ['c'] }),
    deleteUser: () => void users().delete(user),
    letters: async () => (await change(api.deadLetters.list, {})).items,
    replay: () => change(api.deadLetters.replayAll, { client: `$delayed/${user}` }),
  }
}

type Scene = ReturnType<typeof start>

function loseRule({ operator, user }: Scene): void {
  const actions = ['publish', 'subscribe', 'receive'] as const
  const rules = compileRules([
    { effect: 'deny', who: { users: [user] }, actions, topics: ['#', '$amqp/#'] },
    {
      effect: 'allow',
      who: { users: ['worker', 'worker@north'] },
      actions,
      topics: ['#', '$amqp/#', '$queue/#', '$dlq/#'],
    },
  ] as never)
  operator.brokerOf('a').replacePermissions({ policies: [rules], named: (name) => ({ user: name }) })
}

function ban({ operator, user }: Scene): void {
  operator.brokerOf('a').bans.stored.set('[null,"ann",null,null]', { user, reason: '', createdMs: 0 })
}

const changes = { 'is deleted': (scene: Scene) => scene.deleteUser(), 'loses a rule': loseRule, 'is banned': ban }

test.for([
  ['is deleted', ''],
  ['is deleted', '@north'],
  ['loses a rule', ''],
  ['is banned', ''],
] as const)('the job of a user who %s is kept for the operator alone (tenant "%s")', async ([how, tenant]) => {
  const scene = start('a', tenant)
  const { site, send, worker, letters, replay, user } = scene
  const watcher = site.client('a', 'w', { username: `worker${tenant}` })
  site.subscribe(watcher, '$dlq/#')
  expect(send('job')).toBe('ack')
  changes[how](scene)
  site.run(7000)
  expect([worker().take('q'), worker().take('failed'), watcher.texts]).toEqual([[], [], []])
  site.crash('a', 'power')
  site.restart('a')
  site.run(4000)
  expect(await letters()).toMatchObject([{ reason: 'withdrawn', client: `$delayed/${user}`, publisher: { user } }])
  expect(await replay()).toEqual({ messages: 1, remaining: 0 })
  site.crash('a', 'power')
  site.restart('a')
  site.run(4000)
  const got = worker().channel.get('q')!
  expect([got.text, got.headers.get('trace'), got.headers.get('x-delay')]).toEqual(['job', 7, -5000])
  expect([...got.headers.keys()].sort()).toEqual(['CC', 'trace', 'x-delay'])
  expect([worker().take('q'), worker().take('cc'), await letters()]).toEqual([[], ['job'], []])
})

test('a replay restores the retain flag and the lifetime of an MQTT message', async () => {
  const { operator, site, change, deleteUser, letters } = start()
  const { parts, publishing } = operator.brokerOf('a')
  const ann = site.client('a', 'c', { username: 'ann' })
  const publish = publishing.publish.bind(publishing)
  publishing.publish = (from, sent, id) =>
    publish(from, Object.assign(sent, { retain: true, expiresAtMs: parts.clock.now() + 60_000 }), id)
  site.publish(ann, '$delayed/600/door', ['open'])
  deleteUser()
  site.run(70_000)
  const { id } = (await letters())[0]!
  expect(await replayOne(change, { id })).toEqual({ recipient: 'door' })
  const late = (name: string): string[] => {
    const client = site.client('a', name, { username: 'worker' })
    site.subscribe(client, 'door')
    site.run(62_000)
    return client.texts
  }
  expect([late('first'), late('second'), await letters()]).toEqual([['open'], [], []])
})

test('a letter stays while no queue would get its job', async () => {
  const { site, send, worker, deleteUser, replay } = start()
  send('job')
  deleteUser()
  worker().unbind('q', 'later', 'k').unbind('cc', 'later', 'c')
  site.run(500)
  const { remaining, problem } = await replay()
  expect(remaining).toBe(1)
  expect(problem).toContain('no queue')
  worker().bind('q', 'later', 'k')
  expect([await replay(), worker().take('q')]).toEqual([{ messages: 1, remaining: 0 }, ['job']])
})

test('a cancellation keeps nothing', async () => {
  const { operator, site, change, send, letters } = start()
  send('cancelled')
  expect(await change(api.delayed.deleteAll, { user: 'ann' })).toEqual({ messages: 1 })
  site.run(7000)
  expect([operator.brokerOf('a').parts.delayed.size, await letters()]).toEqual([0, []])
})

test('the letters use the share of their user', () => {
  const { operator, site, send, deleteUser } = start()
  const { deadLetters } = operator.brokerOf('a').parts
  deadLetters.policy = { filters: ['#'], messages: 3, seconds: 600 }
  for (let count = 0; count < 5; count++) send('job')
  deleteUser()
  site.run(500)
  expect(deadLetters.countQuota.largest()?.owner).toContain('ann')
  expect(deadLetters.size).toBeLessThanOrEqual(3)
})

test('a crash at any moment leaves each job once', () => {
  for (const ms of [0, 1, 3, 10, 30, 100, 101, 103, 200]) {
    const { operator, site, send, deleteUser } = start()
    for (let count = 0; count < 3; count++) send('job', 'a', 600_000)
    deleteUser()
    site.run(ms)
    site.crash('a', 'power')
    site.restart('a')
    site.run(1000)
    const { delayed, deadLetters } = operator.brokerOf('a').parts
    expect([ms, delayed.size + deadLetters.size]).toEqual([ms, 3])
  }
})

test('the jobs of all nodes are kept, also those of a node that is taken over', { tags: ['slow'] }, async () => {
  const { site, send, worker, deleteUser, letters, replay } = start(replicated)
  for (const node of 'abc') send(node, node, 50_000)
  ;(site as Deployment).destroy('c')
  deleteUser()
  site.run(60_000)
  expect(await letters()).toHaveLength(3)
  expect(await replay()).toMatchObject({ messages: 3, remaining: 0 })
  site.run(1000)
  expect([worker().take('q').sort(), worker().take('cc').sort()]).toEqual([[...'abc'], [...'abc']])
})
