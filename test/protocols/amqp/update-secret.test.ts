import { expect, onTestFinished, test } from 'vitest'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import type { Method } from '../../../src/protocols/amqp/wire/method.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { AuthFiles, token, tokenKey } from '../../support/auth.ts'
import { startBroker } from '../../support/broker.ts'
import { amqpOf, AmqpTestClient, startAmqp, type TestChannel } from './support/client.ts'

const settings = `
auth:
  users: users.yaml
  jwt: { key: key.pem, issuer: i, audience: a, claims: { tenant: org, permissions: rules, optional: [tenant, permissions] } }
tenants: { shop: {} }
`
const exp = Math.floor(Date.now() / 1000) + 3600
const onlyQueue = (name: string): object => ({
  exp,
  rules: [{ effect: 'allow', actions: ['publish', 'subscribe', 'receive'], topics: [`$queue/${name}`] }],
})

/** `ok` when the method has come, or the reply code that ends the channel or its connection. */
async function outcomeOf(channel: TestChannel, awaited: Method): Promise<string | number | undefined> {
  const outcome = (): string | number | undefined =>
    channel.received.some(({ method }) => method === awaited)
      ? 'ok'
      : (channel.closing ?? channel.client.closing)?.replyCode
  await expect.poll(outcome, { interval: 1 }).toBeDefined()
  return outcome()
}

async function start(username: string, password: string) {
  const files = new AuthFiles()
  files.write('key.pem', tokenKey)
  await files.users({ ann: { password: 'secret' } })
  const { auth, tenants } = files.config(settings)
  const { broker } = (await startBroker({ hasher: blockingHasher, config: { auth, tenants } })).node
  const client = new AmqpTestClient(amqpOf(broker), () => {})
  onTestFinished(() => client.drop())
  client.beginOpen({ username, password })
  expect(await outcomeOf(client.control, methods.connectionOpenOk)).toBe('ok')
  const update = (secret: string): Promise<unknown> => {
    client.control.received.length = 0
    client.control.send(methods.connectionUpdateSecret, { newSecret: Buffer.from(secret) })
    return outcomeOf(client.control, methods.connectionUpdateSecretOk)
  }
  return { broker, client, update }
}

test('a password is checked each time', async () => {
  const { update } = await start('ann', 'secret')
  expect([await update('secret'), await update('secret'), await update('wrong')]).toEqual(['ok', 'ok', 403])
})

test.each([{ exp: 1 }, { sub: 'other' }, { org: 'shop' }, { aud: 'other' }])(
  'a token with %j is refused',
  async (claims) => {
    const { update } = await start('any', await token({ exp }))
    expect(await update(await token({ exp, ...claims }))).toBe(403)
  },
)

test('a new token replaces the expiry and the permissions, also those of running consumers', async () => {
  const { broker, client, update } = await start('any', await token(onlyQueue('a')))
  const dueMs = (): number => broker.parts.identities.get(client.connection)!.dueMs
  const consume = (number: number, queue: string): Promise<unknown> => {
    const channel = client.beginChannel(number)
    channel.send(methods.queueDeclare, { queue })
    channel.send(methods.basicConsume, { queue })
    return outcomeOf(channel, methods.basicConsumeOk)
  }
  const before = dueMs()
  expect(await update(await token({ ...onlyQueue('b'), exp: exp + 3600 }))).toBe('ok')
  expect(Math.round((dueMs() - before) / 3_600_000)).toBe(1)
  expect([await consume(1, 'a'), await consume(2, 'b')]).toEqual([403, 'ok'])
  expect([await update(await token(onlyQueue('b'))), await update(await token(onlyQueue('a')))]).toEqual(['ok', 403])
})

test('without log-ins, only the hook authenticate can refuse a secret', () => {
  const { control } = startAmqp({ hooks: { authenticate: (_, password) => String(password) !== 'wrong' } }).connect()
  control.call(methods.connectionUpdateSecret, { newSecret: Buffer.from('any') })
  expect(() => control.call(methods.connectionUpdateSecret, { newSecret: Buffer.from('wrong') })).toThrow(/^403/)
})
