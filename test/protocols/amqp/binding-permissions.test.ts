import { expect, test } from 'vitest'
import { compileRules } from '../../../src/clients/access/rules/rules.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { Topology } from './support/bindings.ts'
import { amqpOf, connectTo, startAmqp } from './support/client.ts'

type Rule = Parameters<typeof compileRules>[0][number]
type Action = (amqp: Topology) => unknown

const allow = (actions: Rule['actions'], ...topics: string[]): Rule => ({
  effect: 'allow',
  who: { everybody: true },
  actions,
  topics,
})
const read = (...topics: string[]): Rule => allow(['subscribe', 'receive'], ...topics)
const write = (...topics: string[]): Rule => allow(['publish'], ...topics)
const hide = (...topics: string[]): Rule => ({ ...allow(['receive'], ...topics), effect: 'deny' })
const deleteX: Action = ({ channel }) => channel.call(methods.exchangeDelete, { exchange: 'x' })

test.for<[string, Action, allowing: Rule[], denying: Rule[]]>([
  [
    'a consumer declares an exchange',
    (amqp) => amqp.exchange('new'),
    [read('$amqp/new/#')],
    [read('$amqp/new/a', '#')],
  ],
  ['a producer declares an exchange', (amqp) => amqp.exchange('new'), [write('$amqp/new/#')], [write('$amqp/new')]],
  [
    'a hashed message has a new topic',
    (amqp) => amqp.exchange('h', 'x-consistent-hash').bind('q', 'h', '1'),
    [read('$queue/#', '$amqp/#')],
    [read('$queue/#', '$amqp/#'), hide('$amqp/h/key')],
  ],
  ['deleting an exchange', deleteX, [write('$amqp/x/#')], [write('$amqp/x/a/#'), read('$amqp/#')]],
  [
    'an exchange publishes to its alternate exchange',
    ({ channel }) =>
      channel.call(methods.exchangeDeclare, {
        exchange: 'new',
        type: 'direct',
        arguments: new Map([['alternate-exchange', 'amq.topic']]),
      }),
    [write('$amqp/new/#', '#')],
    [write('$amqp/new/#', 'a/#'), read('#')],
  ],
  [
    'two rules can cover the keys of an exchange',
    (amqp) => amqp.bind('q', 'x', '#'),
    [read('$queue/q', '$amqp/x', '$amqp/x/+/#')],
    [read('$queue/q', '$amqp/x/+/#')],
  ],
  [
    'a dead-letter exchange reveals all that a binding brings',
    (amqp) => amqp.bind('retried', 'amq.topic', 'a.#'),
    [read('$queue/#', '#'), hide('b/#')],
    [read('$queue/#', '#'), hide('a/key')],
  ],
  [
    'a dead-letter exchange reveals all that links bring',
    (amqp) => amqp.bind('retried', 'fed'),
    [read('$queue/#', '$amqp/#', '#')],
    [read('$queue/#', '$amqp/#', '#'), hide('secret/key')],
  ],
  [
    'a binding may bring hidden topics to a queue without a dead-letter exchange',
    (amqp) => amqp.bind('q', 'amq.topic', 'a.#'),
    [read('$queue/#', '#'), hide('a/key')],
    [read('$queue/#')],
  ],
  [
    'a link can lead to a dead-letter exchange',
    (amqp) => amqp.link('amq.topic', 'x', 'a.#'),
    [write('$amqp/#'), read('#')],
    [write('$amqp/#'), read('#'), hide('a/key')],
  ],
  [
    'a binding reads its filter',
    (amqp) => amqp.bind('q', 'x', 'a.*'),
    [read('$queue/q', '$amqp/x/a/+')],
    [read('$queue/q', '$amqp/x/a/b')],
  ],
  ['a binding uses its queue', (amqp) => amqp.bind('q', 'x'), [write('$queue/q'), read('$amqp/#')], [read('$amqp/#')]],
  [
    'an unbind needs to read the queue',
    (amqp) => amqp.unbind('q', 'x'),
    [read('$queue/q', '$amqp/#')],
    [write('$queue/q'), read('$amqp/#')],
  ],
  [
    'an inner # reads all topics',
    (amqp) => amqp.bind('q', 'amq.topic', '#.a'),
    [read('$queue/q', '#')],
    [read('$queue/q', '+/a')],
  ],
  [
    'a binding reads through links',
    (amqp) => amqp.bind('q', 'fed'),
    [read('$queue/q', '$amqp/#', 'secret/#')],
    [read('$queue/q', '$amqp/#')],
  ],
  [
    'a link reads its source',
    (amqp) => amqp.link('amq.topic', 'x', 'a'),
    [write('$amqp/#'), read('a')],
    [write('$amqp/#')],
  ],
  [
    'a link reads through links',
    (amqp) => amqp.link('fed', 'x'),
    [write('$amqp/#'), read('$amqp/#', 'secret/#')],
    [write('$amqp/#'), read('$amqp/#')],
  ],
  [
    'a link changes its destination',
    (amqp) => amqp.link('x', 'fed'),
    [read('$amqp/x/#'), write('$amqp/fed/#')],
    [read('$amqp/#')],
  ],
])('%s', ([, action, allowing, denying]) => {
  const { server, connect } = startAmqp()
  const open = (): Topology => new Topology(connect().channel())
  open().queue('q').exchange('x', 'topic').exchange('fed', 'fanout').link('amq.topic', 'fed', 'secret.#')
  open().channel.call(methods.queueDeclare, { queue: 'retried', arguments: new Map([['x-dead-letter-exchange', 'x']]) })
  const runWith = (rules: Rule[]) => () => {
    server.broker.replacePermissions({ policies: [compileRules(rules)], named: (user) => ({ user }) })
    action(open())
  }
  expect(runWith(denying)).toThrow(/^403 .*no permission/)
  expect(runWith(allowing)).not.toThrow()
})

test('the hook is asked about each filter of a binding', () => {
  const asked: string[] = []
  let denied = ''
  const authorizeSubscribe = (_: unknown, { filter }: { filter: string }): boolean =>
    asked.push(filter) > 0 && filter !== denied
  const amqp = new Topology(startAmqp({ hooks: { authorizeSubscribe } }).connect().channel())
  amqp.queue('q').exchange('x').link('amq.topic', 'x', 'a.*')
  denied = 'a/+'
  expect(() => amqp.bind('q', 'x', 'k')).toThrow(/^403 .*a\/\+/)
  expect(asked.slice(-3)).toEqual(['$amqp/x/k', 'a/+', '$queue/q'])
})

test('each tenant has its own exchanges, and its bindings count as its subscriptions', () => {
  const cluster = new TestCluster(['a'], { withBroker: amqpOf, logIns: true })
  const open = (username: string): Topology => new Topology(connectTo(cluster, 'a', { username }).channel())
  const [north, south] = [open('ann@north'), open('bob@south')]
  north.exchange('x', 'fanout').queue('q').bind('q', 'x').link('amq.topic', 'x', '#')
  expect(south.hasExchange('x')).toBe(false)
  south.exchange('x', 'direct').queue('q')
  const answers = [north, south].flatMap((amqp) => [amqp.publish('x', '1'), amqp.publish('amq.topic', '2')])
  expect(answers).toEqual(['ack', 'ack', 'return', 'return'])
  const tenant = cluster.machine('a').broker.tenants.get('north')
  tenant.limits = { ...tenant.limits, subscriptions: 2 }
  north.bind('q', 'x', 'second')
  expect(() => open('ann@north').bind('q', 'x', 'third')).toThrow(/^406 .*2 subscriptions/)
  north.unbind('q', 'x', 'second')
  expect([north.take('q'), south.take('q')]).toEqual([['1', '2'], []])
})
