import { generate, type IConnectPacket, type IPublishPacket, type ISubackPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import type { AutoSubscription, RewriteRule } from '../../../src/broker/rewrite/rules.ts'
import { compileRules, type Rule } from '../../../src/clients/access/rules/rules.ts'
import type { Hooks } from '../../../src/clients/connections/hooks.ts'
import { InProcessBroker, type InProcessClient } from '../../support/in-process-broker.ts'

const meters: RewriteRule[] = [
  { from: 'v1/+/data', to: 'devices/$1/telemetry' },
  { from: 'v1/+/cmd', to: 'devices/$1/commands' },
]
const mountPoint: RewriteRule[] = [{ from: '#', to: 'site/%c/$1', who: { clientIdPattern: '^old' } }]
const persistent = { clean: false, properties: { sessionExpiryInterval: 1000 } }

interface Setup {
  readonly autoSubscribe?: AutoSubscription[]
  /** What the client `old` may use. Other clients may use everything. */
  readonly allowed?: string[]
  readonly hooks?: Hooks
}

class Site extends InProcessBroker {
  readonly backend: InProcessClient

  constructor(rewrite: RewriteRule[], { autoSubscribe, allowed, hooks = {} }: Setup = {}) {
    const actions = ['publish', 'retain', 'will', 'subscribe', 'receive', 'shared'] as const
    const rules: Rule[] = [
      { effect: 'allow', who: { clientIds: ['old'] }, actions, topics: allowed ?? [] },
      { effect: 'allow', who: { clientIds: ['backend'] }, actions, topics: ['#'] },
    ]
    const policySet = allowed && { policies: [compileRules(rules)], named: (user: string) => ({ user }) }
    super({ rewrite, autoSubscribe, hooks, ...(policySet && { policySet }) })
    this.backend = this.client('backend')
  }

  reload(rewrite: RewriteRule[]): void {
    this.broker.reload({ limits: this.broker.parts.limits, rewrite })
    this.runTurns()
  }

  /** The topics that a client receives when the backend publishes to these. */
  delivered(client: InProcessClient, ...topics: string[]): string[] {
    for (const topic of topics) this.backend.publish(topic, 'x')
    return topicsOf(client)
  }

  /** @returns the packets that follow CONNACK too */
  connect(clientId: string, more: Partial<IConnectPacket> = {}): InProcessClient {
    return this.open().send({ cmd: 'connect', protocolVersion: 5, clientId, ...more })
  }
}

const publishesOf = (client: InProcessClient): IPublishPacket[] =>
  client.takePackets().filter((packet) => packet.cmd === 'publish')
const topicsOf = (client: InProcessClient): string[] => publishesOf(client).map(({ topic }) => topic)

function suback(client: InProcessClient, filter: string, qos: 0 | 1 | 2 = 0): ISubackPacket {
  return client.subscribe(filter, qos).takePackets()[0] as ISubackPacket
}

function unsubscribe(client: InProcessClient, filter: string): unknown {
  const [unsuback] = client.send({ cmd: 'unsubscribe', messageId: 3, unsubscriptions: [filter] }).takePackets()
  return (unsuback as ISubackPacket).granted[0]
}

describe('publishing', () => {
  test.each<[RewriteRule, string, string]>([
    [meters[0]!, 'v1/a/data', 'devices/a/telemetry'],
    [meters[0]!, 'v1//data', 'devices//telemetry'],
    [meters[0]!, 'v1/a/data/more', 'v1/a/data/more'],
    [meters[0]!, 'v1/$2%c/data', 'devices/$2%c/telemetry'],
    [{ from: 'a/+/+', to: 'b/$2/$1' }, 'a/1/2', 'b/2/1'],
    [{ from: 'a/#', to: 'b/$1' }, 'a/1/2', 'b/1/2'],
    [{ from: 'a/#', to: 'b/$1' }, 'a', 'b'],
    [{ from: 'a/+/+', to: 'b/x-$1-$1', only: 'publish' }, 'a/1/2', 'b/x-1-1'],
    [{ from: 'a', to: 'b', only: 'subscribe' }, 'a', 'a'],
    [{ from: 'a', to: 'b/%u/id-%c' }, 'a', 'b/ann/id-old'],
    [{ from: 'a', to: 'b', who: { users: ['ann'] } }, 'a', 'b'],
    [{ from: 'a', to: 'b', who: { users: ['bob'] } }, 'a', 'a'],
    [{ from: 'a', to: 'b', who: { users: ['ann'], address: ['192.0.2.0/24'] } }, 'a', 'b'],
    [{ from: 'a', to: 'b', who: { users: ['ann'], address: ['10.0.0.0/8'] } }, 'a', 'a'],
    [meters[0]!, '$delayed/1/v1/a/data', 'devices/a/telemetry'],
    [mountPoint[0]!, '$delayed/1/a', 'site/old/a'],
    [mountPoint[0]!, '$queue/jobs', 'site/old/$queue/jobs'],
  ])('%j makes %s arrive as %s', (rule, sent, arrived) => {
    const site = new Site([rule])
    site.backend.subscribe('#')
    site.client('old', { username: 'ann' }).publish(sent).publish(sent)
    site.advance(2000)
    expect(topicsOf(site.backend)).toEqual([arrived, arrived])
  })

  test('the first rule for the client decides, and its result is not rewritten again', () => {
    const site = new Site([
      { from: 'a', to: 'other', who: { clientIds: ['other'] } },
      { from: '+', to: 'b/$1' },
      { from: 'a', to: 'c' },
      { from: 'b/a', to: 'd' },
    ])
    site.backend.subscribe('#')
    const clients = [site.client('old'), site.client('other')]
    for (const client of [...clients, ...clients, ...clients]) client.publish('a')
    expect(topicsOf(site.backend)).toEqual(['b/a', 'other', 'b/a', 'other', 'b/a', 'other'])
  })

  test('a topic alias, a transaction and a will are rewritten', () => {
    const site = new Site(meters)
    site.backend.subscribe('#')
    const old = site.client('old', { will: { topic: 'v1/will/data', payload: Buffer.from('gone') } })
    for (const topic of ['v1/alias/data', '']) old.publish(topic, 'x', { properties: { topicAlias: 1 } })
    old
      .publish('$tx/1/v1/tx/data', 'x', { qos: 1, messageId: 1 })
      .publish('$tx/1/$commit', '', { qos: 1, messageId: 2 })
    old.close()
    expect(topicsOf(site.backend)).toEqual(['alias', 'alias', 'tx', 'will'].map((id) => `devices/${id}/telemetry`))
  })

  test.each(['a/$SYS/x', 'a/$tenant/north/x', 'a'])(
    '%s cannot become a topic of the broker, or an empty one',
    (topic) => {
      const site = new Site([{ from: 'a/#', to: '$1' }])
      expect(suback(site.client('reader'), topic).granted).toEqual([0x8f])
      expect(site.client('writer').publish(topic).takePackets()).toMatchObject([
        { cmd: 'disconnect', reasonCode: 0x90 },
      ])
    },
  )
})

test.each([undefined, '', 'a/b', 'a+', '#'])(
  'a placeholder rejects the user name %j, where its rule is needed',
  (username) => {
    const site = new Site([{ from: 'own/#', to: 'users/%u/$1' }], { autoSubscribe: [{ filter: 'to/%u', qos: 0 }] })
    const user = username === undefined ? {} : { username }
    const client = site.client('old', user)
    expect(client.connection.session!.subscriptions.size).toBe(0)
    expect(['own/x', '+/x', 'other', '#'].map((filter) => suback(client, filter).granted[0])).toEqual([
      0x8f, 0x8f, 0, 0,
    ])
    const reasonString = expect.stringContaining('users/%u/$1 in rewrite needs a user name') as string
    expect(client.publish('own/x').takePackets()).toMatchObject([{ reasonCode: 0x90, properties: { reasonString } }])
    const will = { topic: 'own/will', payload: Buffer.from('x') }
    expect(site.connect('old', { ...user, will }).takePackets()).toMatchObject([{ cmd: 'connack', reasonCode: 0x90 }])
  },
)

describe('subscribing', () => {
  const published = ['devices/a/commands', 'devices/a/telemetry', 'devices/b/commands', 'v1/a/other']
  const forOld = meters.map((rule) => ({ ...rule, who: { clientIds: ['old'] } }))

  test.each<[string, RewriteRule[], string[]]>([
    ['v1/a/cmd', meters, ['v1/a/cmd']],
    ['v1/+/cmd', meters, ['v1/a/cmd', 'v1/b/cmd']],
    ['$share/g/v1/+/cmd', meters, ['v1/a/cmd', 'v1/b/cmd']],
    ['v1/a/#', meters, ['v1/a/cmd', 'v1/a/data', 'v1/a/other']],
    ['+/+/cmd', meters, ['v1/a/cmd', 'v1/b/cmd']],
    ['devices/a/commands', meters, ['devices/a/commands']],
    ['#', meters, published],
    ['#', forOld, ['v1/a/cmd', 'v1/a/data', 'v1/b/cmd', 'v1/a/other']],
    ['+/a/#', forOld, ['v1/a/cmd', 'v1/a/data', 'v1/a/other']],
    ['v1/a/cmd', [{ ...meters[1]!, only: 'publish' }], []],
    ['cmd/+/+', [{ from: 'cmd/+/+', to: 'devices/$2/$1' }], ['cmd/commands/a', 'cmd/telemetry/a', 'cmd/commands/b']],
  ])('%s receives each live and each retained message once (%#)', (filter, rules, expected) => {
    const site = new Site(rules)
    const old = site.client('old')
    expect(suback(old, filter).granted).toEqual([0])
    for (const topic of published) site.backend.publish(topic, 'x', { retain: true })
    expect(topicsOf(old)).toEqual(expected)
    expect(topicsOf(old.subscribe(filter)).sort()).toEqual(filter.startsWith('$share') ? [] : expected.toSorted())
    expect([unsubscribe(old, filter), unsubscribe(old, filter)]).toEqual([0, 0x11])
    expect(old.connection.session!.subscriptions.size).toBe(0)
  })

  test.each([
    [['devices/a/#'], 1, ['v1/a/cmd', 'v1/a/data']],
    [['devices/a/commands', 'v1/#'], 1, ['v1/a/cmd', 'v1/a/other']],
    [['v1/#'], 0x87, []],
  ])('with the permissions %j, a wide filter gets the code %i', (allowed, code, expected) => {
    const site = new Site(meters, { allowed })
    const old = site.client('old')
    expect(suback(old, 'v1/a/#', 1).granted).toEqual([code])
    expect(site.delivered(old, ...published)).toEqual(expected)
  })

  test('a wide filter is rejected as a whole if a limit or a failing hook leaves out one of its parts', () => {
    const authorizeSubscribe: Hooks['authorizeSubscribe'] = (_, { filter }) => {
      if (filter === 'devices/b/commands') throw new Error('down')
      return true
    }
    const site = new Site(meters, { hooks: { authorizeSubscribe } })
    site.broker.parts.limits.subscriptionsPerSession = 2
    const old = site.client('old')
    for (const filter of ['v1/a/#', 'v1/b/#']) expect(suback(old, filter).granted[0]).toBeGreaterThanOrEqual(0x80)
    expect(old.connection.session!.subscriptions.size).toBe(0)
  })

  test('filters that are rewritten to one subscription each keep their topic and their QoS, and end separately', () => {
    const site = new Site(meters)
    const old = site.client('old')
    expect([suback(old, 'v1/a/cmd', 1), suback(old, 'v1/a/#'), suback(old, 'devices/a/commands')]).toMatchObject(
      [1, 0, 0].map((code) => ({ granted: [code] })),
    )
    site.backend.publish('devices/a/commands', 'x', { qos: 1, messageId: 1 })
    expect(publishesOf(old).map(({ topic, qos }) => `${topic} ${qos}`)).toEqual(['devices/a/commands 0', 'v1/a/cmd 1'])
    const after = (filter: string): unknown[] => [unsubscribe(old, filter), ...site.delivered(old, published[0]!)]
    expect(after('devices/a/commands')).toEqual([0, 'v1/a/cmd'])
    expect(after('v1/a/cmd')).toEqual([0, 'v1/a/cmd'])
    expect(after('v1/a/#')).toEqual([0])
  })

  test.each<[string, RewriteRule[], string[]]>([
    ['v1/a/#', meters, ['v1/a/cmd new', 'v1/a/other old']],
    ['#', forOld, ['v1/a/cmd new', 'v1/a/other old']],
    ['#', meters, ['devices/a/commands new', 'v1/a/cmd old', 'v1/a/other old']],
  ])('%s gets no outdated retained message under a topic that is rewritten for it (%#)', (filter, rules, expected) => {
    const site = new Site([])
    for (const topic of ['v1/a/cmd', 'v1/a/other']) site.backend.publish(topic, 'old', { retain: true })
    site.reload(rules)
    site.backend.publish('devices/a/commands', 'new', { retain: true })
    const received = publishesOf(site.client('old').subscribe(filter))
    expect(received.map(({ topic, payload }) => `${topic} ${String(payload)}`)).toEqual(expected)
  })

  test('a message that was in flight keeps its topic after UNSUBSCRIBE', () => {
    const site = new Site(mountPoint)
    const old = site.client('old', persistent).subscribe('cmd', 1)
    site.backend.publish('site/old/cmd', 'x', { qos: 1, messageId: 1 })
    unsubscribe(old, 'cmd')
    old.close()
    expect(topicsOf(site.connect('old', persistent))).toEqual(['cmd'])
  })

  test('property conditions apply to a rewritten subscription', () => {
    const site = new Site(meters)
    const properties = { userProperties: { 'match:kind': 'on' } }
    const subscriptions = [{ topic: 'v1/a/cmd', qos: 0 as const }]
    const old = site
      .client('old')
      .subscribe('v1/b/cmd')
      .send({ cmd: 'subscribe', messageId: 1, subscriptions, properties })
    for (const id of 'ab')
      for (const kind of ['on', 'off'])
        site.backend.publish(`devices/${id}/commands`, kind, { properties: { userProperties: { kind } } })
    expect(publishesOf(old).map(({ topic, payload }) => `${topic} ${String(payload)}`)).toEqual([
      'v1/a/cmd on',
      'v1/b/cmd on',
      'v1/b/cmd off',
    ])
  })
})

describe('a mount point', () => {
  test('confines the check of an idle transaction, which reaches its producer', () => {
    const site = new Site(mountPoint)
    site.backend.subscribe('#')
    const old = site.client('old').subscribe('check')
    old.publish('$tx/1/a', 'x', { qos: 1, messageId: 1, properties: { responseTopic: 'check' } })
    site.advance(1000 * site.broker.parts.limits.transactionSeconds + 1000)
    expect([topicsOf(site.backend), topicsOf(old)]).toEqual([['site/old/check'], ['check']])
  })

  test.each([
    ['#', ['a', 'site/other/a']],
    ['+', ['a']],
    ['site/other/a', ['site/other/a']],
    ['$share/g/#', ['a', 'site/other/a']],
  ])('confines %s', (filter, expected) => {
    const site = new Site(mountPoint)
    const old = site.client('old').subscribe(filter)
    const outside = ['a', 'site/old', 'site/other/a', 'site/older/a']
    expect(site.delivered(old, ...outside)).toEqual([])
    expect(site.delivered(old, 'site/old/a', 'site/old/site/other/a')).toEqual(expected)
    expect(unsubscribe(old, 'site/old/+')).toBe(0x11)
  })

  test.each([
    '$SYS/#',
    '$events/#',
    '$dlq/#',
    '$queue/q/site/#',
    '$stream/s/#',
    '$share/$queue:q/#',
    '$share/g/$SYS/#',
  ])('rejects %s', (filter) => {
    const { granted, properties } = suback(new Site(mountPoint).client('old'), filter)
    expect([granted, properties?.reasonString]).toEqual([[0x8f], expect.stringContaining('mount point')])
  })
})

describe('a reload', () => {
  test.each(['connected', 'offline'])('rewrites the filters that a session has while it is %s', (state) => {
    const site = new Site([])
    let old = site.client('old', persistent).subscribe('v1/a/cmd').subscribe('v1/b/#')
    const topics = ['v1', 'devices', 'site/old/v1'].flatMap((root) =>
      ['a/cmd', 'a/commands', 'b/commands'].map((rest) => `${root}/${rest}`),
    )
    const sourcesAfter = (rules: RewriteRule[]): string[] => {
      if (state === 'offline') old.close()
      site.reload(rules)
      if (state === 'offline') old = site.client('old', persistent)
      for (const topic of topics) site.broker.inject({ topic, payload: Buffer.from(topic), qos: 0, retain: false })
      site.runTurns()
      return publishesOf(old).map(({ topic, payload }) => `${String(payload)} as ${topic}`)
    }
    const unchanged = ['v1/a/cmd as v1/a/cmd', 'v1/b/commands as v1/b/commands']
    expect(sourcesAfter(meters)).toEqual([
      unchanged[1],
      'devices/a/commands as v1/a/cmd',
      'devices/b/commands as v1/b/cmd',
    ])
    expect(sourcesAfter(mountPoint)).toEqual(unchanged.map((text) => `site/old/${text}`))
    expect(sourcesAfter([])).toEqual(unchanged)
    expect([...old.connection.session!.subscriptions.keys()].sort()).toEqual(['v1/a/cmd', 'v1/b/#'])
  })

  test.each<[RewriteRule['who'], string[]]>([
    [undefined, ['v1/a/cmd']],
    [{ address: ['192.0.2.0/24'] }, []],
  ])('lets an offline session queue the new topic, if who: %j can be decided without its client', (who, queued) => {
    const site = new Site([])
    site.client('old', persistent).subscribe('v1/a/cmd', 1).close()
    site.reload([{ ...meters[1]!, who }])
    site.backend.publish('devices/a/commands', 'x', { qos: 1, messageId: 1 })
    const old = site.connect('old', persistent)
    expect([topicsOf(old), site.delivered(old, 'devices/a/commands')]).toEqual([queued, ['v1/a/cmd']])
  })

  const byAddress: RewriteRule = { from: 'plc/#', to: 'plant/$1', who: { address: ['10.9.0.0/16'] } }
  const mountedByAddress: RewriteRule = { ...byAddress, from: '#' }
  const moved: RewriteRule[] = [{ from: 'v1/+/cmd', to: 'v2/$1/cmd' }]

  test.each<[string, RewriteRule[], RewriteRule[]]>([
    ['adds a rule', [], meters],
    ['removes a rule', meters, []],
    ['changes a rule', meters, moved],
    ['adds a rule beside one for an address', [], [...meters, byAddress]],
    ['adds a rule behind a mount point for other addresses', [], [mountedByAddress, ...meters]],
    ['removes a rule behind a mount point for other addresses', [mountedByAddress, ...meters], [mountedByAddress]],
  ])('that %s delivers each message once, in whichever turn it is published', (_, before, after) => {
    const site = new Site(before)
    // They need several turns.
    for (let at = 0; at < 600; at++) site.client(`idle-${at}`, persistent).subscribe(`v1/${at}/cmd`).close()
    site.client('old', persistent).subscribe('v1/a/cmd', 1).close()
    const awake = site.client('awake').subscribe('v1/a/#', 1)
    const sent: string[] = []
    const publishEachTurn = (): void => {
      const packet = { cmd: 'publish', topic: 'v1/a/cmd', qos: 1, dup: false, retain: false } as const
      const messageId = sent.push(`v1/a/cmd ${sent.length + 1}`)
      const bytes = generate({ ...packet, messageId, payload: String(messageId) }, { protocolVersion: 5 })
      site.backend.connection.data(bytes)
      if (messageId < 15) site.atEndOfTurn(publishEachTurn)
    }
    site.atEndOfTurn(publishEachTurn)
    site.reload(after)
    for (const client of [awake, site.connect('old', persistent)])
      expect(publishesOf(client).map(({ topic, payload }) => `${topic} ${String(payload)}`)).toEqual(sent)
  })

  test('does not take an offline session out of a mount point that depends on its address', () => {
    const mounted = { ...mountedByAddress, who: { address: ['192.0.2.0/24'] } }
    const site = new Site([mounted])
    site.client('old', persistent).subscribe('v1/a/cmd').close()
    site.reload([mounted, ...meters])
    expect([...site.broker.sessions.get('old')!.subscriptions.keys()]).toEqual(['plant/v1/a/cmd'])
  })

  test('ends the subscriptions that lead out of a new mount point, and applies to the next message', () => {
    const site = new Site([])
    site.backend.subscribe('#')
    const old = site.client('old').subscribe('$SYS/#').publish('a')
    site.reload(mountPoint)
    expect(old.connection.session!.subscriptions.size).toBe(0)
    old.publish('a')
    expect(topicsOf(site.backend)).toEqual(['a', 'site/old/a'])
  })

  test('gives no access through a mistyped rule, and its correction restores the subscription', () => {
    const site = new Site(meters, { allowed: ['devices/a/#'] })
    const old = site.client('old').subscribe('v1/a/cmd')
    site.reload([{ from: 'v1/+/cmd', to: 'secret/$1' }])
    expect(site.delivered(old, 'secret/a')).toEqual([])
    site.reload(meters)
    expect(site.delivered(old, 'devices/a/commands')).toEqual(['v1/a/cmd'])
  })

  test('asks the hook about the new subscriptions', () => {
    const site = new Site([], { hooks: { authorizeSubscribe: (_, { filter }) => filter !== 'devices/b/commands' } })
    const old = site.client('old').subscribe('v1/a/cmd').subscribe('v1/b/cmd')
    site.reload(meters)
    expect(site.delivered(old, 'devices/a/commands', 'devices/b/commands')).toEqual(['v1/a/cmd'])
  })
})

describe('autoSubscribe', () => {
  const entry = (filter: string, id = 'old'): AutoSubscription => ({ filter, qos: 1, who: { clientIds: [id] } })

  test('subscribes as the client would, and the retained messages follow CONNACK', () => {
    const autoSubscribe = [
      entry('devices/%c/config'),
      entry('v1/%c/cmd'),
      entry('secret'),
      entry('devices/old/x', 'other'),
    ]
    const site = new Site(meters, { autoSubscribe, allowed: ['devices/old/#'] })
    site.backend.publish('devices/old/config', 'x', { retain: true, qos: 1, messageId: 1 })
    const old = site.connect('old')
    expect(old.takePackets()).toMatchObject([
      { cmd: 'connack', reasonCode: 0 },
      { cmd: 'publish', topic: 'devices/old/config', retain: true, qos: 1 },
    ])
    expect(site.delivered(old, 'devices/old/commands', 'secret', 'devices/old/x')).toEqual(['v1/old/cmd'])
    expect(site.broker.parts.events.read({ client: 'old', limit: 10 }).events).toContainEqual(
      expect.objectContaining({ type: 'refused', topic: 'secret' }),
    )
  })

  test('keeps the options that the client has given a resumed subscription', () => {
    const site = new Site([], { autoSubscribe: [entry('a')] })
    const subscriptions = [{ topic: 'a', qos: 1 as const, nl: true }]
    const properties = { subscriptionIdentifier: 7 }
    site.client('old', persistent).send({ cmd: 'subscribe', messageId: 1, subscriptions, properties }).close()
    const old = site.client('old', persistent).publish('a', 'own')
    site.backend.publish('a', 'other')
    expect(publishesOf(old)).toMatchObject([{ payload: Buffer.from('other'), properties }])
  })

  test('waits for a hook, and does not lower the QoS of a resumed subscription', async () => {
    const authorizeSubscribe: Hooks['authorizeSubscribe'] = (_, { filter }) => Promise.resolve(filter !== 'denied')
    const site = new Site([], { autoSubscribe: [entry('a'), entry('denied')], hooks: { authorizeSubscribe } })
    const next = (client: InProcessClient) => expect.poll(() => (site.runTurns(), client.takePackets()[0]?.cmd))
    const first = site.connect('old', persistent)
    await next(first).toBe('connack')
    await next(first.subscribe('a', 2)).toBe('suback')
    const second = site.connect('old', persistent)
    await next(second).toBe('connack')
    expect([...second.connection.session!.subscriptions]).toEqual([['a', 2]])
  })
})

test.each([
  ['$exclusive/alarms/1', '$share/GROUP/alarms/1'],
  ['$SYS/brokers/+/clients/+/connected', '$events/connected/+'],
  ['$share/g/$SYS/brokers/+/clients/#', '$events/connected/+'],
  ['$SYS/brokers', '$SYS/broker/#'],
  ['$queue/#', '$share/GROUP/#'],
  ['$queue/+/status', '$share/GROUP/+/status'],
  ['$queue/alarms/#', '$share/GROUP/alarms/#'],
  ['$queue/devices/+/telemetry', '$share/GROUP/devices/+/telemetry'],
])("EMQX's %s is rejected with its replacement %s", (filter, replacement) => {
  const site = new Site([])
  const { granted, properties } = suback(site.backend, filter, 1)
  expect([granted, properties?.reasonString]).toEqual([[0x8f], expect.stringContaining(replacement)])
  expect([site.broker.destinations.hosted.size, site.backend.connection.session!.subscriptions.size]).toEqual([0, 0])
})

test('a queue with a wildcard at the start of its filter is created by the unambiguous form, and read by both', () => {
  const { backend } = new Site([])
  const filters = ['$share/$queue:all/+/#', '$queue/all/+/#']
  expect(filters.map((filter) => suback(backend, filter, 1).granted[0])).toEqual([1, 1])
})

test('the log names the EMQX meaning of a filter that creates a queue', () => {
  const site = new Site([])
  expect(suback(site.backend, '$queue/plant/hall/#', 1).granted).toEqual([1])
  expect(site.log.map(({ fields }) => fields['remedy'])).toContainEqual(
    expect.stringContaining('$share/GROUP/plant/hall/#'),
  )
})
