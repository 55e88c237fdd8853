import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parseTopicName, Topic, type TopicFilter } from '../../../src/base/message/topic.ts'
import { identityOf } from '../../../src/clients/access/login/claims.ts'
import { explain } from '../../../src/clients/access/rules/explain.ts'
import { type ClientPermissions, Permissions } from '../../../src/clients/access/rules/permissions.ts'
import { Act, actions, compileRules, type Rule } from '../../../src/clients/access/rules/rules.ts'

const allow = (action: string, topic: string, more = {}) => ({ permission: 'allow', action, topic, ...more })
const deny = (action: string, topic: string, more = {}) => ({ permission: 'deny', action, topic, ...more })
const topicOf = (name: string): Topic => new Topic(parseTopicName(name), Buffer.from(name))

/** The rights of the user "u" with the client id "c", or why its log-in is refused. */
function rightsOf(acl: unknown, rules?: readonly Rule[], clientId = 'c', isOfEmqx = false): ClientPermissions | string {
  const identity = identityOf({ user: 'u', acl }, 'http', 'HTTP hook')
  if (typeof identity === 'string') return identity
  return new Permissions(rules ? [{ ...compileRules(rules), isOfEmqx }] : []).for(identity, clientId)
}

const checks = {
  publish: (rights: ClientPermissions, topic: string) => rights.publishes(topicOf(topic)),
  retain: (rights: ClientPermissions, topic: string) => rights.may(Act.publish | Act.retain, topicOf(topic)),
  will: (rights: ClientPermissions, topic: string) => rights.may(Act.publish | Act.will, topicOf(topic)),
  receive: (rights: ClientPermissions, topic: string) => rights.receives(topicOf(topic)),
  subscribe: (rights: ClientPermissions, filter: string) => rights.mayFilter(filter as TopicFilter, false),
  share: (rights: ClientPermissions, filter: string) => rights.mayFilter(filter as TopicFilter, true),
  consume: (rights: ClientPermissions, filter: string) => rights.mayConsume(filter, undefined),
  publishAll: (rights: ClientPermissions, filter: string) => rights.publishesAll(filter),
  receiveAll: (rights: ClientPermissions, filter: string) => rights.receivesAll(filter as TopicFilter),
}

test.for<[name: string, acl: unknown, allowed: string, denied: string]>([
  ['an empty list', [], 'publish a, consume $queue/q, publishAll $amqp/x/#, receiveAll #', ''],
  ['an empty object', {}, '', 'publish a, subscribe a, consume $queue/q'],
  [
    'a denial',
    [deny('all', 's/#')],
    'publish a, subscribe #, receive a, receiveAll a/#, consume $queue/q',
    'publish s, will s/a, subscribe s/+, share s/a, receive s/a, receiveAll #, publishAll #, receive $dlq/expired/s/a',
  ],
  ['an exception before', [allow('pub', 's/a'), deny('pub', 's/#')], 'retain s/a, receive s/b', 'publish s/b'],
  ['an exception after', [deny('sub', 's/#'), allow('sub', 's/a')], 'publish s/a', 'receive s/a'],
  [
    'a final denial of #',
    [allow('all', 'a/#'), allow('all', '$queue/q'), deny('all', '#')],
    'will a/b, share a/+, consume $queue/q, publishAll a/#',
    'publish b, consume $queue/r, publish $stream/s, publishAll $amqp/x/#, subscribe $SYS/#',
  ],
  [
    'placeholders',
    [allow('all', 'd-${clientid}/${username}'), deny('all', '#')],
    'publish d-c/u',
    'publish d-x/u, publish d-c/x',
  ],
  ['a denied exact filter', [deny('all', 'eq #')], 'subscribe +, receive a, publish a', 'subscribe #, share #'],
  [
    'an allowed exact filter',
    [allow('all', 'eq a/#'), deny('all', '#')],
    'subscribe a/#, receive a/b',
    'subscribe a/b, publish a/b',
  ],
  ['an exact topic', [deny('all', 'eq a/${clientid}')], 'publish a/c', 'receive a/${clientid}'],
  ['denied retained messages', [deny('all', 'a', { retain: true })], 'publish a', 'retain a, receive a'],
  ['only other messages', [allow('pub', 'a', { retain: 0 }), deny('pub', '#')], 'publish a', 'retain a'],
  ['each QoS', [deny('pub', 'a', { qos: '0,1,2', retain: 'all' })], 'publish b', 'publish a'],
  ['a QoS without effect', [allow('sub', 'eq a/#', { qos: [1] }), deny('all', 'b')], 'subscribe a/#', 'publish b'],
  ['several topics', [{ permission: 'deny', action: 'all', topics: ['a', 'b'] }], 'publish c', 'publish a, publish b'],
  [
    'lists of topics',
    { pub: ['p/${username}'], sub: ['eq s/#'], all: ['a/+'] },
    'retain p/u, will p/u, share s/#, receive s/a, publish a/b, subscribe a/+',
    'subscribe p/u, publish s/a, subscribe s/a, subscribe #, receive b, consume $stream/s',
  ],
])('%s', ([, acl, allowed, denied]) => {
  const rights = rightsOf(acl) as ClientPermissions
  const passing = `${allowed}, ${denied}`.split(', ').filter((one) => {
    const [check, topic] = one.split(' ') as [keyof typeof checks, string]
    return one !== '' && checks[check](rights, topic)
  })
  expect(passing.join(', ')).toBe(allowed)
})

test.for<[unknown, string]>([
  ['all', 'acl is neither'],
  [['read'], 'acl[0] is not a rule'],
  [{ pub: [], paths: [] }, 'acl has "paths"'],
  [{ sub: 'a' }, 'acl.sub is not a list'],
  [{ pub: Array(1001).fill('a') }, 'acl has more than 1000 topics'],
  [[allow('all', 'a'), deny('all', 'a', { ipaddr: '10.0.0.0/8' })], 'acl[1] has "ipaddr"'],
  [[deny('all', 'a', { permission: 'Deny' })], 'acl[0].permission'],
  [[deny('read', 'a')], 'acl[0].action'],
  [[{ permission: 'deny', action: 'all' }], 'acl[0].topic is missing'],
  [[deny('all', 'a', { topics: ['b'] })], 'acl[0] has both'],
  [[deny('all', 'a/#/b')], 'acl[0].topic has "a/#/b"'],
  [[deny('all', '$share/g/a')], 'acl[0].topic has "$share/g/a"'],
  [[deny('all', 'a/${cert_common_name}')], 'acl[0].topic has a placeholder'],
  [{ all: ['a/%c'] }, 'acl.all has %c or %u'],
  [[deny('all', 'a', { qos: [3] })], 'acl[0].qos is not'],
  [[deny('all', 'a', { retain: 'yes' })], 'acl[0].retain is not'],
  [[deny('all', 'a', { qos: 2 })], 'acl[0].qos cannot be applied'],
  [[allow('pub', 'a/${clientid}', { qos: [0, 1] }), deny('all', 'a/b')], 'acl[0].qos cannot be applied'],
  [[allow('pub', '$queue/q', { qos: 1 }), deny('all', '#')], 'acl[0].qos cannot be applied'],
  [[deny('pub', 'a', { retain: false })], 'acl[0].retain cannot be applied'],
  [[allow('pub', 'a', { retain: true }), deny('pub', '+')], 'acl[0].retain cannot be applied'],
])('refusal %#', ([acl, why]) => {
  expect(rightsOf(acl)).toContain(why)
})

test('a client id with a wildcard does not widen an exception', () => {
  const rights = rightsOf([allow('all', 'd/${clientid}'), deny('all', '#')], undefined, '+') as ClientPermissions
  expect([checks.subscribe(rights, 'd/+'), checks.receive(rights, 'd/a')]).toEqual([false, false])
})

describe('any acl', () => {
  interface EmqxRule {
    permission: string
    action: string
    topic: string
    qos?: number[]
    retain?: boolean
  }
  type Acl = EmqxRule[] | Record<string, string[]>

  /** Whether the pattern matches all topics of a filter. */
  function covers(pattern: string, filter: string): boolean {
    const [wanted, levels] = [pattern.split('/'), filter.split('/')]
    if (filter.startsWith('$') && /^[+#]/.test(pattern)) return false
    for (const [at, level] of wanted.entries()) {
      if (level === '#') return true
      if (level === '+' ? (levels[at] ?? '#') === '#' : level !== levels[at]) return false
    }
    return wanted.length === levels.length
  }

  /** `retain` is undefined for a subscription. @param otherwise the result of EMQX's other rules */
  function emqxAllows(acl: Acl, subject: string, qos: number, retain?: boolean, otherwise = true): boolean {
    const rules: EmqxRule[] = Array.isArray(acl)
      ? acl
      : Object.entries(acl).flatMap(([action, topics]) => topics.map((topic) => allow(action, topic)))
    const first = rules.find(
      (rule) =>
        ['all', retain === undefined ? 'sub' : 'pub'].includes(rule.action) &&
        (rule.qos?.includes(qos) ?? true) &&
        (retain === undefined || (rule.retain ?? retain) === retain) &&
        (rule.topic.startsWith('eq ')
          ? rule.topic.slice(3) === subject
          : covers(rule.topic.replace('${clientid}', 'c').replace('${username}', 'u'), subject)),
    )
    return first ? first.permission === 'allow' : Array.isArray(acl) && otherwise
  }

  const topics = ['a', 'c', 'a/a', 'a/c', 'a/u', 'c/a', 'a/c/a', '$queue/q']
  const filters = [...topics, '#', '+', 'a/#', 'a/+', '+/a', 'a/c/#', '$queue/#']
  const filter = fc.constantFrom(...filters)
  const pattern = fc.oneof(
    filter,
    filter.map((text) => `eq ${text}`),
    fc.constantFrom('#', 'a/#', 'a/${clientid}', '${clientid}/#', '+/${username}'),
  )
  const rarely = <T>(value: fc.Arbitrary<T>) =>
    fc.oneof({ arbitrary: fc.constant(undefined), weight: 7 }, { arbitrary: value, weight: 1 })
  const effect = fc.constantFrom('allow', 'deny')
  const emqxRule = fc.record({
    permission: effect,
    action: fc.constantFrom('pub', 'sub', 'all'),
    topic: pattern,
    qos: rarely(fc.subarray([0, 1, 2])),
    retain: rarely(fc.boolean()),
  })
  const list = fc.array(pattern, { maxLength: 2 })
  const acls = fc.oneof(
    { arbitrary: fc.array(emqxRule, { maxLength: 5 }), weight: 4 },
    { arbitrary: fc.record({ pub: list, sub: list, all: list }), weight: 1 },
  ) as fc.Arbitrary<Acl>
  const brokerRule = fc.record({
    effect,
    who: fc.constant({ everybody: true } as const),
    actions: fc.subarray([...actions], { minLength: 3 }),
    topics: fc.array(filter, { minLength: 1, maxLength: 3 }),
  })
  const brokerRules = fc.option(fc.array(brokerRule, { maxLength: 4 }), { nil: undefined, freq: 2 })

  async function holds(
    check: (rights: ClientPermissions, acl: Acl, without: ClientPermissions) => void,
    isOfEmqx = false,
  ): Promise<void> {
    const property = fc.property(acls, brokerRules, (acl, rules) => {
      const rights = rightsOf(acl, rules, 'c', isOfEmqx)
      fc.pre(typeof rights !== 'string')
      check(rights, acl, rightsOf(undefined, rules) as ClientPermissions)
    })
    await fc.assert(property, { numRuns: 300 })
  }

  test('allows nothing that is denied without it', () =>
    holds((rights, _, without) => {
      for (const [name, check] of Object.entries(checks)) {
        const subjects = ['publish', 'retain', 'will', 'receive'].includes(name) ? topics : filters
        const gained = subjects.filter((one) => check(rights, one) && !check(without, one))
        expect(gained, name).toEqual([])
      }
    }))

  test('allows nothing that EMQX denies', () =>
    holds((rights, acl) => {
      const always = (subject: string, retain?: boolean) => [0, 1, 2].every((q) => emqxAllows(acl, subject, q, retain))
      // A message may arrive by a filter that EMQX allows, but not merely because the filter is wider than a denial.
      const exact = filters.filter((one) => JSON.stringify(acl).includes(`"eq ${one}"`))
      const isReadable = (topic: string) => always(topic) || exact.some((one) => covers(one, topic))
      expect([
        topics.filter((topic) => checks.publish(rights, topic) && !always(topic, false)),
        topics.filter((topic) => checks.retain(rights, topic) && !always(topic, true)),
        topics.filter((topic) => checks.receive(rights, topic) && !isReadable(topic)),
        filters.filter((one) => (checks.subscribe(rights, one) || checks.consume(rights, one)) && !always(one)),
      ]).toEqual([[], [], [], []])
    }))

  test('keeps what both allow, outside the topics with $', () =>
    holds((rights, acl, without) => {
      const isLost = (check: keyof typeof checks, topic: string, retain?: boolean) =>
        emqxAllows(acl, topic, 1, retain) && checks[check](without, topic) && !checks[check](rights, topic)
      const plain = topics.filter((topic) => !topic.startsWith('$'))
      const lost = plain.filter(
        (topic) =>
          isLost('publish', topic, false) ||
          isLost('retain', topic, true) ||
          isLost('subscribe', topic) ||
          isLost('receive', topic),
      )
      expect(lost).toEqual([])
    }))

  test('with emqxAuthorization, decides before the rules as in EMQX', () =>
    holds((rights, acl, without) => {
      const isConditional = Array.isArray(acl) && acl.some(({ qos, retain }) => (qos ?? retain) !== undefined)
      for (const topic of topics.filter((one) => !one.startsWith('$'))) {
        const ours = [checks.publish(rights, topic), checks.subscribe(rights, topic)]
        const theirs = [
          emqxAllows(acl, topic, 1, false, checks.publish(without, topic)),
          emqxAllows(acl, topic, 1, undefined, checks.subscribe(without, topic)),
        ]
        // A rule with a condition may grant nothing.
        expect(ours).toEqual(isConditional ? ours.map((one, at) => one && theirs[at]) : theirs)
      }
    }, true))

  test.for([false, true])('has the same result for a filter, its topics and explanations (EMQX: %s)', (isOfEmqx) =>
    holds((rights) => {
      const { policies, subject } = rights.basis
      for (const topic of topics) {
        const wider = filters.filter((one) => covers(one, topic))
        const [publishes, receives] = [checks.publish(rights, topic), checks.receive(rights, topic)]
        expect([
          publishes || wider.some((one) => checks.publishAll(rights, one)),
          receives || wider.some((one) => checks.receiveAll(rights, one)),
          explain(policies, subject, 'publish', topic).allowed,
          explain(policies, subject, 'receive', topic).allowed,
        ]).toEqual([publishes, receives, publishes, receives])
      }
    }, isOfEmqx),
  )
})
