import { expect, test } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'

test('delayed ls shows delayed messages in the order of their times, and rm cancels one', async () => {
  const broker = await startAdministered()
  const { run } = broker
  expect((await run(['delayed', 'ls', '--no-headers'])).out).toBe('')
  const client = await RawClient.connect(broker)
  for (const [at, seconds] of [7200, 3600].entries()) {
    client.publish(`$delayed/${seconds}/lamp/${seconds}`, 'off', { qos: 1, messageId: at + 1 })
    await client.expect('puback')
  }
  const listed = await run(['delayed', 'ls'])
  expect(listed.out).toMatch(
    /^DUE\tTOPIC\tQOS\tBYTES\tNODE\tID\n\S+Z\tlamp\/3600\t1\t3\talone\t1\n\S+Z\tlamp\/7200\t1\t3\talone\t0\n$/,
  )
  const [first] = (await run(['delayed', 'ls', '--json'])).out.split('\n')
  expect(JSON.parse(first!)).toMatchObject({ schemaVersion: 1, id: 1, topic: 'lamp/3600', retain: false })

  const unconfirmed = await run(['delayed', 'rm', '1'])
  expect([unconfirmed.code, unconfirmed.err]).toEqual([2, expect.stringContaining('--yes')])
  expect(await run(['delayed', 'rm', '1', '--yes'])).toMatchObject({ code: 0, err: 'message 1 was cancelled\n' })
  const again = await run(['delayed', 'rm', '1', '--yes'])
  expect([again.code, again.err]).toEqual([
    4,
    'error: the delayed message 1 is not waiting: it may already have been published or deleted\n',
  ])
  expect((await run(['delayed', 'ls', '--no-headers'])).out).toContain('lamp/7200')
  expect((await run(['delayed', 'ls', '--no-headers'])).out).not.toContain('lamp/3600')
})
