import { expect, test } from 'vitest'
import { Preview } from '../../src/admin/outputs/preview.ts'
import type { ConfiguredOutput } from '../../src/outputs/control.ts'
import { convert } from '../../src/payloads/expressions/each.ts'
import { compileExpression } from '../../src/payloads/expressions/expression.ts'
import { JsonReader } from '../../src/payloads/expressions/json-reader.ts'
import { toJson } from '../../src/payloads/expressions/json.ts'
import { inTurns } from '../../src/payloads/expressions/pausable.ts'
import { Payload } from '../../src/payloads/expressions/payload.ts'
import { arrayLiteral } from '../../src/outputs/postgres/array-literal.ts'
import { copyLine, CopyRows } from '../../src/outputs/postgres/rows.ts'
import type { OutputRecord } from '../../src/payloads/expressions/record.ts'
import type { Batch, Sink } from '../../src/outputs/sink.ts'
import { recordOf } from './payload-record.ts'

/** The result, which must have taken several turns. */
function paused<T>(run: () => T): T {
  const steps = inTurns(run)
  for (let pauses = 0; ; pauses++) {
    const step = steps.next()
    if (step.done !== true) continue
    expect(pauses).toBeGreaterThan(1)
    return step.value
  }
}

// Each unit has an odd number of bytes, so that the ends of steps fall on different places in it.
const text = '°€😀ab'.repeat(20_000)

test.for(['_[1]', '[_]', '[1_,2]', '{_"a":1}', '{"a"_:1}', '{"a":_1}', '{}_'])('white space pauses in %s', (json) => {
  const reader = new JsonReader(json.replace('_', ' '.repeat(400_000)), 'value')
  paused(() => reader.read())
  expect(reader.value).toEqual(JSON.parse(json.replace('_', '')))
})

test('the escapes of a long text are checked in steps', () => {
  const reader = new JsonReader(`"${'\\ud83d\\ude00a'.repeat(20_000)}"`, 'jsonb')
  paused(() => reader.read())
  expect([reader.fitsJsonb, reader.json === `"${'😀a'.repeat(20_000)}"`]).toEqual([true, true])
})

test('a large object keeps the order of its keys, and nested lists their elements', () => {
  const json = `{${Array.from({ length: 2500 }, (_, at) => `"${5000 - at}":[${at},{"a":[[],1]}]`).join()}}`
  const payload = new Payload(Buffer.from(json))
  expect(paused(() => toJson(payload.value()!)) === json).toBe(true)
})

test('a long row is stored and read in steps', () => {
  const cells = [
    ['a', null],
    [`${text}\t\\`.repeat(4), '\n\\N'.repeat(20_000)],
    ...Array<null[]>(9000).fill([null, null]),
  ]
  const rows = new CopyRows()
  const lines = cells.map(copyLine)
  for (const line of lines)
    if (line.length < 100) rows.add(line)
    else paused(() => rows.add(line))
  const expected = JSON.stringify(cells)
  expect(JSON.stringify(paused(() => rows.cells())) === expected).toBe(true)
  expect(JSON.stringify([...rows.groups()].flatMap((read) => read())) === expected).toBe(true)
})

test('an array literal is written in steps', () => {
  const literal = paused(() => arrayLiteral([[`"${text}\\`, null]]))
  expect(literal.toString() === `{{"\\"${text}\\\\",NULL}}`).toBe(true)
})

test.for(['when', 'conversion'])('a preview lets the event loop run during the %s', async (stage) => {
  const expression = compileExpression('payload.all(x, x > 0)')
  const conversion = {
    each: undefined,
    part: (record: OutputRecord) => expression.evaluate(record),
    sizeOf: () => 0,
    keep() {},
  }
  const batch = { add: (record: OutputRecord) => (stage === 'when' ? undefined : convert(record, conversion)) } as Batch
  let [nowMs, turns] = [0, 0]
  const preview = new Preview(
    { when: stage === 'when' ? expression : undefined } as ConfiguredOutput,
    { batch: () => batch } as Sink,
    {
      now: () => (nowMs += 10),
      endOfTurn: (run) => (turns++, run()),
    },
  )
  expect(await preview.add(recordOf(JSON.stringify(Array(30_000).fill(1))))).toEqual({ result: 'sent' })
  expect(turns).toBeGreaterThan(2)
})
