// @run slow
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ConfirmChannel, connect } from 'amqplib'
import { expect, test } from 'vitest'
import { importAcl } from '../../src/cli/commands/defs/emqx/acl.ts'
import { AuthFiles } from '../support/auth.ts'
import { startGodwit } from '../support/program.ts'
import { godwit } from './godwit.ts'

const vhost = '/shop'
const body = Buffer.from('one')

function user(name: string, digest = 'sha256', password = 'pässword') {
  const salt = Buffer.from('salt')
  const hash = Buffer.concat([salt, createHash(digest).update(salt).update(password).digest()])
  return {
    name,
    password_hash: hash.toString('base64'),
    hashing_algorithm: `rabbit_password_hashing_${digest}`,
    tags: '',
  }
}

const may = (name: string, more = {}) => ({ user: name, vhost, configure: '.*', write: '.*', read: '.*', ...more })
const queue = (name: string, more = {}) => ({ vhost, name, durable: true, auto_delete: false, arguments: {}, ...more })
const exchange = (name: string, type: string) => queue(name, { type })
const policy = (pattern: string, definition: object, more = {}) => ({ vhost, name: 'p', pattern, definition, ...more })
const binding = (source: string, destination: string, key = '') => ({
  vhost,
  source,
  destination,
  destination_type: 'queue',
  routing_key: key,
  arguments: [],
})

/** In the form of RabbitMQ 3. */
const shop = {
  rabbit_version: '3.8.9',
  vhosts: [{ name: '/' }, { name: vhost }],
  users: [user('shop')],
  permissions: [may('shop')],
  queues: [queue('orders.new'), queue('failed')],
  exchanges: [exchange('orders', 'topic'), exchange('failed', 'fanout')],
  bindings: [binding('orders', 'orders.new', '*.new'), binding('failed', 'failed')],
}

/** A broker with the user `ops`. */
async function site(more = '', auth = 'auth: { users: users.yaml }') {
  const files = new AuthFiles()
  await files.users({ ops: { password: 'pässword' } })
  const listeners = `listeners: [{ url: 'tcp://127.0.0.1:0' }, { url: 'amqp://127.0.0.1:0' }]`
  const config = files.write('godwit.yaml', `${listeners}\nadmin: { listen: '127.0.0.1:0' }\n${auth}\n${more}\n`)
  const env = { GODWIT_DURABILITY: 'os', GODWIT_CONFIG: config, GODWIT_DATA: join(files.folder, 'data') }
  let { program: broker } = await startGodwit([], { env })
  const restart = async (): Promise<void> => {
    await broker.kill()
    broker = (await startGodwit([], { env })).program
  }
  const run = (...args: string[]) => godwit(args, { env })
  const tryImport = (file: object, ...flags: string[]) =>
    godwit(['defs', 'import', '-', ...flags], { env, input: Buffer.isBuffer(file) ? file : JSON.stringify(file) })
  const load = async (file: object, ...flags: string[]): Promise<string> => {
    const { code, out, err } = await tryImport(file, '--yes', ...flags)
    expect(code, err).toBe(0)
    return out + err
  }
  const as = async <Result>(username: string, work: (channel: ConfirmChannel) => Promise<Result>, host = vhost) => {
    const port = Number(/amqp:\/\/[\d.]+:(\d+)/.exec(broker.out.text)![1])
    const connection = await connect({
      hostname: '127.0.0.1',
      port,
      username,
      password: 'pässword',
      vhost: encodeURIComponent(host),
    })
    const channel = (await connection.createConfirmChannel()).on('error', () => {})
    return work(channel).finally(() => connection.close())
  }
  const allows = async (name: string, action: string, topic: string) =>
    (await run('acl', 'test', name, action, topic, '--stored')).code === 0
  const state = async () => readFileSync(config, 'utf8') + (await run('defs', 'export')).out
  return { run, tryImport, load, as, allows, state, restart }
}

function publish(channel: ConfirmChannel, to: string, key: string): Promise<void> {
  channel.publish(to, key, body)
  return channel.waitForConfirms()
}

test('policies apply after a restart, applications repeat their declarations, and so can the import', async () => {
  const { load, as, state, restart, run } = await site()
  const file = {
    ...shop,
    vhosts: [{ name: vhost, metadata: { default_queue_type: 'quorum' } }],
    policies: [policy('^orders', { 'dead-letter-exchange': 'failed', 'alternate-exchange': 'failed' })],
  }
  const before = await state()
  expect(await load(file, '--dry-run')).toMatch(/allow publish.* for user shop[^]*orders.new@shop/)
  expect(await state()).toBe(before)
  await load(file)
  await restart()
  await as('shop', async (channel) => {
    await channel.assertQueue('orders.new')
    await channel.assertQueue('orders.new', { arguments: { 'x-queue-type': 'quorum' } })
    await channel.assertExchange('orders', 'topic')
    await channel.assertQueue('own', { deadLetterExchange: 'failed' })
    await channel.bindQueue('own', 'orders', 'own.#')
    await publish(channel, 'orders', 'eu.new')
    await publish(channel, 'orders', 'unbound')
    const message = await channel.get('orders.new')
    if (message) channel.reject(message, false)
    await expect.poll(() => channel.checkQueue('failed')).toMatchObject({ messageCount: 2 })
    await expect(channel.assertQueue('orders.new', { maxLength: 1 })).rejects.toThrow('inequivalent')
  })
  expect((await run('queues', 'show', 'orders.new@shop')).out).toMatch(/policy.*x-dead-letter-exchange/)
  expect(await load(file)).toContain('nothing to change')
})

test('a changed policy needs a confirmation, and keeps messages and other settings', async () => {
  const { load, tryImport, as, run } = await site()
  await load(shop)
  await as('shop', (channel) => publish(channel, 'orders', 'eu.new'))
  await run('queues', 'add', 'orders.new@shop', '--ack-seconds', '77')
  const limited = {
    ...shop,
    policies: [policy('new', { 'max-length': 1, overflow: 'reject-publish-dlx', 'dead-letter-exchange': 'failed' })],
  }
  expect((await tryImport(limited)).err).toContain('Replace or remove 1 definition?')
  await load(limited)
  await as('shop', async (channel) => {
    await expect(publish(channel, 'orders', 'eu.new')).rejects.toThrow('nacked')
    await expect.poll(() => channel.checkQueue('failed')).toMatchObject({ messageCount: 1 })
    await load(shop)
    await publish(channel, 'orders', 'eu.new')
    expect(await channel.checkQueue('orders.new')).toMatchObject({ messageCount: 2 })
  })
  expect((await run('queues', 'show', 'orders.new@shop')).out).toMatch(/ackSeconds\s+77/)
})

test('queues with x-expires wait for a consumer, also when the import is repeated after a test', async () => {
  const { load, as, run } = await site()
  const queues = ['unused', 'tested', 'moved'].map((name) => queue(name))
  const file = { ...shop, queues, bindings: [], policies: [policy('', { expires: 3000 })] }
  const consume = (name: string) => as('shop', (channel) => channel.consume(name, () => {}))
  expect(await load(file)).toContain('such as "unused", stay until')
  await consume('tested')
  await load(file)
  await consume('moved')
  const listed = async () => (await run('queues', 'ls')).out
  await expect.poll(listed, { timeout: 30_000, interval: 250 }).not.toContain('moved')
  expect(await listed()).toMatch(/tested[^]*unused/)
})

test('one policy and one operator policy apply to a queue, and the lowest limit wins', async () => {
  const { load, run } = await site()
  await load({
    queues: [
      queue('a', { arguments: { 'x-max-length': 5, 'x-message-ttl': 9000, 'x-dead-letter-exchange': 'own' } }),
      queue('b', { type: 'quorum' }),
      queue('c', { type: 'stream' }),
    ],
    policies: [
      policy('', { expires: 99_000 }),
      policy('', { 'max-age': '1D' }),
      policy('a', { 'max-length': 7, 'message-ttl': 8000, 'dead-letter-exchange': 'x' }, { priority: 1 }),
      policy('.*', { 'delivery-limit': 3 }, { priority: 2, 'apply-to': 'quorum_queues' }),
      policy('.*', { 'max-length': 1 }, { priority: 3, vhost: '/' }),
    ],
    parameters: [
      { vhost, name: 'o', component: 'operator_policy', value: { pattern: 'b', definition: [['delivery-limit', 2]] } },
    ],
  })
  const { declaredQueues } = JSON.parse((await run('defs', 'export')).out) as { declaredQueues: { policy: object }[] }
  expect(declaredQueues.map((one) => one.policy)).toEqual([
    { 'x-message-ttl': 8000 },
    { 'x-delivery-limit': 2 },
    { 'x-max-age': '1D' },
  ])
})

test('users log in with each kind of hash, but neither guest nor a user without permissions does', async () => {
  const { load, as } = await site()
  const good = [
    user('a'),
    user('b', 'sha512'),
    { ...user('c', 'md5'), hashing_algorithm: undefined },
    { name: 'd', password: 'pässword' },
  ]
  const bad = [user('guest'), user('other', 'sha256', 'another'), { name: 'certified', password_hash: '' }]
  await load({
    ...shop,
    users: [...good, ...bad, user('visitor')],
    permissions: [...good, ...bad].map(({ name }) => may(name)),
  })
  for (const { name } of good) await as(name, (channel) => channel.checkQueue('failed'))
  for (const { name } of [...bad, user('visitor')])
    await expect(
      as(name, () => Promise.resolve(), '/'),
      name,
    ).rejects.toThrow('403')
})

let bindings = 0
const attempts: Record<string, (channel: ConfirmChannel) => Promise<unknown>> = {
  publish: (channel) => publish(channel, 'orders', 'us.new'),
  send: (channel) => publish(channel, '', 'orders.new'),
  get: (channel) => channel.get('orders.new'),
  getOther: (channel) => channel.get('failed'),
  // Repeating the binding of an earlier user would need no right to create it.
  bind: (channel) => channel.bindQueue('orders.new', 'orders', `key-${++bindings}.*`),
  declare: (channel) => channel.assertQueue('later'),
  generate: (channel) => channel.assertQueue('', { exclusive: true }),
  deleteExchange: (channel) => channel.deleteExchange('missing'),
}

test('on a broker without rules, new users get no more than in RabbitMQ, and others keep everything', async () => {
  const { load, as, allows, run } = await site()
  const own = '^(orders|amq\\.gen)'
  const rows = [
    ['all', {}, Object.keys(attempts).join(' ')],
    ['writer', { configure: '', read: '^$' }, 'publish'],
    ['reader', { configure: '', write: '' }, ''],
    ['worker', { configure: 'new$', write: '' }, 'get'],
    ['prefix', { configure: own, write: own, read: own }, 'publish get bind generate'],
    ['pcre', { configure: '^(?!\\Afailed)', write: '' }, ''],
    ['topical', {}, 'send get getOther declare generate'],
  ] as const
  await load({
    ...shop,
    users: rows.map(([name]) => user(name)),
    permissions: rows.map(([name, patterns]) => may(name, patterns)),
    topic_permissions: [may('topical', { exchange: 'orders', write: '^eu', read: '^eu' })],
  })
  for (const [name, , expected] of rows) {
    const done: string[] = []
    for (const [what, attempt] of Object.entries(attempts))
      await as(name, attempt).then(
        () => done.push(what),
        () => {},
      )
    expect(done.join(' '), name).toBe(expected)
  }
  expect(await allows('topical', 'sub', '$amqp/#')).toBe(false)
  expect(await allows('all', 'sub', '$dlq/#')).toBe(false)
  for (const topic of ['#', '$SYS/#', '$dlq/#', '$share/g/$stream/log', '$queue/jobs'])
    expect(await allows('ops', 'sub', topic), topic).toBe(true)
  await run('acl', 'set', 'allow', 'subscribe', '$queue/#', '--user', 'reader')
  expect(await as('reader', attempts['get']!)).toMatchObject({ content: body })
})

test('the default virtual host does not open the topics and queues of existing users, who stay as they are', async () => {
  const { load, as, allows } = await site('queues: { jobs: {} }')
  const text = await load({
    users: [user('app'), user('ops', 'sha256', 'another')],
    permissions: [may('app', { vhost: '/' }), may('ops', { read: '' })],
    queues: [queue('mail', { vhost: '/' }), queue('jobs', { vhost: '/' })],
  })
  expect(text).toMatch(/queue "jobs" in "\/": is skipped[^]*user "ops": already exists/)
  for (const [topic, expected] of [
    ['lamp/1', false],
    ['$queue/jobs', false],
    ['$queue/mail', true],
  ] as const)
    for (const action of ['pub', 'sub']) expect(await allows('app', action, topic), topic).toBe(expected)
  await as('app', (channel) => channel.assertQueue('later'), '/')
  await as('ops', (channel) => channel.get('jobs'), '/')
})

test('rules for everybody and a tenant with a similar name give new users nothing', async () => {
  const rule = `{ effect: allow, who: everybody, actions: [publish, subscribe], topics: ['devices/%u/#', '$queue/#'] }`
  const { load, as, allows } = await site(`permissions: [${rule}]\ntenants: { shop: {} }\nqueues: { secret@shop: {} }`)
  const text = await load({
    ...shop,
    users: ['shop', 'writer', 'worker'].map((name) => user(name)),
    permissions: [
      may('shop'),
      may('writer', { configure: '', write: '^orders$', read: '' }),
      may('worker', { configure: 'new' }),
    ],
  })
  expect(text).toContain('user "worker": is disabled, because the rule')
  await expect(as('worker', attempts['getOther']!)).rejects.toThrow('403')
  await expect(as('shop', (channel) => channel.get('secret'))).rejects.toThrow('404')
  await as('writer', attempts['publish']!)
  for (const topic of ['devices/writer/a', '$queue/failed']) expect(await allows('writer', 'pub', topic)).toBe(false)
  expect(await allows('ops', 'pub', 'devices/ops/a')).toBe(true)
})

const afterEmqx = (last: string) =>
  importAcl('acl.conf', `{allow, {user, "ops"}, all, ["secret/#"]}. {deny, all, all, ["secret/#"]}. ${last}`)
    .permissions
/** As the roles of Mosquitto's dynamic security plugin become. */
const denial = (who: object, topic: string, priority: number) => ({
  effect: 'deny',
  who,
  actions: ['publish'],
  topics: [topic],
  priority,
})

test.for<[string, readonly object[], RegExp]>([
  ['a final denial', afterEmqx('{deny, all}.'), /user "shop": .*still apply.*rule 2 \(deny/],
  ['a final grant', afterEmqx('{allow, all}.'), /user "shop": .*still apply.*rule 2 \(deny/],
  [
    'a catch-all',
    [
      denial({ everybody: true }, 'secret/#', -1),
      denial({ users: ['ops'] }, 'a', -3),
      denial({ everybody: true }, '#', -2),
    ],
    /user "shop": .*override.*rule 3 \(deny/,
  ],
])('deny rules of an earlier import with %s apply to new users', async ([, rules, warning]) => {
  const { load, as, allows } = await site(`permissions: ${JSON.stringify(rules)}`)
  const text = await load({
    ...shop,
    users: [user('shop'), user('worker')],
    permissions: [may('shop'), may('worker', { configure: 'new' })],
  })
  expect(await allows('shop', 'pub', 'secret/a')).toBe(false)
  expect(await allows('worker', 'pub', 'secret/a')).toBe(false)
  expect(await allows('shop', 'pub', 'a')).toBe(true)
  expect(text).toMatch(warning)
  expect(text).not.toContain('is disabled')
  await as('shop', attempts['publish']!)
})

test('no rule for everybody is added if log-ins bring their own rules', async () => {
  const { tryImport } = await site('', `auth: { users: users.yaml, http: { url: 'http://127.0.0.1:1/' } }`)
  expect(await tryImport(shop, '--yes')).toMatchObject({ code: 5, err: expect.stringContaining('auth.http') as string })
})

test('each thing that does not fit is named with advice, and without secrets', async () => {
  const { load } = await site()
  const text = await load({
    ...shop,
    permissions: [may('shop', { vhost: '/' }), may('shop', { read: '^orders' })],
    exchanges: [exchange('orders', 'x-random')],
    queues: [
      ...shop.queues,
      queue('mqtt-subscription-lampqos1'),
      queue('once', { arguments: { 'x-message-deduplication': true } }),
    ],
    policies: [policy('^orders', { 'ha-mode': 'all', 'message-ttl': 5000 })],
    parameters: [{ vhost, component: 'shovel', name: 'old\u001b[2J', value: { 'src-uri': 'amqp://a:secret@b' } }],
  })
  for (const warning of [
    /is assigned to "\/shop" and not "\/"; create a user/,
    /pattern "\^orders" applies only .* godwit acl set/,
    /exchange "orders" .*x-random"; use one of/,
    /binding from "orders" to "orders.new"/,
    /lampqos1.*must subscribe again/,
    /queue "once" .*keeps duplicates/,
    /ha-mode is skipped; .*replica/,
    /declare future ones .* with x-message-ttl/,
    /shovel "old\\u001b.*keep it on a RabbitMQ/,
  ])
    expect(text).toMatch(warning)
  expect(text).not.toContain('secret')
})

test('an invalid file changes nothing', async () => {
  const { tryImport, state } = await site()
  const before = await state()
  for (const [change, fault] of [
    [{ users: [{ ...user('a'), password_hash: 'short' }] }, 'users.0.password_hash'],
    [{ users: [user('a'), user('a')] }, 'users.1: repeats'],
    [{ queues: [queue('a'), queue('b', { durable: 'yes' })] }, 'queues.1.durable'],
    [{ queues: [queue('a'), queue('b', { arguments: { 'x-message-ttl': -1 } })] }, 'x-message-ttl'],
    [{ policies: [policy('', { 'max-length': 'ten' })] }, 'x-max-length'],
    [{ exchanges: [exchange('orders', 'x-consistent-hash')] }, 'weight'],
    [{ permissions: [may('shop', { vhost: undefined })] }, 'permissions.0.vhost'],
  ] as const) {
    const { code, err } = await tryImport({ ...shop, ...change }, '--yes')
    expect([code > 0, err]).toEqual([true, expect.stringContaining(fault)])
  }
  expect((await tryImport(shop, '--prune', '--yes')).code).toBe(2)
  expect(await state()).toBe(before)
})

test('a broker without log-ins takes the export of one virtual host, also in UTF-16', async () => {
  const { load, tryImport, as } = await site('', '')
  const file = { rabbit_version: '3.12.1', queues: [queue('größe', { vhost: undefined })] }
  expect((await tryImport(file)).err).toContain('--virtual-host')
  await load(Buffer.from(`\uFEFF${JSON.stringify(file)}\r\n`, 'utf16le'), '--virtual-host', vhost)
  await load({ ...file, original_vhost_name: 'other' })
  for (const host of [vhost, 'other']) await as('any', (channel) => channel.checkQueue('größe'), host)
  await expect(as('any', (channel) => channel.checkQueue('größe'), '/')).rejects.toThrow('404')
  expect(await load(shop)).toContain('users: are skipped')
})
