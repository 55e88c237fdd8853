import { describe, expect, test } from 'vitest'
import type { PublishRequest } from '../../../../src/clients/connections/hooks.ts'
import { publishAll } from '../../../../src/admin/messages/publishing.ts'
import { adminServices } from '../../../../src/admin/services.ts'
import { explainDelivery, explainPublish } from '../../../../src/admin/messages/why.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import { answerOf } from '../../../../src/broker/publish/admission/rule-test.ts'
import { policiesOf } from '../../../../src/node/config/permissions.ts'
import { temporaryFolder } from '../../../support/broker.ts'
import { connectPacket, RawClient } from '../../../support/raw.ts'
import { received, rule, send, Site, topicsOf } from './site.ts'

const payload = Buffer.from('x')
const willOn = (topic: string) => ({ will: { topic, payload, qos: 1 as const, retain: false } })

async function subscriber(site: Site, filter = 'door/#'): Promise<RawClient> {
  const door = await site.connect('door')
  const qos = filter.startsWith('$queue/') ? 1 : 0
  expect(await door.subscribe(filter, qos)).toBe(qos)
  return door
}

async function connackOf(site: Site, willTopic: string): Promise<unknown> {
  const client = await RawClient.open(site.broker)
  client.send(connectPacket(5, { ...(await site.logIn('eve')), clientId: 'with-will', ...willOn(willTopic) }))
  return (await client.expect('connack')).reasonCode
}

const open = { permissions: undefined }
const invalid = [
  '$delayed/1893456000000/door/a',
  '$delayed/5',
  '$delayed/5/$tx/1/door/a',
  '$delayed/5/$queue/none',
  '$tx',
  '$tx//door/a',
  '$tx/1',
  '$tx/1/$delayed/5/door/a',
  '$queue',
  '$queue/none',
  '$stream/none/a',
]

describe('an invalid address', () => {
  test.each(invalid)('%s gets no success, and its reason is in the events and the log', async (topic) => {
    const site = await new Site('rules').start({ settings: open })
    expect(await send(await site.connect('eve'), topic)).toBe(0x90)
    const old = await site.connect('door', {}, 4)
    await old.publish(topic, 'x', { qos: 1, messageId: 1 }).expectClosed()
    const { events } = site.broker.node.broker.parts.events.read({ type: 'refused', limit: 10 })
    expect(events.map(({ reason }) => reason)).toEqual(['invalid-topic', 'invalid-topic'])
    expect(site.broker.log.filter(({ fields }) => fields['packet'] === 'PUBLISH')).toHaveLength(2)
  })

  test.each([...invalid, '$tx/1/door/a'])('%s is refused by the admin API and the library', async (topic) => {
    const { broker } = (await new Site('rules').start()).broker.node
    const options = { dryRun: false, skipInvalid: true }
    const answer = await publishAll(adminServices(broker), [{ topic, payload: '' }], options)
    expect(answer).toMatchObject({ accepted: 0, refused: [{ reason: expect.stringMatching(/^topic: /) as string }] })
    const publish = () => broker.inject({ topic, payload, qos: 1, retain: false })
    if (/\$(queue|stream)/.test(topic)) expect(publish()).toBe(false)
    else expect(publish).toThrow(/\$delayed|transaction/)
  })

  test.each(['$delayed/soon/door/a', '$tx/1/door/a', '$tx/1/$abort', '$queue/none'])(
    '%s as a will refuses the CONNECT',
    async (topic) => expect(await connackOf(await new Site('rules').start({ settings: open }), topic)).toBe(0x90),
  )
})

describe('$delayed', () => {
  test.each(['rules', 'tenants', 'JWT'] as const)('delays a will, with %s', async (scheme) => {
    const site = await new Site(scheme).start()
    const door = await subscriber(site)
    expect(await connackOf(site, '$delayed/5/secret')).toBe(0x87)
    await (await site.connect('eve', willOn('$delayed/5/door/gone'))).disconnect(0x04)
    await site.clock.advance('3s')
    expect(await topicsOf(door)).toEqual([])
    await site.clock.advance('3s')
    expect(await topicsOf(door)).toEqual(['door/gone'])
  })

  test('delays messages of the admin API and the library', async () => {
    const site = await new Site('rules').start()
    const door = await subscriber(site)
    const { broker } = site.broker.node
    broker.inject({ topic: '$delayed/5/door/library', payload, qos: 1, retain: false })
    const message = { topic: '$delayed/5/door/admin', payload: '' }
    await publishAll(adminServices(broker), [message], { dryRun: false, skipInvalid: false })
    expect(await topicsOf(door)).toEqual([])
    await site.clock.advance('6s')
    expect(await topicsOf(door)).toEqual(['door/library', 'door/admin'])
  })

  test.each([
    ['rules', 'nothing changes', ['door/a']],
    ['JWT', 'nothing changes', ['door/a']],
    ['rules', 'the rule is gone', []],
    ['JWT', 'the rule is gone', []],
    ['hooks', 'the user is deleted', []],
  ] as const)('after a restart with %s, when %s', async (scheme, change, expected) => {
    const data = temporaryFolder()
    const site = await new Site(scheme).start({ data })
    expect(await send(await site.connect('eve'), '$delayed/60/door/a')).toBe(0)
    await site.broker.node.close()
    await site.start({ data })
    if (change === 'the rule is gone') await site.revoke()
    if (change === 'the user is deleted') await site.writeUsers(['door']).then(() => site.reload())
    const door = await subscriber(site)
    await site.clock.advance('62s')
    // Until this call, the user is only missing, and its message waits.
    if (change === 'the user is deleted') await site.broker.node.deleteMissingUsers('eve', false)
    await expect.poll(() => site.broker.node.broker.parts.delayed.size).toBe(0)
    expect(await topicsOf(door)).toEqual(expected)
  })

  test('the newer token of a connected client decides', async () => {
    const site = await new Site('JWT').start()
    const door = await subscriber(site)
    await send(await site.connect('eve'), '$delayed/5/door/a')
    await site.connect('eve', await site.logIn('eve', [rule('allow', 'eve', ['other'])]))
    await site.clock.advance('6s')
    expect(await topicsOf(door)).toEqual([])
  })

  test('a hook that does not answer delays the messages of one topic, and loses none', async () => {
    let hangs = true
    const authorizePublish = (_: unknown, { topic, stored }: PublishRequest) =>
      stored && hangs && topic === 'door/a' ? new Promise<boolean>(() => {}) : Promise.resolve(true)
    const site = await new Site('hooks').start({ hooks: { authorizePublish } })
    const [door, eve] = [await subscriber(site), await site.connect('eve')]
    for (const text of ['a1', 'a2', 'b1', 'a3']) await send(eve, `$delayed/1/door/${text[0]}`, {}, text)
    const texts = async () => (await received(door)).map((message) => String(message.payload))
    await site.clock.advance('20s')
    expect(await texts()).toEqual(['b1'])
    hangs = false
    await site.clock.advance('40s')
    expect(await texts()).toEqual(['a1', 'a2', 'a3'])
  })
})

describe('a full queue', () => {
  async function withFullQueue() {
    const site = await new Site('rules').start({ settings: { queues: { jobs: { filter: 'door/#', maxMessages: 1 } } } })
    const eve = await site.connect('eve', willOn('door/gone'))
    await send(eve, '$delayed/5/door/later')
    await send(eve, 'door/first')
    const { destination } = site.broker.node.broker.destinations.hosted.get('$queue/jobs')!
    return { site, eve, destination, door: await subscriber(site) }
  }

  test('makes a delayed message wait', async () => {
    const { site, destination, door } = await withFullQueue()
    await site.clock.advance('20s')
    expect([destination.messages, await topicsOf(door)]).toEqual([1, []])
    const worker = await site.connect('door', { clientId: 'worker' })
    await worker.subscribe('$queue/jobs', 1)
    worker.send({ cmd: 'puback', messageId: (await worker.expect('publish')).messageId! })
    await worker.expectQuiet()
    await site.clock.advance('31s')
    expect(await topicsOf(door)).toEqual(['door/later'])
  })

  test('drops a will, which other subscribers get', async () => {
    const { site, eve, destination, door } = await withFullQueue()
    await eve.disconnect(0x04)
    await site.clock.advance('1s')
    expect([destination.messages, await topicsOf(door)]).toEqual([1, ['door/gone']])
  })

  test('refuses the admin API and the library', async () => {
    const { site, destination } = await withFullQueue()
    const { broker } = site.broker.node
    expect(broker.inject({ topic: 'door/a', payload, qos: 1, retain: false })).toBe(false)
    const options = { dryRun: false, skipInvalid: false }
    const answer = await publishAll(adminServices(broker), [{ topic: 'door/a', payload: '', qos: 1 }], options)
    expect([answer.stopped?.reason, destination.messages]).toEqual([expect.stringContaining('$queue/jobs'), 1])
  })
})

describe('properties that the broker adds', () => {
  const forged = {
    'delivery-count': '9',
    'stream-offset': '9',
    ts: '9',
    'dlq-count': '9',
    'tx-check': '9',
    own: 'kept',
  }
  const settings = { queues: { jobs: { filter: 'door/#' } }, streams: { log: { filter: 'door/#' } } }

  test.each([
    ['door/#', ['delivery-count', 'stream-offset', 'ts']],
    ['$queue/jobs', ['stream-offset', 'ts']],
    ['$stream/log', []],
  ])('a subscriber of %s gets of a publisher only %j', async (filter, names) => {
    const site = await new Site('rules').start({ settings })
    const door = await subscriber(site, filter)
    await send(await site.connect('eve'), 'door/a', { userProperties: forged })
    const { userProperties } = (await door.expect('publish')).properties as { userProperties: object }
    const entries = Object.entries(userProperties)
    expect(entries.filter(([, value]) => [value].flat().includes('9')).map(([name]) => name)).toEqual(names)
    expect(entries).toContainEqual(['own', 'kept'])
  })

  test('nor from the packed segments of a stream', async () => {
    const site = await new Site('rules').start({ settings })
    const eve = await site.connect('eve')
    for (let count = 0; count < 9000; count++) eve.publish('door/a', 'x', { properties: { userProperties: forged } })
    await eve.expectQuiet()
    await site.clock.advance('5s')
    for (const qos of [0, 1] as const) {
      const door = await site.connect('door')
      const properties = { userProperties: { 'stream-offset': 'earliest' } }
      door.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$stream/log', qos }], properties })
      await door.expect('suback')
      expect((await door.expect('publish')).properties).toEqual({
        userProperties: { 'stream-offset': '0', ts: expect.stringMatching(/^\d{13,}$/) as string, own: 'kept' },
      })
    }
  })
})

describe('the broker, acl test and why agree', () => {
  const acl = `user eve
topic #
topic deny secret/#
topic deny $tx/#
topic read $queue/jobs
topic read $queue/new
topic read $stream/log
topic read $share/mine/$stream/log
topic read $dlq/#`
  const permissions = [
    rule('allow', 'eve', ['#', '$queue/jobs', '$queue/new', '$stream/log', '$dlq/#']),
    rule('deny', 'eve', ['secret/#', '$tx/#', '$delayed/+/never']),
  ]
  const destinations = {
    queues: { jobs: {}, other: {}, 'jobs@north': {}, 'other@north': {} },
    streams: { log: {}, 'log@north': {} },
  }
  // The expected answers with rules, with an acl_file, and for a tenant.
  const table = [
    ['pub', 'a', 'yyy'],
    ['pub', '$delayed/60/a', 'yyy'],
    ['pub', '$delayed/60/secret/a', 'nnn'],
    ['pub', '$delayed/60/never', 'nyn'],
    ['pub', '$delayed/60/$SYS/a', 'nnn'],
    ['pub', '$delayed/x/a', 'nnn'],
    ['pub', '$tx/1/a', 'nnn'],
    ['pub', '$tx/1/$abort', 'nnn'],
    ['pub', '$dlq/expired/a', 'nnn'],
    ['pub', '$queue/jobs', 'yny'],
    ['pub', '$tenant/north/a', 'nnn'],
    ['pub', '$tenant/north/$delayed/5/a', 'nnn'],
    ['sub', '$queue/jobs', 'yyy'],
    ['sub', '$queue/other', 'nnn'],
    ['sub', '$queue/new/a/#', 'yyy'],
    ['sub', '$queue/new/secret/#', 'nnn'],
    ['sub', '$queue/new/$SYS/#', 'nnn'],
    ['sub', '$queue/new/$tenant/#', 'nnn'],
    ['sub', '$queue/unnamed/a', 'nnn'],
    ['sub', '$stream/log', 'yyy'],
    ['sub', '$share/mine/$stream/log', 'yyy'],
    ['sub', '$share/billing/$stream/log', 'yny'],
    ['sub', '$share/$queue:jobs/a/#', 'yyy'],
    ['sub', '$share/$queue:other/a/#', 'nnn'],
    ['sub', '$share/$stream:log:mine/a/#', 'yyy'],
    ['sub', '$share/$stream:log:billing/a/#', 'yny'],
    ['sub', '$dlq/#', 'yyy'],
    ['sub', '$SYS/#', 'nyn'],
  ] as const

  test.each(['rules', 'acl_file', 'tenants'] as const)('with %s', async (scheme) => {
    const site = new Site(scheme)
    site.files.write('other.acl', acl)
    const byFile = { auth: { users: 'users.yaml', mosquitto: { acl_file: 'other.acl' } } }
    await site.start({ settings: { ...destinations, ...(scheme === 'acl_file' ? byFile : { permissions }) } })
    const eve = await site.connect('eve')
    const subject = { user: 'eve', groups: [], clientId: 'eve' }
    for (const [action, topic, answers] of table) {
      const expected = answers[['rules', 'acl_file', 'tenants'].indexOf(scheme)] === 'y'
      const question = { user: 'eve', action, topic, hasTenant: scheme === 'tenants' }
      const { allowed, decisions } = answerOf(policiesOf(site.broker.config), subject, question)
      const possible = { topic, qos: 1, retain: false, size: 1, from: 'eve' } as const
      const why = action === 'pub' ? explainPublish(site.broker.node.broker, undefined, possible).checks : undefined
      const code = action === 'pub' ? await send(eve, topic) : await eve.subscribe(topic, 1)
      await received(eve)
      const found = [Number(code) < 0x80, allowed, decisions.every((one) => one.allowed)]
      if (why) found.push(why.every(({ result }) => result !== 'no'))
      expect(found, `${action} ${topic}`).toEqual(found.map(() => expected))
    }
  })
})

test('no wildcard of a tenant matches its dead letters, which it gets by $dlq/#', async () => {
  const site = await new Site('tenants').start({ settings: open })
  const small = await site.connect('spy', { properties: { maximumPacketSize: 100 } })
  await small.subscribe('a', 1)
  const [named, wild] = [await subscriber(site, '$dlq/#'), await site.connect('eve')]
  for (const filter of ['#', '+/#', '+/+/a']) await wild.subscribe(filter)
  site.broker.node.broker.inject({ topic: '$tenant/north/a', payload: Buffer.alloc(200), qos: 1, retain: false })
  await site.clock.advance('1s')
  expect([await topicsOf(named), await topicsOf(wild)]).toEqual([['$dlq/too-large/a'], ['a']])
})

test('the log and why say that a message of a queue is too large for its consumer', async () => {
  const site = await new Site('rules').start({ settings: { queues: { jobs: { filter: 'door/#' } } } })
  await (await site.connect('door', { properties: { maximumPacketSize: 100 } })).subscribe('$queue/jobs', 1)
  await send(await site.connect('eve'), 'door/a', {}, 'x'.repeat(200))
  await site.clock.advance('1s')
  expect(site.broker.log.map(({ fields }) => fields)).toContainEqual({
    client: 'door',
    topic: 'door/a',
    reason: 'too-large',
  })
  const possible = { topic: 'door/a', qos: 1, retain: false, size: 200 } as const
  const { checks } = finish(explainDelivery(site.broker.node.broker, 'door', undefined, possible))
  expect(checks.at(-1)).toMatchObject({ check: 'size', result: 'no' })
})
