import { describe, expect, test } from 'vitest'
import { brokerWithQueue, cells, startAdministered } from './administered.ts'

describe('why', () => {
  test('a queued message, on a terminal', async () => {
    const { run } = await brokerWithQueue()
    const { code, out, err } = await run(['why', 'lamp', 'plant/light', '--from', 'switch'], { terminal: true })
    expect([code, err]).toEqual([0, ''])
    expect(out).toContain('plant/# (QoS 1)')
    expect(out).toContain('there are no rules')
    expect(out).toMatch(
      /recent messages on this topic:\n +\d\d:\d\d:\d\d +dropped +offline\n +queued +position 1, 2 bytes\n/,
    )
    expect(out).toMatch(/\nqueued: it is offline; position 2: 1 message is in its queue\n$/)
  })

  test('in a pipe and as JSON', async () => {
    const { run } = await brokerWithQueue()
    const { out } = await run(['why', 'lamp', 'plant/light', '--qos', '0'])
    const text = 'no: it is offline, and messages with QoS 0 are not queued; publish with QoS 1'
    expect(cells(out).at(-1)).toEqual(['answer', 'no', text, 'alone'])
    const json = JSON.parse((await run(['why', 'lamp', 'nowhere', '--json'])).out) as object
    expect(json).toMatchObject({ schemaVersion: 1, client: 'lamp', node: 'alone', answer: 'no' })
  })

  test('clients without a session: exit code 4, and the answer says so', async () => {
    const { run } = await brokerWithQueue()
    const nobody = await run(['why', 'lmap', 'plant/light'])
    expect(nobody).toMatchObject({ code: 4, err: '' })
    expect(cells(nobody.out).at(-1)?.[2]).toContain('no: no node has a session of lmap')
    expect((await run(['why', 'lamp', 'plant/light', '--from', 'swich'])).code).toBe(4)
  })

  test('a filter is not a topic', async () => {
    const { run } = await startAdministered()
    expect(await run(['why', 'lamp', 'plant/#'])).toMatchObject({ code: 2 })
  })
})
