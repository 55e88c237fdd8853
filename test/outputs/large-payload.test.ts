// @run slow
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { encode } from 'cborg'
import { expect, test } from 'vitest'
import { silentLog } from '../../src/admin/api/log-level.ts'
import { Preview } from '../../src/admin/outputs/preview.ts'
import { AnswerDecoder } from '../../src/admin/topics/decoded.ts'
import type { Host } from '../../src/base/host.ts'
import { JobThread } from '../../src/base/platform/process/job-thread.ts'
import { finish, inSlices, type JobWorker, type WaitingSteps } from '../../src/base/util/steps.ts'
import { seenValue } from '../../src/clients/monitoring/topic-values.ts'
import { arrayLiteral } from '../../src/outputs/postgres/array-literal.ts'
import { FieldWatcher } from '../../src/outputs/postgres/field-watcher.ts'
import { rowConverter } from '../../src/outputs/postgres/row-content.ts'
import { copyLine, CopyRows } from '../../src/outputs/postgres/rows.ts'
import { proposeOutput } from '../../src/outputs/proposal/output.ts'
import { proposeSource } from '../../src/outputs/proposal/topic.ts'
import { proposeTypes } from '../../src/outputs/proposal/types.ts'
import { Draft, type DraftContext } from '../../src/outputs/reader/draft.ts'
import type { Batch } from '../../src/outputs/sink.ts'
import { DecodedPayload } from '../../src/payloads/expressions/decoded-payload.ts'
import { convert, elementsOf } from '../../src/payloads/expressions/each.ts'
import { compileExpression } from '../../src/payloads/expressions/expression.ts'
import { toJson } from '../../src/payloads/expressions/json.ts'
import { Payload } from '../../src/payloads/expressions/payload.ts'
import type { OutputRecord } from '../../src/payloads/expressions/record.ts'
import {
  cborFormat,
  Formats,
  type PayloadFormat,
  protobufFormat,
  sparkplugFormat,
} from '../../src/payloads/formats/formats.ts'
import { ProtobufSchema } from '../../src/payloads/formats/protobuf/schema.ts'
import { load } from '../node/config/given.ts'
import { birth } from '../payloads/formats/sparkplug-payloads.ts'
import { outputGiven } from '../support/http-outputs.ts'
import { root } from '../support/program.ts'
import { recordOf } from './payload-record.ts'

const clock = { now: () => 0, wall: () => 0, endOfTurn: setImmediate }
const log = { ...silentLog, warn: (fields: object) => expect.fail(String((fields as { err: Error }).err.stack)) }
const thread = new JobThread(pathToFileURL(join(root, 'dist/node/payload-worker.js')), log)
let jobs = 0
const worker: JobWorker = { run: (request) => (jobs++, thread.run(request)) }

const count = 3000
const numbers = Array.from({ length: count }, (_, at) => at)
const value = {
  list: numbers,
  rows: [{ v: 1 }, { v: 2.5, unit: 'K' }],
  temp: 1,
  at: '2030-07-01 12:00',
  text: 'a"😀\\\n,',
}
const json = JSON.stringify(value)

function recordWith(payload: string | Uint8Array, jobWorker?: JobWorker, format?: PayloadFormat): OutputRecord {
  return { ...recordOf(payload), worker: jobWorker, decoded: format && new DecodedPayload(format) }
}

/** The result, which must be the same with and without the worker. */
async function inBoth<T>(run: (jobWorker: JobWorker | undefined) => Promise<T>): Promise<T> {
  const before = jobs
  const result = await run(worker)
  expect(jobs).toBeGreaterThan(before)
  expect(result).toEqual(await run(undefined))
  return result
}

function previewOf(settings: object, payload: string | Uint8Array, format?: PayloadFormat) {
  return inBoth(async (jobWorker) => {
    const output = load(outputGiven(settings)).outputs![0]!
    const sink = (await output.loadSink())({ host: { clock } as unknown as Host, broker: undefined })
    const preview = new Preview(output, sink, clock)
    const outcome = await preview.add(recordWith(payload, jobWorker, format))
    return { ...outcome, text: (await preview.read()).preview.join('\n') }
  })
}

const postgres = 'postgres://u@127.0.0.1/iot'
const influxdb = 'influxdb://127.0.0.1/iot'
const webhook = 'http://127.0.0.1/hook'
const topic = { to: 'topic', topic: "'out'" }

test.for<[settings: object, shown: string, payload?: string]>([
  [{ to: postgres }, '2998,2999'],
  [{ to: postgres, each: 'payload.rows' }, '"key":"1"'],
  [{ to: postgres, timezone: 'Europe/Berlin', columns: { t: 'timestamp(payload.at)' } }, '2030-07-01T10:00:00'],
  [{ to: influxdb, fields: { v: 'payload.temp' }, integers: ['v'] }, 'v=1i'],
  [{ to: influxdb, lines: 'text' }, 'm v=2999', numbers.map((at) => `m v=${at} ${at}`).join('\n')],
  [{ to: webhook }, '"client":"c1","user":"ann"'],
  [
    { to: webhook, body: 'payload.n' },
    '18446744073709551615',
    `{"n":18446744073709551615,"a":[${numbers.join()},nan]}`,
  ],
  [{ to: webhook, each: 'payload.rows', batch: 10, body: 'item.v' }, '{"id":"id-1","body":2.5}'],
  [{ to: 'kafka://127.0.0.1/t', key: 'payload.text', value: 'payload.rows' }, 'godwit-id: id'],
  [{ ...topic, each: 'payload.list', payload: 'item + 1' }, '3000'],
  [{ ...topic, when: "text.matches('^[^!]*$')", payload: 'raw.json().rows' }, '"unit":"K"'],
])('the worker converts for %j', async ([settings, shown, payload = json]) => {
  const { result, text } = await previewOf(settings, payload)
  expect([result, text]).toEqual(['sent', expect.stringContaining(shown)])
})

test.for<[settings: object, outcome: object, payload?: string]>([
  [
    { ...topic, when: 'payload.temp > 1' },
    { result: 'skipped', why: 'when: payload.temp > 1 is not true' },
  ],
  [{ ...topic, when: 'payload.tmep > 1' }, { missingFields: [{ path: 'payload.tmep', suggestion: 'payload.temp' }] }],
  [{ ...topic, when: 'payload.temp > 1' }, { result: 'skipped' }, 'x'.repeat(9000)],
  [{ ...topic, when: 'payload.temp > 1' }, { result: 'dead-letter', why: /100 levels/ }, '['.repeat(9000)],
  [{ ...topic, when: 'payload.temp > 1' }, { result: 'dead-letter', why: /4 MiB/ }, `[${' '.repeat(2 ** 22)}]`],
  [{ ...topic, each: 'payload.none' }, { result: 'skipped' }],
  [
    { ...topic, each: 'payload.rows', payload: 'item.unit' },
    { result: 'dead-letter', why: /^element 0: item.unit/ },
  ],
  [
    { to: 'topic', each: 'payload.rows', topic: "'a/' + '#'" },
    { result: 'dead-letter', why: /^element 0: it cannot be/ },
  ],
  [
    { ...topic, each: 'payload.list', payload: 'raw' },
    { result: 'dead-letter', why: /more than 16 MiB/ },
  ],
  [
    { ...topic, payload: 'payload.list.map(x, payload.list)' },
    { result: 'dead-letter', why: /more than \d+ steps/ },
  ],
])('the worker reports the outcome of %j', async ([settings, outcome, payload = json]) => {
  const expected = Object.entries(outcome).map(([name, one]): unknown[] => [
    name,
    one instanceof RegExp ? expect.stringMatching(one) : one,
  ])
  expect(await previewOf(settings, payload)).toMatchObject(Object.fromEntries(expected) as object)
})

const files: Record<string, string> = {
  'a/m.proto': 'syntax = "proto3"; import "r.proto"; message M { repeated R r = 1; }',
  'a/../r.proto': 'syntax = "proto3"; message R { int32 v = 1; }',
}
const schema = new ProtobufSchema('a/m.proto', (path) => files[path] ?? expect.fail('no such file'))

test.for<[string, PayloadFormat, Uint8Array, string]>([
  ['CBOR', cborFormat(), encode(value), '"unit":"K"'],
  ['Protobuf', protobufFormat(schema, 'M'), Buffer.from('0a020807'.repeat(count), 'hex'), '{"v":7}'],
  ['Sparkplug', sparkplugFormat, birth(0, ...numbers.map((at) => `m${at}`)), '"name":"m2999"'],
])('the worker decodes %s', async ([, format, payload, shown]) => {
  expect((await previewOf({ to: webhook, when: 'size(payload) > 0' }, payload, format)).text).toContain(shown)
  expect((await previewOf({ to: webhook }, payload.subarray(0, -1), format)).why).toContain('cannot decode')
  const seen = seenValue(recordOf(payload).message, 0, Infinity)
  const { decoded } = await inBoth((jobWorker) =>
    inSlices(new AnswerDecoder(new Formats([{ filter: 't', format }], jobWorker)).fields('t', seen), clock),
  )
  expect(decoded).toContain(shown)
})

test('the worker finds the new fields of a table', async () => {
  const columns = new Map([['v', compileExpression('item.v')]])
  const each = elementsOf(compileExpression('payload.rows'))
  const fields = await inBoth(async (jobWorker) => {
    const watcher = new FieldWatcher(columns, each.source, clock)
    const record = recordWith(json, jobWorker)
    watcher.observe(record, 't')
    const content = rowConverter(columns, each.source, undefined, false)
    await inSlices(convert(record, { each, content, part() {}, keep() {} })!, clock)
    return watcher.list().map(({ field, type }) => `${field} ${type}`)
  })
  expect(fields).toEqual([
    'payload.list jsonb',
    'payload.temp numeric',
    'payload.at text',
    'payload.text text',
    'item.unit text',
  ])
})

test('the worker reads the samples of a proposal', async () => {
  const propose = <T>(steps: (samples: { records: OutputRecord[]; format: undefined }) => WaitingSteps<T>) =>
    inBoth((jobWorker) => inSlices(steps({ records: [recordWith(json, jobWorker)], format: undefined }), clock))
  const { fields } = await propose((samples) => proposeOutput(proposeSource('t', false), samples, [], 0))
  expect(fields.map(({ type }) => type)).toEqual(['jsonb', 'jsonb', 'numeric', 'text', 'text'])
  const [columns, each] = [new Map([['v', compileExpression('item.v')]]), elementsOf(compileExpression('payload.rows'))]
  expect(await propose((samples) => proposeTypes(columns, each, samples, 0))).toEqual(
    new Map([['v', 'double precision']]),
  )
})

test('concurrent jobs get their own results', async () => {
  const preview = (at: number) => previewOf({ to: webhook, body: `payload.list[${at}]` }, json)
  const texts = await Promise.all([1, 2, 3, 4].map(preview))
  expect(texts.map(({ text }) => text.at(-1))).toEqual(['1', '2', '3', '4'])
})

test('a thread that cannot start leaves the work to the main thread, with a warning', async () => {
  const warnings: string[] = []
  const broken = new JobThread(new URL('file:///missing.js'), {
    ...silentLog,
    warn: (_, text) => void warnings.push(text),
  })
  const kept: unknown[] = []
  const conversion = {
    each: undefined,
    content: rowConverter(undefined, undefined, undefined, false),
    part: (row: object) => row,
    keep: (parts: unknown[]) => void kept.push(...parts),
  }
  await inSlices(convert(recordWith(json, broken), conversion)!, clock)
  expect([kept.length, warnings]).toEqual([1, [expect.stringContaining('a worker thread has failed')]])
})

test('a draft waits for the worker, and rejects a message that fills its heap', async () => {
  const full: JobWorker = {
    *run() {
      yield Promise.resolve()
      throw new Error('it needs more memory')
    },
  }
  const context = { when: compileExpression('payload.temp > 0') } as DraftContext
  const draft = new Draft({} as Batch, { stream: '', generation: 0, offset: 0, atMs: 0 }, context)
  draft.add(recordWith(json, full), false, 0)
  expect([draft.continue(), draft.awaited]).toEqual([true, expect.any(Promise)])
  await draft.awaited
  while (draft.continue());
  expect(draft).toMatchObject({ awaited: undefined, skipped: 0, rejections: [{ why: 'it needs more memory' }] })
})

test('the limit of steps is exact', () => {
  const record = recordOf(JSON.stringify(numbers.slice(0, 2000)))
  const evaluate = (width: number): unknown =>
    compileExpression(`[1, 2].all(a, payload.all(x, [${'x,'.repeat(width)}x].size() > 0))`).evaluate(record)
  expect(evaluate(37)).toBe(true)
  expect(() => evaluate(38)).toThrow('steps')
})

test('an object with many keys is like any other', () => {
  const text = `{"__proto__":1,${numbers.map((at) => `"k${at % 2500}":${at}`).join()},"get":[2]}`
  const expression = compileExpression(
    "[payload, size(payload), payload.k1, payload.get, has(payload.size), 'k2' in payload]",
  )
  expect(toJson(expression.evaluate(recordOf(text))!)).toBe(
    JSON.stringify([JSON.parse(text), 2502, 2501, [2], false, true]),
  )
})

// Each unit has an odd number of bytes, so that the ends of steps fall on different places in it.
const text = '°€😀ab'.repeat(20_000)

test.for([
  ['UTF-8', Buffer.from(text), text],
  ['UTF-8 with a mark and zeros', Buffer.from(`\uFEFF${text}\0\0`), text],
  ['zeros', Buffer.from(`on${'\0'.repeat(250_000)}`), 'on'],
] as const)('a long text is decoded: %s', ([, bytes, expected]) =>
  expect(new Payload(bytes).plainText === expected).toBe(true),
)

test('a long text in Latin-1 keeps its sequences of UTF-8', () => {
  const payload = new Payload(Buffer.concat([Buffer.from('["\xb0', 'latin1'), Buffer.from(`${text}"]`)]))
  expect(payload.text).toBeUndefined()
  expect(JSON.stringify(payload.value()) === `["°${text}"]`).toBe(true)
})

test('the cells of rows are read back in steps', () => {
  const cells = [
    ['\\N', null, '', 'a\\\t\r\né'],
    [null, 'N', '\\', ''],
    [`${text}\t\\`.repeat(4), '\n\\N'.repeat(20_000)],
    ...Array<null[]>(9000).fill([null, null]),
  ]
  const rows = new CopyRows()
  for (const row of cells) rows.add(copyLine(row))
  const expected = JSON.stringify(cells)
  expect([...rows.cells()].length).toBeGreaterThan(2)
  expect(JSON.stringify(finish(rows.cells())) === expected).toBe(true)
  expect(JSON.stringify([...rows.groups()].flatMap(finish)) === expected).toBe(true)
})

test('an array literal is written in steps', () => {
  const rows = [[`"${text}\\`, null]]
  expect([...arrayLiteral(rows)].length).toBeGreaterThan(2)
  expect(finish(arrayLiteral(rows)).toString() === `{{"\\"${text}\\\\",NULL}}`).toBe(true)
})
