import { describe, expect, test } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { brokerWithQueue, cells } from './administered.ts'

describe('status', () => {
  test('in a pipe: a line for each node, with the sums of its messages', async () => {
    const { run } = await brokerWithQueue()
    const { code, out, err } = await run(['status'])
    expect([code, err]).toEqual([0, ''])
    const [heads = [], values = []] = cells(out)
    const row = Object.fromEntries(heads.map((head, at) => [head, values[at]]))
    expect(row).toMatchObject({ NODE: 'alone', CLIENTS: '1', SESSIONS: '2', SUBSCRIPTIONS: '1', ALARMS: '' })
    expect(row).toMatchObject({ PUBLISHED: '3', REFUSED: '0', UNMATCHED: '1' })
    expect(row).toMatchObject({ COPIES: '2', DELIVERED: '0', QUEUED: '1', DROPPED: '1' })
  })

  test('on a terminal: drops by reason, and alarms', async () => {
    const { run, ...broker } = await brokerWithQueue()
    const before = (await run(['status'], { terminal: true })).out
    expect(before).toContain('dropped on this node: offline 1\n')
    expect(before).toContain('\nno alarms\n')
    for (let times = 0; times < 4; times++) await RawClient.connect(broker, 5, { clientId: 'twin\u202e' })
    expect((await run(['status'], { terminal: true })).out).toMatch(
      /alarm on this node: twin\\u202e was taken over 3 times in a minute, by 127\.0\.0\.1:\d+ and 127\.0\.0\.1:\d+\n {2}what to do: .+\n\nNODE +PUBLISHED /,
    )
  })
})
