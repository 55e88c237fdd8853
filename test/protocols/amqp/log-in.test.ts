import { expect, onTestFinished, test } from 'vitest'
import { adminServices } from '../../../src/admin/services.ts'
import { SessionAdmin } from '../../../src/admin/sessions/sessions.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { encodeTable } from '../../../src/base/message/amqp/field-table.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, type TestBrokerOptions } from '../../support/broker.ts'
import { amqpOf, AmqpTestClient, type OpenOptions, type StreamOptions, tableOf } from './support/client.ts'

const often = { interval: 1 }
const settings = `
auth: { users: users.yaml }
tenants: { shop: { connections: 1, virtualHost: /shop } }
`
const ann = { username: 'ann', password: 'secret' }
const bob = { username: 'bob', password: 'secret' }
const amqPlain = (password: string): OpenOptions => ({
  mechanism: 'AMQPLAIN',
  response: encodeTable(tableOf({ LOGIN: 'ann', PASSWORD: password })),
})
const anonymous = { rules: { allowAnonymous: true } }

async function start(hooks: TestBrokerOptions['hooks'] = {}) {
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret' }, bob: { password: 'secret', tenant: 'shop' } })
  const { auth, tenants } = files.config(settings)
  const { broker } = (await startBroker({ hasher: blockingHasher, hooks, config: { auth, tenants } })).node
  const open = async (options: OpenOptions & StreamOptions): Promise<AmqpTestClient> => {
    const client = new AmqpTestClient(amqpOf(broker), () => {}, options)
    onTestFinished(() => client.drop())
    client.beginOpen(options)
    const isOpen = (): boolean => client.control.received.at(-1)?.method === methods.connectionOpenOk
    await expect.poll(() => client.closed || isOpen(), often).toBe(true)
    return client
  }
  return { broker, open }
}

/** The user of an open connection, or the reply code of a closed one. */
const outcomeOf = ({ closed, closing, connection }: AmqpTestClient) =>
  closed ? closing?.replyCode : (connection.username ?? 'anonymous')

test.each<[string, OpenOptions & StreamOptions, string | number | undefined]>([
  ['PLAIN', ann, 'ann'],
  ['a wrong password', { ...ann, password: 'wrong' }, 403],
  ['a wrong password of a client that expects no close frame', { ...ann, password: '', capabilities: [] }, undefined],
  ['AMQPLAIN', amqPlain('secret'), 'ann'],
  ['AMQPLAIN with a wrong password', amqPlain('wrong'), 403],
  ['guest', {}, 403],
  ['guest with allowAnonymous', anonymous, 'anonymous'],
  ['a wrong password with allowAnonymous', { ...anonymous, ...ann, password: 'guest' }, 403],
  ['the own tenant as the virtual host', { ...bob, virtualHost: 'shop' }, 'bob'],
  ['the virtual host of the own tenant', { ...bob, virtualHost: '/shop' }, 'bob'],
  ['the virtual host of another tenant', { ...ann, virtualHost: '/shop' }, 530],
  ['an unknown virtual host', { ...bob, virtualHost: '/other' }, 530],
  ['the virtual host of a tenant with allowAnonymous', { ...anonymous, virtualHost: '/shop' }, 530],
  ['another tenant as the virtual host', { ...ann, virtualHost: 'shop' }, 530],
])('a log-in with %s', async (_, options, outcome) => {
  const { open } = await start()
  expect(outcomeOf(await open(options))).toBe(outcome)
})

test('the virtual host / is the tenant of the user, whose limit of connections applies', async () => {
  const { open } = await start()
  expect((await open(bob)).connection.topicPrefix?.tenant).toBe('shop')
  expect((await open(bob)).closing).toMatchObject({
    replyCode: 530,
    replyText: expect.stringContaining('1 connections') as string,
  })
})

test('a ban closes a connection, and refuses the next one', async () => {
  const { broker, open } = await start()
  const client = await open(ann)
  broker.bans.add({ user: 'ann', reason: 'test', createdMs: 0 })
  await expect.poll(() => outcomeOf(client), often).toBe(320)
  expect(outcomeOf(await open(ann))).toBe(403)
})

test('the hook authenticate decides last', async () => {
  const { open } = await start({ authenticate: ({ username }) => Promise.resolve(username === 'bob') })
  expect([outcomeOf(await open(ann)), outcomeOf(await open(bob))]).toEqual([403, 'bob'])
})

test('an operator lists and disconnects a client by its connection name', async () => {
  const { broker, open } = await start()
  const client = await open({ ...ann, clientProperties: { connection_name: 'billing' } })
  const admin = new SessionAdmin(adminServices(broker), 'node')
  const page = await admin.list({ sort: 'client', descending: false, limit: 2, cursor: undefined })
  expect(page.items).toMatchObject([{ client: 'billing', user: 'ann' }])
  admin.disconnect({ id: 'billing' }, {})
  await expect.poll(() => outcomeOf(client), often).toBe(320)
})
