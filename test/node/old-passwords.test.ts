import { describe, expect, test } from 'vitest'
import { makeVerifier, scramMethod } from '../../src/clients/access/login/scram.ts'
import type { StoredUser } from '../../src/clients/access/stored-access.ts'
import { digests } from '../../src/base/platform/passwords/digests.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { listOf } from '../fleet/devices/kit.ts'
import { AuthFiles, quickHash, scramAnswer, ScramClient } from '../support/auth.ts'
import { SeededRandom } from '../support/random.ts'
import { connectPacket } from '../support/raw.ts'
import { as, nodeOf, openAt } from './kit.ts'

const [one, two, three] = await Promise.all([quickHash('one'), quickHash('two'), quickHash('three')])
const later = '2999-01-01T00:00:00Z'
const yaml = "listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { users: users.yaml, scram: true }"
const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

describe.each(['file', 'store'])('a user in the %s', (place) => {
  /** A node whose user `lamp` has the password `one`. */
  async function start(files = new AuthFiles(), isNew = true) {
    const write = (users: object) =>
      files.write('users.yaml', `${JSON.stringify({ users: { ann: { password: three }, ...users } })}\n`)
    if (isNew) write({})
    const running = await nodeOf(files, yaml)
    const set = async (lamp: StoredUser): Promise<void> => {
      if (place === 'store') return running.node.stored.change({ users: [['lamp', lamp]] })
      write({ lamp })
      await running.reload()
    }
    if (isNew) await set({ password: one })
    const logIn = (clientId: string, password: string) =>
      running.connect(0, { ...as('lamp', password), clientId, ...kept })
    const withOld = () =>
      listOf(running.node.broker).flatMap(({ id, oldPasswordUntil }) => (oldPasswordUntil ? id : []))
    return { ...running, files, set, logIn, withOld }
  }

  test('keeps its clients and sessions during a rotation, whose end disconnects those with the old password', async () => {
    const { node, set, logIn, withOld, codeOf, reload } = await start()
    const before = await logIn('before', 'one')
    await (await logIn('asleep', 'one')).disconnect()
    await set({ password: two, oldPassword: one, oldPasswordUntil: later })
    const [during, switched] = [await logIn('during', 'one'), await logIn('switched', 'two')]
    await set({ password: two, oldPassword: one, oldPasswordUntil: later, groups: ['lamps'] })
    await reload()
    await Promise.all([before, during, switched].map((client) => client.expectQuiet()))
    expect(withOld()).toEqual(['asleep', 'before', 'during'])

    await set({ password: two })
    await Promise.all([before.expectDisconnect(0x87), during.expectDisconnect(0x87), switched.expectQuiet()])
    expect([await codeOf(0, as('lamp', 'one')), withOld(), node.broker.sessions.size]).toEqual([0x86, [], 4])

    await set({ password: three, oldPassword: two, oldPasswordUntil: later })
    await switched.expectQuiet()
    expect(withOld()).toContain('switched')
    await set({ password: three, oldPassword: two, oldPasswordUntil: '2020-01-01T00:00:00Z' })
    await switched.expectDisconnect(0x87)
  })

  test('loses its old password at the first use of the new one, also after a restart', { tags: ['slow'] }, async () => {
    const { node, set, logIn, withOld, files } = await start()
    const first = await logIn('first', 'one')
    await set({ password: two, oldPassword: one, oldPasswordUntil: 'used' })
    const second = await logIn('second', 'two')
    expect(withOld()).toEqual([])
    await first.expectDisconnect(0x87)
    await second.expectQuiet()
    await node.close()
    expect(await (await start(files, false)).codeOf(0, as('lamp', 'one'))).toBe(0x86)
  })

  test.each([
    ['a property', { properties: { userProperties: { 'godwit-tool': 'pub' } } }],
    ['its client ID', { clientId: '$godwit/pub/1' }],
  ])('keeps its old password when a tool that is declared by %s tests the new one', async (_how, declaration) => {
    const { set, codeOf } = await start()
    await set({ password: two, oldPassword: one, oldPasswordUntil: 'used' })
    expect(await codeOf(0, { ...as('lamp', 'two'), ...declaration })).toBe(0)
    expect(await codeOf(0, as('lamp', 'one'))).toBe(0)
  })

  test('uses its new password also by SCRAM', async () => {
    const { ports, set, codeOf } = await start()
    const scram = (await makeVerifier(blockingHasher, digests, new SeededRandom(1), 'two'))!
    await set({ password: two, scram, oldPassword: one, oldPasswordUntil: 'used' })
    const exchange = new ScramClient('lamp', 'two')
    const properties = { authenticationMethod: scramMethod, authenticationData: exchange.first }
    const client = (await openAt(ports[0]!)).send(connectPacket(5, { clientId: 'id', properties }))
    expect(await scramAnswer(client, exchange)).toMatchObject({ cmd: 'connack', reasonCode: 0 })
    expect(await codeOf(0, as('lamp', 'one'))).toBe(0x86)
  })
})

test('a user that is missing for a while keeps its session if it returns with a hash of its rotation', async () => {
  const files = new AuthFiles()
  const write = (lamp?: StoredUser) =>
    files.write('users.yaml', `${JSON.stringify({ users: { ann: { password: three }, lamp } })}\n`)
  write({ password: one })
  const { node, connect, reload } = await nodeOf(files, yaml)
  await (await connect(0, { ...as('lamp', 'one'), clientId: 'id', ...kept })).disconnect()
  for (const lamp of [
    undefined,
    { password: two, oldPassword: one, oldPasswordUntil: later },
    undefined,
    { password: two },
  ]) {
    write(lamp)
    await reload()
    // The request waits for the comparison of the files.
    expect((await node.deleteMissingUsers(undefined, true)).users).toBe(lamp ? 0 : 1)
  }
  expect(node.broker.parts.accounts.generationOf('lamp')).toBeUndefined()
})
