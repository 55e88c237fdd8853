import { describe, expect, test } from 'vitest'
import { Reason } from '../../src/base/message/reason.ts'
import { compileRules, type Rule } from '../../src/clients/access/rules/rules.ts'
import { Denied, type Hooks } from '../../src/clients/connections/hooks.ts'
import { defaultDeadLetterPolicy } from '../../src/destinations/dead-letters.ts'
import type { TestClusterOptions } from '../cluster/support/test-cluster.ts'
import { DestinationCluster, queue } from './destination-cluster.ts'

type Answer = () => ReturnType<NonNullable<Hooks['authorizeSubscribe']>>

const withBroker: NonNullable<TestClusterOptions['withBroker']> = ({ parts }) => {
  parts.deadLetters.policy = defaultDeadLetterPolicy
}
const persistent = { clean: false, expirySeconds: 10_000 }
const throwing = (error: Error) => (): never => {
  throw error
}

/** The offline client `phone` on node `a` has subscribed to `door/#` and `news`. The hook's answer for `door/#` can be changed. */
function start(nodes = 'a', tenant = '', qos: 1 | 2 = 1) {
  const state = { answer: (() => true) as Answer, asked: [] as string[] }
  const authorizeSubscribe: Hooks['authorizeSubscribe'] = (_, { filter }) => {
    state.asked.push(filter)
    return /door\/#$|^\$queue/.test(filter) ? state.answer() : true
  }
  const site = new DestinationCluster(nodes, { hooks: { authorizeSubscribe }, logIns: tenant !== '', withBroker })
  const user = tenant === '' ? {} : { username: `ann@${tenant}` }
  const resume = (node = 'a', more = {}) => site.client(node, 'phone', { ...persistent, ...user, ...more })
  const phone = resume()
  for (const filter of ['door/#', 'news']) site.subscribe(phone, filter, qos)
  phone.disconnect()
  const broker = (node = 'a') => site.machine(node).broker
  return {
    site,
    state,
    resume,
    broker,
    send: (topic: string, ...texts: string[]): void => {
      site.publish(site.client('a', 'sender', user), topic, texts, qos)
      site.run(200)
    },
    filters: (node = 'a') =>
      [...broker(node).sessions.values()]
        .filter(({ clientId }) => clientId.endsWith('phone'))
        .flatMap(({ subscriptions }) =>
          [...subscriptions.keys()].map((filter) => filter.replace(/^\$tenant\/\w+\//, '')),
        ),
    fates: (node = 'a') => ({
      letters: broker(node).ledger.deadLetters['not-allowed'],
      lost: broker(node).ledger.lostTotal,
    }),
  }
}

describe('a definite denial ends a resumed subscription, and its backlog becomes dead letters', () => {
  test.each<[string, Answer]>([
    ['false', () => false],
    ['null', () => null],
    ['Denied', throwing(new Denied())],
    ['an error with a reason', throwing(Object.assign(new Error('no'), { reason: Reason.notAuthorized }))],
  ])('%s', (_, answer) => {
    const { site, state, resume, send, filters, fates } = start()
    send('door/1', 'old')
    send('news', 'kept')
    state.answer = answer
    const phone = resume()
    send('door/1', 'new')
    expect([phone.texts, filters(), fates()]).toEqual([['kept'], ['news'], { letters: 1, lost: 0 }])
    site.audit()
  })

  test.each([
    ['after a restart', 'a', ''],
    ['on another node', 'b', ''],
    ['in a tenant', 'a', 'north'],
  ])('%s', (_, node, tenant) => {
    const { site, state, resume, send, filters, fates } = start('ab', tenant)
    send('door/1', 'old')
    site.restart('a')
    site.run(10_000)
    state.answer = () => false
    state.asked.length = 0
    const phone = resume(node)
    send('door/1', 'new')
    send('news', 'kept')
    expect([phone.texts, filters(node), fates(node).letters]).toEqual([['kept'], ['news'], 1])
    const prefix = tenant && `$tenant/${tenant}/`
    expect(state.asked.toSorted()).toEqual([`${prefix}door/#`, `${prefix}news`])
  })

  test('with a backlog of several steps', () => {
    const { site, state, resume, send, filters, fates } = start()
    send('door/1', ...Array.from({ length: 2500 }, String))
    send('news', 'kept')
    state.answer = () => false
    const phone = resume()
    site.run(1000)
    expect([phone.texts, filters(), fates()]).toEqual([['kept'], ['news'], { letters: 2500, lost: 0 }])
  })

  test('but not messages that another subscription matches', () => {
    const { site, state, resume, send } = start()
    const before = resume()
    site.subscribe(before, 'door/own')
    before.disconnect()
    send('door/own', 'own')
    send('door/other', 'other')
    state.answer = () => false
    const phone = resume()
    site.run(200)
    expect(phone.texts).toEqual(['own'])
  })

  test('and the packet ID of a QoS 2 message in flight is released', () => {
    const { site, state, resume, send, broker } = start('a', '', 2)
    const before = resume('a', { acks: false })
    send('door/1', 'in flight')
    before.drop()
    state.answer = () => false
    const phone = site.dial('a', 'phone', persistent)
    const packets: string[] = []
    phone.onPacket = ({ cmd }) => packets.push(cmd)
    site.run(1000)
    expect([packets, broker().sessions.get('phone')!.pending]).toEqual([['connack', 'pubrel'], 0])
    site.audit()
  })
})

describe.each<[string, Answer]>([
  ['times out', () => new Promise(() => {})],
  ['reports an outage', throwing(new Denied(Reason.serverUnavailable))],
  ['reports a quota', throwing(new Denied(Reason.quotaExceeded))],
  ['throws', throwing(new Error('no database'))],
  ['returns nothing', () => undefined],
])('while the hook %s, a resumed subscription delivers and loses nothing', (_, failure) => {
  function suspended() {
    const scene = start()
    scene.send('door/1', 'old')
    scene.state.answer = failure
    const phone = scene.resume()
    scene.send('door/1', 'new')
    scene.site.run(20_000)
    expect([phone.state, phone.texts, scene.fates()]).toEqual(['connected', [], { letters: 0, lost: 0 }])
    return { ...scene, phone }
  }

  test.each([true, false])('until the hook returns %s', (isAllowed) => {
    const { site, state, phone, send, fates } = suspended()
    send('news', 'later')
    state.answer = () => isAllowed
    site.run(40_000)
    expect([phone.texts, fates().letters]).toEqual(isAllowed ? [['old', 'new', 'later'], 0] : [['later'], 2])
    site.audit()
  })

  test('until a SUBSCRIBE is allowed', () => {
    const { site, state, phone } = suspended()
    state.answer = () => true
    site.subscribe(phone, 'door/#', 1)
    site.run(100)
    expect(phone.texts).toEqual(['old', 'new'])
  })

  test('and UNSUBSCRIBE does not release its backlog', () => {
    const { site, phone, fates } = suspended()
    phone.unsubscribe('door/#')
    site.run(40_000)
    expect([phone.texts, fates().letters]).toEqual([[], 2])
  })
})

test('a message for a suspended subscription waits although the queue is empty, and others pass', () => {
  const { site, state, resume, send } = start()
  state.answer = () => undefined
  const phone = resume()
  send('news', 'first')
  send('door/1', 'second')
  expect(phone.texts).toEqual(['first'])
  state.answer = () => true
  site.run(5000)
  expect(phone.texts).toEqual(['first', 'second'])
})

test.each([true, false])('a resumed consumer gets no job until the hook returns %s', (isAllowed) => {
  const { site, state, resume, send } = start()
  site.configure(queue)
  const before = resume()
  site.subscribe(before, queue, 1)
  before.disconnect()
  state.answer = () => undefined
  const phone = resume()
  send('t/1', 'job')
  expect(phone.texts).toEqual([])
  state.answer = () => isAllowed
  site.run(5000)
  expect(phone.texts).toEqual(isAllowed ? ['job'] : [])
})

test.each<[string, Answer, delivered: string[], stays: boolean]>([
  ['a denial', () => false, [], false],
  ['a timeout', () => new Promise(() => {}), ['new'], true],
  ['a quota', throwing(new Denied(Reason.quotaExceeded)), ['new'], true],
  ['no result', () => undefined, [], true],
])('a repeated SUBSCRIBE that is rejected with %s', (_, answer, delivered, stays) => {
  const { site, state, resume, send, filters } = start()
  const phone = resume()
  state.answer = answer
  phone.subscribe('door/#', 1)
  site.run(6000)
  send('door/1', 'new')
  expect(phone.granted).toBeGreaterThanOrEqual(0x80)
  expect([phone.texts, filters().includes('door/#')]).toEqual([delivered, stays])
})

test.each<[Rule['actions'], stays: boolean]>([
  [['subscribe'], false],
  [['subscribe', 'receive'], true],
])('an ACL rule that denies %j stops a resumed subscription, and ends it at the next SUBSCRIBE', (actions, stays) => {
  const { site, resume, send, filters, fates, broker } = start()
  send('door/1', 'old')
  const rules: Rule[] = [
    { effect: 'allow', who: { everybody: true }, actions: ['publish', 'subscribe', 'receive'], topics: ['#'] },
    { effect: 'deny', who: { everybody: true }, actions, topics: ['door/#'] },
  ]
  broker().replacePermissions({ policies: [compileRules(rules)], named: (user) => ({ user }) })
  const phone = resume()
  site.run(200)
  expect([phone.texts, fates().letters, filters().includes('door/#')]).toEqual([[], 1, stays])
  phone.subscribe('door/#', 1)
  site.run(200)
  expect(filters()).toEqual(['news'])
})
