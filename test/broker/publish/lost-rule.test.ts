import { expect, test } from 'vitest'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import { assemblyOf, parseConfig, redefine, skipPasswords } from '../../cluster/support/node.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { passwordLine } from '../../node/kit.ts'

const password = passwordLine('ann', 'pw').trim().slice('ann:'.length)
const users = JSON.stringify({ users: { meter: { password }, worker: { password }, spare: { password } } })

const rule = (topic: string, actions = ['read', 'shared'], effect = 'allow', user = 'worker') => ({
  effect,
  who: { users: [user] },
  actions,
  topics: [topic],
})
const correct = [rule('devices/#')]
const typo = [rule('device/#')]
const typoInSubscribe = [rule('device/#'), rule('#', ['receive'])]

function start(nodes: string[], more = {}, hooks: Hooks = {}) {
  const others = [rule('#', ['write'], 'allow', 'meter'), rule('#', undefined, 'allow', 'spare')]
  const configWith = (rules: object[]) =>
    parseConfig(
      { auth: { users: '/users.yaml' }, permissions: [...others, ...rules], ...more },
      { '/users.yaml': users },
    )
  let config = configWith(correct)
  const cluster = new TestCluster(nodes, { configOf: () => config, hooks })
  const connect = (node: string, id: string, username = id, filter?: string) => {
    const client = cluster.client(node, id, { username, password: 'pw', clean: false, expirySeconds: 10_000 })
    cluster.run(500)
    if (filter !== undefined) client.subscribe(filter, 1)
    cluster.run(500)
    return client
  }
  const meter = connect('a', 'meter')
  return {
    cluster,
    connect,
    use(rules: object[]): void {
      config = configWith(rules)
      for (const node of nodes) {
        const { process, broker } = cluster.machine(node)
        process.enter(() => redefine(broker, config))
        skipPasswords(assemblyOf(broker), false)
      }
      cluster.run(10_000)
    },
    send(texts: string[], qos: 1 | 2 = 1): void {
      cluster.publish(meter, 'devices/1', texts, qos)
      cluster.run(10_000)
    },
    letters: () => nodes.reduce((sum, node) => sum + cluster.machine(node).broker.parts.deadLetters.size, 0),
    filters: () => [...cluster.machine('a').broker.sessions.get('worker')!.subscriptions.keys()],
  }
}

const automatic = { autoSubscribe: [{ who: { users: ['worker'] }, filter: 'devices/#', qos: 1 }] }

test.for([
  ['subscribes again', typo, 'devices/#', true],
  ['subscribes again to a shared subscription', typo, '$share/g/devices/#', true],
  ['has an automatic subscription', typo, undefined, false],
  ['may still receive, and subscribes again', typoInSubscribe, 'devices/#', true],
  ['may still receive, and only resumes', typoInSubscribe, 'devices/#', false],
  ['has lost only the action shared', [rule('devices/#', ['read'])], '$share/g/devices/#', true],
] as const)('after a typo, messages are kept for a client that %s', ([, rules, filter, repeats]) => {
  const s = start(['a'], filter === undefined ? automatic : {})
  s.connect('a', 'worker', 'worker', filter).disconnect()
  s.send(['queued'])
  s.use([...rules])
  const worker = s.connect('a', 'worker', 'worker', repeats ? filter : undefined)
  s.send(['denied'])
  expect([worker.texts, s.letters()]).toEqual([[], 2])
  s.use(correct)
  s.send(['later'])
  expect([worker.texts, s.letters()]).toEqual([['later'], 2])
  s.cluster.audit()
})

test.for(['subscribe', 'receive', 'shared'])('a rule that denies %s ends a repeated subscription', (action) => {
  const s = start(['a'])
  s.connect('a', 'worker', 'worker', '$share/g/devices/#').disconnect()
  s.use([rule('devices/#', [action], 'deny')])
  s.connect('a', 'worker', 'worker', '$share/g/devices/#')
  s.send(['denied'])
  expect([s.filters(), s.letters()]).toEqual([[], 0])
})

test('a hook ends a subscription that has lost its rule', () => {
  let isAllowed = true
  const s = start(['a'], {}, { authorizeSubscribe: () => isAllowed })
  s.connect('a', 'worker', 'worker', 'devices/#').disconnect()
  s.use(typoInSubscribe)
  isAllowed = false
  s.connect('a', 'worker')
  expect(s.filters()).toEqual([])
})

test('the reader of a stream keeps its offset through a typo', () => {
  const s = start(['a'], { streams: { log: { filter: 'devices/#' } } })
  const rules = [...correct, rule('$stream/log')]
  s.use(rules)
  s.connect('a', 'worker', 'worker', '$stream/log').disconnect()
  s.use([...correct, rule('$stream/lgo')])
  const denied = s.connect('a', 'worker', 'worker', '$stream/log')
  s.send(['during'])
  denied.disconnect()
  s.use(rules)
  expect([denied.texts, s.connect('a', 'worker', 'worker', '$stream/log').texts]).toEqual([[], ['during']])
})

test.for([
  ['b', 1],
  ['b', 2],
  ['bc', 1],
  ['ab', 1],
  ['abc', 2],
] as const)('after a typo, shared messages are kept for workers on the nodes %s, QoS %i', ([nodes, qos]) => {
  const s = start(['a', 'b', 'c'])
  const workers = nodes.split('').map((node) => s.connect(node, `worker-${node}`, 'worker', '$share/g/devices/#'))
  const texts = () => workers.flatMap((worker) => worker.texts).sort()
  s.use(typo)
  s.send(['1', '2', '3'], qos)
  expect([texts(), s.letters()]).toEqual([[], 3])
  s.use(correct)
  s.send(['later'], qos)
  expect([texts(), s.letters()]).toEqual([['later'], 3])
})

test.for([
  ['takes the messages', [], ['1', '2', '3', '4'], 0],
  ['has a deny rule', [rule('devices/1', ['receive'], 'deny', 'spare')], [], 4],
  ['and the worker have a deny rule', ['spare', 'worker'].map((user) => rule('#', ['receive'], 'deny', user)), [], 0],
] as const)('a member on a third node %s', ([, rules, texts, letters]) => {
  const s = start(['a', 'b', 'c'])
  const spare = s.connect('b', 'spare', 'spare', '$share/g/devices/#')
  s.connect('c', 'worker', 'worker', '$share/g/devices/#')
  s.use([...typo, ...rules])
  s.send(['1', '2', '3', '4'])
  expect([spare.texts.toSorted(), s.letters()]).toEqual([texts, letters])
})

test('a stored message that two nodes deny is not sent to them forever', () => {
  const s = start(['a', 'b', 'c'])
  for (const node of ['b', 'c']) s.connect(node, `worker-${node}`, 'worker', '$share/g/devices/#')
  s.use([...correct, rule('devices/1', ['receive'], 'deny')])
  s.send(['denied'], 2)
  expect([s.cluster.node('a').forwarding.unserved, s.letters()]).toEqual([1, 0])
})

test.for([true, false])('a rewritten subscription outlasts a typo; it is repeated: %s', (repeats) => {
  const s = start(['a'], { rewrite: [{ from: 'old/#', to: 'devices/$1' }] })
  s.connect('a', 'worker', 'worker', 'old/#').disconnect()
  s.use(typo)
  const worker = s.connect('a', 'worker', 'worker', repeats ? 'old/#' : undefined)
  s.send(['denied'])
  s.use(correct)
  s.send(['later'])
  expect([worker.texts, s.letters()]).toEqual([['later'], 1])
})
