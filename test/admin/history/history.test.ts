import { expect, test } from 'vitest'
import { AdminApi } from '../../../src/admin/http/api.ts'
import { historyRoutes } from '../../../src/admin/routes/history.ts'
import { localCalls } from '../../../src/admin/http/requests.ts'
import type { HistoryRange } from '../../../src/admin/api/history.ts'
import { api } from '../../../src/admin/api/index.ts'

/** Node a is asked. Node b has the series below, and node old does not have the route. */
function cluster() {
  const wall = { ms: 1_800_000_000_250 }
  const asked: HistoryRange[] = []
  const read = (range: HistoryRange) => (asked.push(range), { clients: [null, 1, 2], delayMaxMs: [null, 9, 1] })
  const answers: Record<string, object> = {
    b: { value: { series: { clients: [null, null, 5], delayMaxMs: [null, null, 4] } } },
    old: { problem: { status: 404, code: 'not-found', detail: '' } },
  }
  const ignore = (): void => {}
  const server = new AdminApi({
    tokens: [],
    host: '',
    audited: ignore,
    log: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    routes: historyRoutes({ read }, { wall: () => wall.ms }),
    nodes: {
      self: 'a',
      names: () => Object.keys(answers),
      serve: ignore,
      ask: (node) => Promise.resolve(answers[node]),
    },
  })
  return { wall, asked, call: localCalls(() => server) }
}

test('levels are summed and peaks compared, a gap of all nodes stays one, and a node without an answer is named', async () => {
  expect(await cluster().call(api.history.read, { seconds: 3 })).toMatchObject({
    series: { clients: [null, 1, 7], delayMaxMs: [null, 9, 4], dropped: [null, null, null] },
    unreachable: ['old'],
  })
})

test.each([-1_800_000_000, -3600, 86_400])('a step of the clock by %i s changes only the times', async (step) => {
  const { wall, asked, call } = cluster()
  const before = await call(api.history.read, {})
  wall.ms += step * 1000
  expect(await call(api.history.read, {})).toEqual({ ...before, start: before.start + step, end: before.end + step })
  expect(asked[1]).toEqual(asked[0])
})

test.each([
  [{ seconds: 300 }, 1, 300],
  [{ seconds: 3600 }, 5, 721],
  [{ seconds: 86_400 }, 120, 721],
  [{ seconds: 600, until: 1_800_000_000 - 3000 }, 1, 600],
  [{ seconds: 600, until: 1_800_000_000 - 7200 }, 60, 10],
  [{ seconds: 600, until: 1_900_000_000 }, 1, 0],
])('the range %j has steps of %i s, and %i values', async (range, step, length) => {
  const { stepSeconds, series } = await cluster().call(api.history.read, range)
  expect([stepSeconds, series.clients!.length]).toEqual([step, length])
})

test('an invalid source and too many steps are refused', async () => {
  const { call } = cluster()
  await expect(call(api.history.read, { source: 'jobs' })).rejects.toThrow('source: must be $queue/NAME')
  await expect(call(api.history.nodes, { seconds: 1001 })).rejects.toThrow('seconds: must be at most 1000 steps')
})
