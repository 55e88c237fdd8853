import { expect, test } from 'vitest'
import { receiver, recordOf, send, sinkOf } from '../../support/http-outputs.ts'
import { SeededRandom } from '../../support/random.ts'

const hour = 3600
const week = 168 * hour
const now = 1_700_000_000
const unset = 946_684_800

type Reading = [measurement: string, seconds: number, value: number | string]

/** Version 1 fixes a type in each shard and stores the other points. Version 3 fixes it in each table and stores none. */
async function influxOf(version: 1 | 3, shardSeconds = week) {
  let types = new Map<string, string>()
  const names = new Map<number, string>()
  const { port, requests } = await receiver((response, { body }) => {
    const next = new Map(types)
    const taken = new Map<number, string>()
    let error: string | undefined
    for (const line of String(body).trimEnd().split('\n')) {
      const [, table, id, name, value, seconds] = /^(\w+),id=(\d+) (\w+)=(.+) (\d+)\d{9}$/.exec(line)!
      const key = [table, name, version === 1 && Math.floor(Number(seconds) / shardSeconds)].join()
      const given = value!.startsWith('"') ? 'string' : 'float'
      const stored = next.get(key) ?? given
      next.set(key, stored)
      if (stored === given) taken.set(Number(id), name!)
      else
        error ??=
          version === 1
            ? `partial write: field type conflict: input field "${name}" on measurement "${table}" is type ${given}, already exists as type ${stored}`
            : `line protocol: invalid column type for column '${name}', expected iox::column_type::field::${stored}, got iox::column_type::field::${given}`
    }
    if (version === 1 || error === undefined) {
      types = next
      for (const [id, name] of taken) names.set(id, name)
    }
    response.writeHead(error ? 400 : 204).end(error && JSON.stringify({ error }))
  })
  const settings = { measurement: 'payload[0]', timestamp: 'payload[1]', fields: { v: 'payload[2]' } }
  const start = () => sinkOf({ to: `influxdb://127.0.0.1:${port}/iot`, tags: { id: 'client' }, ...settings })
  let sink = await start()
  let count = 0
  return {
    requests,
    restart: async () => (sink = await start()),
    dropAll: () => types.clear(),
    /** @returns the fields in which the values are stored */
    write: async (...readings: Reading[]): Promise<unknown[]> => {
      const records = readings.map((one) => recordOf(JSON.stringify(one), { client: String(count), offset: count++ }))
      expect(await send(sink, ...records)).toEqual({ type: 'confirmed' })
      return records.map(({ offset }) => names.get(offset))
    },
  }
}

test.each([
  [1, 'a', unset],
  [1, 'b', now],
  [3, 'b', now],
] as const)('in version %d, a conflict in %s at %d renames no other value', async (version, other, seconds) => {
  for (const [usual, odd, usualName] of [
    [1, 'x', 'v_number'],
    ['x', 1, 'v_text'],
  ] as const) {
    const { write, restart } = await influxOf(version)
    const healthy: Reading = ['a', now, usual]
    const conflicting: Reading = [other, seconds, usual]
    await write(healthy)
    await restart()
    await write([other, seconds, odd])
    expect([await write(conflicting), await write(healthy)]).toEqual([[usualName], ['v']])
    await restart()
    expect(await write(healthy, conflicting, healthy)).toEqual(['v', usualName, 'v'])
  }
})

test('numbers return to their field in the next shard, and when the measurement was dropped', async () => {
  const { write, dropAll } = await influxOf(1, hour)
  expect(await write(['a', now, 'x'], ['a', now, 1], ['a', now + hour, 1])).toEqual(['v', 'v_number', 'v'])
  dropAll()
  expect(await write(['a', now, 1])).toEqual(['v'])
})

test('numbers keep their field from week to week, and one number does not take that of texts', async () => {
  const { write } = await influxOf(1)
  const names = []
  for (const [at, value] of [1, 'x', 2, 'x', 3].entries())
    names.push(...(await write(['a', now + Math.ceil(at / 2) * week, value])))
  for (const [at, value] of ['x', 1, 'x'].entries()) names.push(...(await write(['b', now + at * week, value])))
  expect(names).toEqual(['v', 'v_text', 'v', 'v_text', 'v', 'v', 'v', 'v'])
})

test.each([1, 3] as const)(
  'in version %d, exactly the refused values of a mixed request are renamed',
  async (version) => {
    const random = new SeededRandom(version)
    const { write, requests } = await influxOf(version, hour)
    const first = new Map<string, string>()
    const readings = Array.from({ length: 200 }, (): Reading => {
      return [`m${random.below(3)}`, now + random.below(4) * hour, random.below(2) === 0 ? 1 : 'x']
    })
    const wanted = readings.map(([table, seconds, value]) => {
      const key = [table, version === 1 && seconds].join()
      if (!first.has(key)) first.set(key, typeof value)
      return first.get(key) === typeof value ? 'v' : value === 1 ? 'v_number' : 'v_text'
    })
    expect(await write(...readings)).toEqual(wanted)
    expect(requests.length).toBeLessThanOrEqual(3 * first.size)
  },
)

test.each([
  ['hours', 400, (at: number) => `m v=1 ${now + at * hour}`, 520],
  ['fields', 500, (at: number) => `m,t=${'x'.repeat(1000)} v${at}=1`, 10],
])('a message with conflicts in too many %s is rejected', { tags: ['slow'] }, async (_, count, lineOf, most) => {
  const { port, requests } = await receiver((response, { body }) => {
    const name = / (v\d*)=/.exec(String(body))?.[1]
    const error = `field type conflict: input field "${name}" on measurement "m" is type float, already exists as type string`
    response.writeHead(name ? 400 : 204).end(name && JSON.stringify({ error }))
  })
  const sink = await sinkOf({ to: `influxdb://127.0.0.1:${port}/iot`, lines: 'text', precision: 's' })
  const lines = Array.from({ length: count }, (_, at) => lineOf(at))
  expect(await send(sink, recordOf(lines.join('\n')))).toMatchObject({ type: 'rejected' })
  expect(requests.length).toBeLessThanOrEqual(most)
})

test.each([
  ['"x"', 'column v is type f64 but schema update has type string', 'v_text', 'confirmed'],
  ['1', 'already exists: column v is type bool but schema update has type f64', 'v_number', 'confirmed'],
  ['1', 'already exists: column v is type i64 but schema update has type f64', 'v', 'rejected'],
])('InfluxDB Cloud refuses %s: %s', async (value, conflict, name, type) => {
  const answer = JSON.stringify({ message: `dml handler error: schema conflict: table out, ${conflict}` })
  const { port, requests } = await receiver((response, { body }) =>
    body.includes(' v=') ? response.writeHead(400).end(answer) : response.writeHead(204).end(),
  )
  const sink = await sinkOf({ to: `influxdb://127.0.0.1:${port}/iot` })
  expect(await send(sink, recordOf(`{"v":${value}}`))).toMatchObject({ type })
  expect(String(requests.at(-1)!.body)).toContain(` ${name}=${value} `)
})
