import { expect, test } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'

test('dlq shows, replays and removes messages that did not reach a client, also those that were only on disk', async () => {
  const deadLetters = { filters: ['#'], messages: 100, seconds: 3600 }
  const broker = await startAdministered({ config: { deadLetters }, limits: { queueMessages: 2, sysSeconds: 0 } })
  const { run } = broker
  const persistent = { clientId: 'lamp', clean: false, properties: { sessionExpiryInterval: 3600 } }
  const lamp = await RawClient.connect(broker, 5, persistent)
  await lamp.subscribe('#', 1)
  await lamp.disconnect()
  const publisher = await RawClient.connect(broker, 5, { clientId: 'publisher' })
  for (const [at, text] of ['one', 'two', 'three'].entries()) {
    publisher.publish('lamp/1/set', text, { qos: 1, messageId: at + 1 })
    await publisher.expect('puback')
  }
  const listed = await run(['dlq', 'ls'])
  expect(listed.out).toMatch(
    /^TIME\tREASON\tCLIENT\tTOPIC\tQOS\tBYTES\tCOUNT\tNODE\tID\tWORKER\tDETAIL\n\S+Z\tqueue-full\tlamp\tlamp\/1\/set\t1\t5\t1\talone\t0\t-\t-\n$/,
  )
  expect((await run(['dlq', 'show', '0'])).out).toContain('payload (utf8)\nthree\n')
  const full = await run(['dlq', 'replay', '0'])
  expect([full.code, full.err]).toEqual([5, expect.stringContaining('the queue is full')])

  // Its queue is read from the disk when the session is deleted.
  expect((await run(['sessions', 'rm', 'lamp', '--yes'])).code).toBe(0)
  expect((await run(['dlq', 'ls', '--no-headers'])).out.match(/session-ended\tlamp/g)).toHaveLength(2)

  const again = await RawClient.connect(broker, 5, persistent)
  expect(await run(['dlq', 'replay', '0'])).toMatchObject({ code: 0, err: 'message 0 was sent to lamp\n' })
  const replayed = await again.expect('publish')
  expect([replayed.topic, replayed.payload?.toString()]).toEqual(['lamp/1/set', 'three'])
  expect(replayed.properties).toMatchObject({ userProperties: { 'dlq-count': '1' } })
  expect((await run(['dlq', 'rm', '1', '2', '--yes'])).code).toBe(0)
  expect((await run(['dlq', 'ls', '--no-headers'])).out).toBe('')
  expect((await run(['dlq', 'show', '0'])).code).toBe(4)
})
