import { expect, test } from 'vitest'
import { Exit } from '../../src/cli/support/io.ts'
import { RawClient } from '../support/raw.ts'
import { storingBroker } from '../support/stored-access.ts'
import { type AdministeredBroker, brokerWithQueue, startAdministered } from './administered.ts'

const words = (line: string): string[] => line.split(' ')

async function publish(client: RawClient, topic: string, count: number): Promise<void> {
  for (let messageId = 1; messageId <= count; messageId++)
    await client.publish(topic, 'x'.repeat(1000), { qos: 1, messageId }).expect('puback')
}

async function withTenMessages(kind: string, settings = '') {
  const broker = await startAdministered()
  await broker.run(words(`${kind} add jobs --filter a ${settings}`.trim()))
  await publish(await RawClient.connect(broker, 5, { clientId: 'lamp' }), 'a', 10)
  const show = async () =>
    JSON.parse((await broker.run(words(`${kind} show jobs --json`))).out) as { messages: number; settings: object }
  return { ...broker, show }
}

test.for([
  ['streams', '', '--max-messages 3', 'about 7 messages'],
  ['streams', '--partitions 2', '--max-messages 3', 'about 7 messages'],
  ['streams', '', '--max-bytes 5500', 'about 5 messages'],
  ['streams', '', '--compact', 'up to 9 messages'],
  ['queues', '', '--max-messages 3 --overflow drop-oldest', 'about 7 messages'],
  ['queues', '--max-messages 10 --overflow drop-oldest', '--max-messages 9', 'about 1 message '],
] as const)('%s with "%s": %s needs --delete-messages', async ([kind, settings, change, amount]) => {
  const { run, show } = await withTenMessages(kind, settings)
  const before = await show()
  const command = words(`${kind} add jobs ${change}`)
  const refused = await run(command)
  expect([refused.code, refused.err]).toEqual([Exit.refused, expect.stringContaining(`would delete ${amount}`)])
  expect(await show()).toMatchObject({ messages: 10, settings: before.settings })
  const done = await run([...command, '--delete-messages'])
  expect([done.code, done.err]).toEqual([0, expect.stringContaining(`${/\d+/.exec(amount)![0]} message`)])
  expect(await run(command)).toMatchObject({ code: 0, err: expect.not.stringContaining('delete') as unknown })
})

test.for([
  ['streams', '--max-messages 10'],
  ['streams', '--max-age 1h'],
  ['queues', '--max-messages 3'],
] as const)('%s add %s deletes nothing, and needs no flag', async ([kind, change]) => {
  const { run, show } = await withTenMessages(kind)
  expect((await run(words(`${kind} add jobs ${change}`))).code).toBe(0)
  expect((await show()).messages).toBe(10)
})

test('a shorter maxAge needs --delete-messages once messages are older', async () => {
  const { run } = await withTenMessages('streams')
  const attempt = async (): Promise<string> => {
    const { err } = await run(words('streams add jobs --max-age 1s'))
    await run(words('streams add jobs --unset max-age'))
    return err
  }
  await expect.poll(attempt).toContain('would delete about')
})

test('sessions rm says how many messages it has deleted', async () => {
  const { run } = await brokerWithQueue()
  expect((await run(words('sessions rm lamp --yes'))).err).toBe('lamp was deleted with 1 message\n')
  expect((await run(words('sessions rm lamp --yes'))).code).toBe(Exit.notFound)
})

async function sleepWithTwoMessages(broker: AdministeredBroker, username: string): Promise<void> {
  const logIn = { password: Buffer.from('secret'), clean: false, properties: { sessionExpiryInterval: 60 } }
  const lamp = await RawClient.connect(broker, 5, { clientId: 'lamp', username, ...logIn })
  await lamp.subscribe('a', 1)
  await lamp.disconnect()
  await publish(await RawClient.connect(broker, 5, { clientId: 'switch', username: 'ann', ...logIn }), 'a', 2)
}

test('users rm says how many queued messages it deletes', async () => {
  const broker = await storingBroker()
  await broker.run(words('users add lamp'), { input: 'secret' })
  await broker.run(words('acl set allow read a --user lamp'))
  await sleepWithTwoMessages(broker, 'lamp')
  expect((await broker.run(words('users rm lamp --dry-run'))).err).toContain('2 queued messages would be deleted')
  expect((await broker.run(words('users rm lamp --yes'))).err).toContain('lamp was removed with 2 queued messages')
})

test('bans add says how many delayed messages it withdraws', async () => {
  const broker = await startAdministered()
  await publish(await RawClient.connect(broker, 5, { clientId: 'lamp' }), '$delayed/600/a', 2)
  expect((await broker.run(words('bans add --client lamp'))).err).toContain('withdrew 2 delayed messages')
})
