import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { compilePattern } from '../../src/payloads/expressions/cel/library.ts'
import { longMatch } from '../../src/payloads/expressions/cel/long-match.ts'
import { Draft, type DraftContext } from '../../src/outputs/reader/draft.ts'
import { convert } from '../../src/payloads/expressions/each.ts'
import { compileExpression } from '../../src/payloads/expressions/expression.ts'
import { pointOf } from '../../src/outputs/http/points.ts'
import { toJson } from '../../src/payloads/expressions/json.ts'
import { inSteps, inTurns, mapText } from '../../src/payloads/expressions/pausable.ts'
import { CopyRows, copyLine } from '../../src/outputs/postgres/rows.ts'
import { type ColumnType, defaultShape, shapeOf } from '../../src/outputs/postgres/values.ts'
import { type OutputRecord, RecordError } from '../../src/payloads/expressions/record.ts'
import type { Batch } from '../../src/outputs/sink.ts'
import { recordOf } from './payload-record.ts'

const count = 8000
const numbers = Array.from({ length: count }, (_, at) => at)
const large = JSON.stringify({
  list: numbers,
  copy: numbers,
  map: Object.fromEntries(numbers.map((at) => [`k${at}`, null])),
  nested: [[{ list: numbers }], []],
  text: 'a"😀\\\n,'.repeat(count),
  one: 1,
})
const small = recordOf('{"list":[1]}')

function outcomeOf(run: () => unknown): unknown {
  try {
    return run()
  } catch (error) {
    if (error instanceof RecordError) return error.message
    throw error
  }
}

/** The result must not depend on the pauses, in which other messages are converted. @returns their number */
function pausesOf(convert: (record: OutputRecord) => unknown, text = large): number {
  const record = recordOf(text)
  const steps = inTurns(() => convert(record))
  let pauses = 0
  const outcome = outcomeOf(() => {
    for (let step = steps.next(); ; step = steps.next(), pauses++) {
      if (step.done) return step.value
      outcomeOf(() => convert(small))
    }
  })
  expect(JSON.stringify(outcome)).toBe(JSON.stringify(outcomeOf(() => convert(recordOf(text)))))
  return pauses
}

test.for([
  `[${numbers.join()}, nan, ${numbers.join()}, ${'1234567890123456789,'.repeat(count)} 0]`,
  `{${numbers.map((at) => `"a${at}":{},"b${at}":[]`).join()}}`,
  `[${'"\\u00b0",'.repeat(4 * count)}`,
])('parsing pauses %#', (text) => {
  const size = compileExpression('string(size(payload))')
  expect(pausesOf((record) => size.evaluate(record), text)).toBeGreaterThan(3)
  expect(pausesOf((record) => defaultShape.row(record, []), text)).toBeGreaterThan(3)
})

test.for([
  'payload',
  "[duration('1s'), payload.map, {'u': 1u}]",
  'payload.list.filter(x, x % 2 == 0).map(x, [x, 1u]) + payload.list.map(x, -x)',
  'payload.nested.map(a, a.map(b, b.list.map(x, x + 1))) + [payload.one]',
  "payload.list.all(x, x >= 0) && (payload.list.exists(x, x > 7990 && x.y) || payload.map.exists_one(k, k == 'k7'))",
  'cel.bind(l, payload.list.map(x, x * 2), [l == payload.copy, payload.list == payload.copy, 7999 in l, math.least(l)])',
  "payload.text.split(',').join('-').replace('😀', '').reverse().upperAscii() + strings.quote(payload.text)",
  'raw.json().list',
  "[text.matches('^[^!]*$'), payload.text.matches('^[^!]*!'), payload.text.matches(r'\\n,$')]",
  'payload.list.map(x, x < 7999 ? x : x / payload.text)',
])('%s pauses', (source) => {
  const expression = compileExpression(source)
  // Parsed here, so that the pauses are those of the expression.
  compileExpression('payload').evaluate(recordOf(large))
  expect(pausesOf((record) => toJson(expression.evaluate(record) ?? null))).toBeGreaterThan(2)
})

test('pauses do not change the count of steps', () => {
  const text = JSON.stringify(numbers.slice(0, 2000))
  const within = (width: number): boolean => {
    const expression = compileExpression(`[1, 2].all(a, payload.all(x, [${'x,'.repeat(width)}x].size() > 0))`)
    pausesOf((record) => expression.evaluate(record), text)
    return outcomeOf(() => expression.evaluate(recordOf(text))) === true
  }
  expect([37, 38].map(within)).toEqual([true, false])
})

test('rows pause', { tags: ['slow'] }, () => {
  const columns: [string, ColumnType['kind'], boolean][] = [
    ['payload', 'jsonb', false],
    ['payload.text', 'text', false],
    ['payload.nested', 'json', true],
    ['[payload.text]', 'text', true],
    ['payload.list', 'time', true],
    ['payload.none', 'other', false],
  ]
  const shape = shapeOf(new Map(columns.map(([source]) => [source, compileExpression(source)])))
  const types = columns.map(([, kind, isArray]) => ({ kind, isArray }))
  expect(pausesOf((record) => copyLine(shape.row(record, types)))).toBeGreaterThan(20)
})

test('points pause', { tags: ['slow'] }, () => {
  const text = compileExpression('payload.text')
  const settings = {
    measurement: compileExpression("'m'"),
    integers: new Set<string>(),
    timestamp: undefined,
    precision: undefined,
  }
  const fields = new Map([
    ['one', compileExpression('payload.one')],
    ['map', compileExpression('payload.map')],
    ['text', text],
  ])
  expect(pausesOf((record) => pointOf(record, { ...settings, fields, tags: undefined }))).toBeGreaterThan(3)
  const payload = JSON.stringify({ a: 1, none: numbers.map(() => [null]), text: '"'.repeat(5 * count), b: 2 })
  expect(
    pausesOf((record) => pointOf(record, { ...settings, fields: undefined, tags: undefined }), payload),
  ).toBeGreaterThan(3)
})

test('a turn has more than one step, also if the way back to the pause is expensive', () => {
  const expression = compileExpression('[payload.map]')
  expect(pausesOf((record) => expression.evaluate(record))).toBeLessThan(100)
})

test('an object with many keys is like any other', () => {
  const text = `{"__proto__":1,${numbers.map((at) => `"k${at % 5000}":${at}`).join()},"get":[2]}`
  const expression = compileExpression(
    "[payload, size(payload), payload.k1, payload.get, has(payload.size), 'k2' in payload]",
  )
  expect(toJson(expression.evaluate(recordOf(text))!)).toBe(
    JSON.stringify([JSON.parse(text), 5002, 5001, [2], false, true]),
  )
})

test('a match in steps agrees with the library', async () => {
  const atoms = [
    'a',
    'b',
    '😀',
    '.',
    '(?s:.)',
    '[^a]',
    '\\w',
    '(?i:K)',
    '(a|b+)',
    '(|a)',
    '^',
    '$',
    '(?m:^)',
    '(?m:$)',
    '\\b',
    '\\B',
  ]
  const part = fc.tuple(fc.constantFrom(...atoms), fc.constantFrom('', '', '*', '?', '{2}', '|'))
  const text = fc.string({ unit: fc.constantFrom(...'ab😀 \nk_'), maxLength: 6 })
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 4 }), fc.array(text, { minLength: 5 }), (parts, texts) => {
      const pattern = compilePattern(parts.flat().join(''))
      for (const one of texts)
        expect(
          inSteps(() => longMatch(pattern, one)),
          one,
        ).toBe(pattern.test(one))
    }),
    { numRuns: 300 },
  )
})

test.for([
  ['payload.list.all(x, x >= 0)', { count: 1, skipped: 0, undecided: 0 }],
  ['payload.list.exists(x, x < 0)', { count: 0, skipped: 1, undecided: 0 }],
  ['payload.list.map(x, x * x + x * x)[0] > payload.text', { count: 0, skipped: 0, rejections: [{}] }],
] as const)('a draft evaluates %s in steps', ([source, counts]) => {
  const parts: string[] = []
  const copy = compileExpression('payload.copy')
  const conversion = {
    each: undefined,
    part: (record: OutputRecord) => toJson(copy.evaluate(record)!),
    sizeOf: () => 0,
    keep: (added: string[]) => void parts.push(...added),
  }
  const batch = { add: (record: OutputRecord) => convert(record, conversion) } as Batch
  const context = { when: compileExpression(source) } as DraftContext
  const draft = new Draft(batch, { stream: '', generation: 0, offset: 0, atMs: 0 }, context)
  draft.add(recordOf(large), false, 0)
  let steps = 0
  while (draft.continue()) steps++
  expect(steps).toBeGreaterThan(1)
  expect(draft).toMatchObject(counts)
  expect(parts).toEqual(counts.count === 0 ? [] : [JSON.stringify(numbers)])
})

test('a piece of a text has whole characters', () => {
  const text = `a${'😀'.repeat(20_000)}`
  expect(mapText(text, (piece) => Buffer.from(piece).toString())).toBe(text)
})

test('the cells of rows are read back', () => {
  const cells = [
    ['\\N', null, '', 'a\\\t\r\né'],
    [null, 'N', '\\', ''],
  ]
  const rows = new CopyRows()
  for (const row of cells) rows.add(copyLine(row))
  expect(rows.cells()).toEqual(cells)
})
