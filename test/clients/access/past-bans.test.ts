import { expect, test } from 'vitest'
import { banKey } from '../../../src/clients/access/bans/bans.ts'
import { adminMethods } from '../../../src/admin/methods.ts'
import { startBroker } from '../../support/broker.ts'

test('the newest 100,000 targets are kept', { tags: ['slow'] }, async () => {
  const { bans, parts } = (await startBroker()).node.broker
  for (let createdMs = 100_002; createdMs > 0; createdMs--)
    parts.pastBans.note({ client: `c${createdMs}`, reason: '', createdMs })
  bans.tick(Infinity)
  expect(parts.pastBans.stored.rows.size).toBe(100_000)
  expect(['c2', 'c3'].map((client) => parts.pastBans.since({ client }, 0)?.createdMs)).toEqual([undefined, 3])
})

test('a ban from a node of an earlier release is recorded, but not one for a reconnect loop', async () => {
  const { bans, parts } = (await startBroker()).node.broker
  for (const ban of [{ client: 'operator' }, { client: 'loop', automatic: true as const }]) {
    bans.stored.set(banKey(ban), { ...ban, reason: '', createdMs: 5 })
    bans.stored.delete(banKey(ban))
  }
  expect([...parts.pastBans.stored.keys()]).toEqual([banKey({ client: 'operator' })])
})

test('only the answer to a ban of an address names the wills that have none', async () => {
  const { node } = await startBroker()
  const { bans } = adminMethods(() => node.api)
  expect(await bans.add({ user: 'ann' })).toHaveProperty('note', expect.stringMatching(/retained messages remain$/))
  expect(await bans.add({ address: '192.0.2.1' })).toHaveProperty(
    'note',
    expect.stringMatching(/wills .* without an address$/),
  )
})
