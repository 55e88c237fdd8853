import { beforeEach, describe, expect, test } from 'vitest'
import { Reason } from '../../../src/base/message/reason.ts'
import { CountingHasher } from '../../clients/access/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, type TestBroker, temporaryFolder } from '../../support/broker.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

let files: AuthFiles
beforeEach(async () => {
  files = new AuthFiles()
  await files.users({ anna: { password: 'hers' }, eve: { password: 'his' } })
})

const persistent = { clean: false, properties: { sessionExpiryInterval: 1000 } }

function start(more = '', data?: string): Promise<TestBroker> {
  const auth = files.auth(`auth: { users: users.yaml${more} }`)
  return startBroker({ hasher: new CountingHasher(), config: { auth }, ...(data !== undefined && { data }) })
}

const shown = (username: 'anna' | 'eve') => ({ username, password: (username === 'anna' ? 'hers' : 'his') as never })
const anna = (broker: TestBroker, more: object = persistent) =>
  RawClient.connect(broker, 5, { clientId: 's', ...shown('anna'), ...more })

describe.each([4, 5] as const)('abuse 11: another user with the same client id, version %i', (version) => {
  async function refused(broker: TestBroker, clean: boolean): Promise<void> {
    const otherUser = await RawClient.open(broker, version)
    otherUser.send(connectPacket(version, { clientId: 's', clean, ...shown('eve') }))
    const connack = await otherUser.expect('connack')
    expect(version === 5 ? connack.reasonCode : connack.returnCode).toBe(version === 5 ? Reason.clientIdNotValid : 2)
    await otherUser.expectClosed()
  }

  test.each([true, false])(
    'clean start: %s: refuses the other user, and the session owner stays connected',
    async (clean) => {
      const broker = await start()
      const owner = await anna(broker)
      await owner.subscribe('t')
      await refused(broker, clean)
      owner.publish('t', 'still hers')
      expect(String((await owner.expect('publish')).payload)).toBe('still hers')
      await owner.expectQuiet()
    },
  )

  test('refuses the other user while the owner is offline and after a restart; only the owner gets the queue', async () => {
    const data = temporaryFolder()
    const first = await start('', data)
    const owner = await anna(first)
    await owner.subscribe('t', 1)
    await owner.drop()
    await RawClient.connect(first, 5, { clientId: 'p', ...shown('eve') }).then(async (publisher) => {
      publisher.publish('t', 'hers', { qos: 1, messageId: 1 })
      await publisher.expect('puback')
    })
    await refused(first, false)
    await refused(first, true)
    await first.node.close()
    const second = await start('', data)
    await refused(second, true)
    const back = await anna(second)
    expect(String((await back.expect('publish')).payload)).toBe('hers')
  })

  test('an expired session belongs to no user', async () => {
    const broker = await start()
    await (await anna(broker, { clean: true })).drop()
    await expect.poll(() => broker.node.broker.sessions.size).toBe(0)
    await RawClient.connect(broker, version, { clientId: 's', ...shown('eve') })
  })
})

test('abuse 11: when two users connect with one client id at once, the first accepted one gets the session', async () => {
  const hooks = new Map<string | undefined, () => void>()
  const authenticate = ({ username }: { username: string | undefined }) =>
    new Promise<boolean>((resolve) => void hooks.set(username, () => resolve(true)))
  const broker = await startBroker({ hooks: { authenticate } })
  const open = async (name: 'anna' | 'eve') => {
    const client = await RawClient.open(broker)
    client.send(connectPacket(5, { clientId: 's', ...persistent, ...shown(name) }))
    await expect.poll(() => hooks.has(name)).toBe(true)
    return client
  }
  const [owner, otherUser] = [await open('anna'), await open('eve')]
  hooks.get('anna')!()
  expect((await owner.expect('connack')).reasonCode).toBe(0)
  hooks.get('eve')!()
  expect((await otherUser.expect('connack')).reasonCode).toBe(Reason.clientIdNotValid)
  await owner.expectQuiet()
})

test('abuse 11: an anonymous client cannot take over the session of a user, but can have its own', async () => {
  const broker = await startBroker({
    hasher: new CountingHasher(),
    config: { auth: files.auth('auth: { users: users.yaml }') },
    allowAnonymous: true,
  })
  const owner = await anna(broker)
  const unknownClient = await RawClient.open(broker)
  unknownClient.send(connectPacket(5, { clientId: 's', clean: true }))
  expect((await unknownClient.expect('connack')).reasonCode).toBe(Reason.clientIdNotValid)
  await owner.expectQuiet()
  await RawClient.connect(broker, 5, { clientId: 'other' })
})

test('abuse 11: the same holds when a host program authenticates the clients', async () => {
  const authenticate = ({ username }: { username: string | undefined }, password: Uint8Array | undefined) =>
    String(password) === String(shown(username as 'anna' | 'eve').password)
  const broker = await startBroker({ hooks: { authenticate } })
  const owner = await anna(broker)
  for (const clean of [true, false]) {
    const otherUser = await RawClient.open(broker)
    otherUser.send(connectPacket(5, { clientId: 's', clean, ...shown('eve') }))
    expect((await otherUser.expect('connack')).reasonCode).toBe(Reason.clientIdNotValid)
  }
  await owner.expectQuiet()
  await owner.drop()
  await anna(broker)
})

test('abuse 11: with separate sessions per user, each user has a session with this client id', async () => {
  const broker = await start(', sameClientId: separate')
  const owner = await anna(broker)
  await owner.subscribe('t', 1)
  await owner.drop()
  const other = await RawClient.connect(broker, 5, { clientId: 's', ...shown('eve'), ...persistent })
  other.publish('t', 'hers', { qos: 1, messageId: 1 })
  await other.expect('puback')
  expect(broker.node.broker.sessions.size).toBe(2)
  const back = await anna(broker)
  expect(String((await back.expect('publish')).payload)).toBe('hers')
  await other.expectQuiet()
  // A second connection of the same user still takes over the session.
  await anna(broker)
  await back.expectDisconnect(Reason.sessionTakenOver)
})
