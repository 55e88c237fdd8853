import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { format } from '../../src/base/platform/files/store-format.ts'
import { adminNode } from '../admin/node.ts'
import { setWallClock } from '../store/golden/make-queues.ts'
import { limits } from '../store/golden/make-state.ts'
import { expectWhole, hourMs, machinesOf, writtenMs } from '../store/golden/whole-state.ts'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { godwit } from './godwit.ts'

// The commands with stores that have every kind of state (test/store/golden/make-state.ts).

const clients = ['inbox', 'picky', 'reader']

function copyOf(folder: string): string {
  const data = temporaryFolder()
  cpSync(join('test/store/golden', folder), data, { recursive: true })
  return data
}

async function output(...args: string[]): Promise<string> {
  const { code, out, err } = await godwit(args)
  expect(code, err).toBe(0)
  return out
}

async function records(...args: string[]): Promise<Record<string, unknown>[]> {
  const lines = (await output(...args, '--json')).trim().split('\n')
  return lines.map((line) => JSON.parse(line) as Record<string, unknown>)
}

async function startOn(data: string) {
  setWallClock(writtenMs + hourMs / 2)
  return adminNode({ data, limits, config: { durability: 'fsync' } })
}

test('a backup of format 4 is restored and converted completely', async () => {
  const backup = (await output('backup', 'create', temporaryFolder(), '--data', copyOf('state-4/broker'))).trim()
  const data = temporaryFolder()
  await output('restore', backup, '--data', data)
  expect(await records('store', 'verify', data)).toMatchObject([{ format: 4, sessions: 3, tables: {} }])
  await (await startOn(data)).broker.node.close()
  expect(await records('store', 'verify', data)).toMatchObject([{ format, sound: true }])
  expectWhole(machinesOf([data]))
})

test('commands count only the sessions, subscriptions and messages of users', async () => {
  const data = copyOf('state-4/broker')
  const { broker, ask } = await startOn(data)
  await expect.poll(() => ask('GET', '/v1/sessions/inbox')).toMatchObject({ queued: 6 })
  const online = ['--data', data]
  const sessions = await records('sessions', 'ls', ...online)
  expect(sessions).toMatchObject(clients.map((client) => ({ client, subscriptions: 1 })))
  const subscriptions = await records('subs', 'ls', ...online)
  expect(subscriptions.map(({ filter }) => filter).sort()).toEqual(['$stream/log', 'colour/#', 'in/#'])
  expect(await records('status', ...online)).toMatchObject([
    { nodes: [{ sessions: 3, subscriptions: 3, retainedMessages: 1 }] },
  ])
  expect(broker.log[0]).toMatchObject({ level: 'warn', fields: { from: 4 } })
  expect(await output('subs', 'ls', ...online)).toContain('match:colour=red')
  expect(await output('sessions', 'show', 'picky', ...online)).toContain('match:colour=red')
  expect(await output('why', 'picky', 'colour/x', ...online)).toContain('user properties colour=red')
  await broker.node.close()

  // In the session inbox, queues, delayed messages, the dead letter, and open transactions.
  const messages = 6 + (10 + 1) + 2 + 1 + 2
  const counts = { queued: { messages }, streamed: { messages: 14 } }
  const tables = { destinations: 3, 'stream-offsets': 2, 'property-filters': 1 }
  expect(await records('store', 'verify', data)).toMatchObject([{ sessions: 3, ...counts, tables }])
  expect(await records('store', 'ls', data)).toMatchObject([{ sessionCount: 3, ...counts, tables }])
  for (const command of ['ls', 'verify'])
    expect(await output('store', command, data)).toContain('destinations (3 rows)')
  const backup = await records('backup', 'create', temporaryFolder(), ...online)
  expect(backup).toMatchObject([{ sessions: 3, queued: messages, streamed: 14, retained: 1 }])
  expect(await output('backup', 'verify', String(backup[0]?.['backup']))).toContain(
    '22 queued messages, 14 messages in streams and outputs, 1 retained message',
  )
  const restored = await godwit(['restore', String(backup[0]?.['backup']), '--data', temporaryFolder()])
  expect([restored.code, restored.err]).toEqual([0, expect.stringContaining('outputs and bridges resend')])
})

test('the buffer of an output is counted with the streams', async () => {
  const listing = await output('store', 'ls', copyOf('state-10/broker'))
  const inBuffer = Number(/\$output\/golden\).*?never\s+(\d+)/.exec(listing)?.[1])
  expect(inBuffer).toBeGreaterThan(0)
  expect(listing).toContain(` ${14 + inBuffer} in streams and outputs `)
})

test('store ls leaves out the state of a cluster in format 4', async () => {
  const [listing] = await records('store', 'ls', copyOf('state-4/c'))
  const sessions = [{ clientId: expect.stringContaining('out/a/') as unknown }, { clientId: 'far' }]
  expect(listing).toMatchObject({ sessionCount: 1, queued: { messages: 3 }, sessions })
})

test('status follows the subscriptions of clients', async () => {
  const { broker, data, ask } = await adminNode()
  const expectCount = async (subscriptions: number) =>
    expect(await records('status', '--data', data)).toMatchObject([{ nodes: [{ subscriptions }] }])
  await ask('PUT', '/v1/queues/jobs', { filter: 'job/#' })
  await expectCount(0)
  const client = await RawClient.connect(broker, 5, { clientId: 'worker' })
  for (const filter of ['a', 'a', 'b', '$queue/jobs']) await client.subscribe(filter, 1)
  await expectCount(3)
  await client.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['a', 'unknown'] }).expect('unsuback')
  await expectCount(2)
  await RawClient.connect(broker, 5, { clientId: 'worker' })
  await expectCount(0)
})
