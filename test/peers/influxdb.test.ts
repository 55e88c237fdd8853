import { expect, test } from 'vitest'
import { type OutputRecord, RecordError } from '../../src/outputs/sink.ts'
import { recordOf, send, sinkOf } from '../support/http-outputs.ts'
import { SeededRandom } from '../support/random.ts'
import { caseCount, givenSeed } from '../support/size.ts'
import { Influxd } from './influxd.ts'

const confirmed = { type: 'confirmed' }
const recordsOf = (...payloads: string[]): OutputRecord[] =>
  payloads.map((payload, offset) => recordOf(payload, { offset }))

test('messages of one millisecond are points of their own, a retry adds none, and 20 and 20.5 have one type', async () => {
  const server = await Influxd.create()
  const sink = await sinkOf({ to: server.to, integers: ['n'] })
  const records = recordsOf(
    '{"v":20,"n":1}',
    '{"v":20.5,"time":7}',
    '{"v":1e21}',
    '{"v":-1e-7}',
    '{"v":12345678901234567890}',
  )
  expect([await send(sink, ...records), await send(sink, ...records.slice(1))]).toEqual([confirmed, confirmed])
  const rows = await server.query('select * from "out"')
  expect(rows.map(({ v }) => v)).toEqual([20, 20.5, 1e21, -1e-7, Number(12345678901234567890n)])
  expect(rows[1]).toEqual({
    _: 'out',
    time: '2023-11-14T22:13:20.123000001Z',
    topic: 'plant/7',
    v: 20.5,
    payload_time: 7,
  })
  const types = await server.query('show field keys')
  expect(types.map(({ fieldType }) => fieldType)).toEqual(['integer', 'float', 'float'])
})

const seed = givenSeed ?? 1

test(`any text comes back as it was, or is refused, and adds no point, tag or field (seed ${seed})`, async () => {
  const server = await Influxd.create()
  const sink = await sinkOf({ to: server.to, measurement: 'client', tags: { tag: 'user' } })
  const random = new SeededRandom(seed)
  const pieces = [
    'a',
    'ü',
    '😀',
    ' ',
    ',',
    '=',
    '"',
    "'",
    '\\',
    '#',
    '\n',
    '\r',
    '\t',
    '\0',
    '1i',
    ' x=1',
    '\nm x=1 1\n',
  ]
  const text = (): string =>
    Array.from({ length: 1 + random.below(4) }, () => pieces[random.below(pieces.length)]).join('')
  const records: OutputRecord[] = []
  const wanted: object[] = []
  for (let offset = 0; records.length < caseCount(150, 150, 500); offset++) {
    const [client, user, name, value] = [text(), text(), text(), text()]
    const record = recordOf(JSON.stringify({ [name]: value, n: offset }), { offset, client, user })
    try {
      sink.batch().add(record)
    } catch (error) {
      expect([error instanceof RecordError, /[\\\x00-\x1f#]/.test(client + user + name)]).toEqual([true, true])
      continue
    }
    records.push(record)
    wanted.push({ _: client, tag: user, [name]: value, n: offset })
  }
  expect(await send(sink, ...records)).toEqual(confirmed)
  const rows = (await server.query('select * from /.*/')).map(({ time: _, ...row }) => row)
  expect(rows.sort((a, b) => Number(a.n) - Number(b.n))).toEqual(wanted)
})

test('a type conflict rejects only the batches with the bad message, also in the first batch; a large body is rejected', async () => {
  const server = await Influxd.create('max-body-size = 10000')
  const sink = await sinkOf({ to: server.to })
  const records = recordsOf('{"v":1}', '{"v":"database"}', '{"v":3}')
  expect(await send(sink, ...records)).toMatchObject({
    type: 'rejected',
    why: expect.stringContaining('conflict') as string,
  })
  const types = []
  for (const record of records) types.push((await send(sink, record)).type)
  expect(types).toEqual(['confirmed', 'rejected', 'confirmed'])
  expect((await server.query('select v from "out"')).map(({ v }) => v)).toEqual([1, 3])
  expect(await send(sink, recordOf('x'.repeat(500_000)))).toMatchObject({ type: 'rejected' })
})

test('mistakes of the setup reject no message', async () => {
  const server = await Influxd.create('auth-enabled = true')
  const attempt = async (settings: object, password = 'secret'): Promise<string> => {
    const sink = await sinkOf({ to: server.to, username: 'admin', passwordFile: 'p', ...settings }, { p: password })
    return Object.values(await send(sink, recordOf('1'))).join(' ')
  }
  expect(await attempt({}, 'wrong')).toMatch(/^blocked HTTP 401/)
  expect(await attempt({ to: `${server.to}2` })).toMatch(/^blocked HTTP 404.*database not found/)
  expect(await attempt({ retentionPolicy: 'none' })).toMatch(/^blocked .*retention policy not found/)
  await server.query('create database iot2')
  expect(await attempt({ to: `${server.to}2` })).toBe('confirmed')
})
