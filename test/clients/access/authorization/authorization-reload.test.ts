import { beforeEach, describe, expect, test } from 'vitest'
import { Decisions } from '../../../../src/clients/access/rules/decisions.ts'
import { actions, compileRules, type Rule } from '../../../../src/clients/access/rules/rules.ts'
import type { PolicySet } from '../../../../src/clients/access/authorization/authorization.ts'
import { patch } from '../../../sim/patch.ts'
import { InProcessBroker } from '../../../support/in-process-broker.ts'

// The cost of a reload of rules, and when the new rules take effect.

const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }
const will = { topic: 'secret', payload: Buffer.from('gone'), qos: 0, retain: false, properties: {} } as const
const others: Rule = { effect: 'allow', who: { everybody: true }, actions: ['publish', 'receive'], topics: ['open'] }

/** Records when permissions are computed for a session. */
let given: string[]
beforeEach(() => (given = []))

function policySet(...rules: Rule[]): PolicySet {
  return {
    policies: rules.length === 0 ? [] : [compileRules(rules)],
    named: (user) => {
      given.push(user)
      return { user }
    },
  }
}

/** Offline sessions, each with one queued message. */
function brokerWithOfflineSessions(count: number): InProcessBroker {
  const server = new InProcessBroker({ hooks: { authenticate: () => true }, policySet: policySet() })
  for (let at = 0; at < count; at++) {
    const client = server.client(`c${at}`, { ...kept, username: `u${at}` }).subscribe('#', 1)
    client.discardPackets()
    client.close()
  }
  server.client('first').publish('secret', 'x', { qos: 1, messageId: 1 })
  return server
}

test('a reload updates a thousand sessions per tick, each of them once', { tags: 'slow' }, () => {
  const server = brokerWithOfflineSessions(3500)
  given = []
  server.broker.replacePermissions(policySet(others))
  expect(given).toEqual([])
  for (const sum of [1000, 2000, 3000]) {
    server.advance(100)
    expect(given.length).toBeGreaterThan(sum - 100)
    expect(given.length).toBeLessThanOrEqual(sum)
  }
  server.advance(1000)
  expect(new Set(given).size).toBe(3500)
  expect(given).toHaveLength(3500)
})

test('a reload during another one applies its rules to every session', () => {
  const server = brokerWithOfflineSessions(1500)
  server.broker.replacePermissions(policySet(others))
  server.advance(100)
  given = []
  server.broker.replacePermissions(policySet())
  server.advance(1000)
  expect([given.length, new Set(given).size]).toEqual([1500, 1500])
})

test('caches a permission for the same publisher, subscriber and topic, until a reload', () => {
  const all: Rule = { effect: 'allow', who: { everybody: true }, actions, topics: ['#'] }
  const except: Rule = { ...all, effect: 'deny', topics: ['secret'] }
  const server = new InProcessBroker({ policySet: policySet(all, except) })
  const [from, to] = [server.client('from'), server.client('to').subscribe('#', 1)]
  const asked: string[] = []
  const undo = patch(
    Decisions.prototype,
    'find',
    (find) =>
      function (this: Decisions, client, topic) {
        asked.push(topic.name)
        return find.call(this, client, topic)
      },
  )
  const publish = (...topics: string[]): string[] => {
    for (let at = 0; at < 20; at++) for (const topic of topics) from.publish(topic, 'x', { qos: 0 })
    return asked.splice(0)
  }
  try {
    expect(publish('a')).toEqual(['a', 'a'])
    server.broker.replacePermissions(policySet(all, except))
    expect(publish('a')).toEqual(['a', 'a'])
    server.broker.replacePermissions(policySet(all))
    // The rules allow all messages of its subscription, so deliveries are not checked one by one.
    expect(publish('secret')).toEqual(['secret'])
    // First with alternating topics, then with alternating publishers.
    expect(publish('a', 'secret')).toEqual(['a'])
    const other = server.client('other')
    for (let at = 0; at < 20; at++) for (const each of [from, other]) each.publish('a', 'x', { qos: 0 })
    expect(asked).toEqual(['a'])
  } finally {
    undo()
  }
  expect(to.takePackets().filter(({ cmd }) => cmd === 'publish')).toHaveLength(140)
})

describe('before the first tick', () => {
  test('applies the new rules to PUBLISH and deliveries', () => {
    const server = brokerWithOfflineSessions(10)
    const [from, to] = [server.client('from'), server.client('to').subscribe('#')]
    to.discardPackets()
    server.broker.replacePermissions(policySet(others))
    from.publish('secret', 'x', { qos: 1, messageId: 1 }).publish('open', 'x', { qos: 1, messageId: 2 })
    expect(from.takePackets()).toMatchObject([{ reasonCode: 0x87 }, { reasonCode: 0 }])
    server.broker.inject({ topic: 'secret', payload: Buffer.of(1), qos: 0, retain: false })
    expect(to.takePackets()).toMatchObject([{ topic: 'open' }])
  })

  test('checks queued messages again, and queues no denied ones', () => {
    const server = brokerWithOfflineSessions(1)
    server.broker.replacePermissions(policySet(others))
    const { ledger } = server.broker
    server.broker.inject({ topic: 'secret', payload: Buffer.of(1), qos: 1, retain: false })
    expect(ledger.lost['not-allowed']).toBe(1)
    const back = server.client('c0', { ...kept, username: 'u0' })
    expect(back.takePackets()).toEqual([])
    expect(ledger.lost['not-allowed']).toBe(2)
  })

  test('checks the will of a client that disconnects', () => {
    const server = brokerWithOfflineSessions(0)
    const to = server.client('to').subscribe('#')
    const delayed = { ...will, properties: { willDelayInterval: 5 } }
    const [now, later] = [server.client('now', { will }), server.client('later', { ...kept, will: delayed })]
    later.close()
    to.discardPackets()
    server.broker.replacePermissions(
      policySet(others, { ...others, effect: 'allow', actions: ['receive'], topics: ['#'] }),
    )
    now.close()
    server.advance(6000)
    expect(to.takePackets()).toEqual([])
    expect(server.broker.ledger.refused).toBe(2)
  })

  test('applies the rules for the user and client id that a disconnected client had', () => {
    const server = brokerWithOfflineSessions(0)
    const client = server.client('c', { ...kept, username: 'u' })
    given = []
    server.broker.replacePermissions(policySet(others))
    client.close()
    server.advance(1000)
    expect(server.broker.sessions.get('c')!.rights).toBeDefined()
    expect(given).toEqual([])
  })
})
