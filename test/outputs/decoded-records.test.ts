import { expect, test, vi } from 'vitest'
import { cborFormat } from '../../src/payloads/formats/formats.ts'
import type { Log } from '../../src/base/host.ts'
import { DecodedPayload } from '../../src/payloads/expressions/decoded-payload.ts'
import { Draft } from '../../src/outputs/reader/draft.ts'
import { compileExpression } from '../../src/payloads/expressions/expression.ts'
import { exactValue } from '../../src/payloads/expressions/parse-json.ts'
import { payloadOf } from '../../src/payloads/expressions/payload.ts'
import { shapeOf } from '../../src/outputs/postgres/values.ts'
import type { Batch } from '../../src/outputs/sink.ts'
import { receiver, recordOf, send, sinkOf } from '../support/http-outputs.ts'
import { convert } from '../../src/payloads/expressions/each.ts'

test('a payload that `when` cannot decode becomes a dead letter', () => {
  const context = { when: compileExpression('payload.a > 0'), log: {} as Log, outcomes: undefined }
  const draft = new Draft({} as Batch, { stream: 's', generation: 0, offset: 0, atMs: 0 }, context)
  draft.add({ ...recordOf(Buffer.of(0xa1)), decoded: new DecodedPayload(cborFormat()) }, false, 0)
  expect(draft).toMatchObject({ skipped: 0, rejections: [{ offset: 1 }] })
})

test.each([
  ['payload.a > 30', '{"a":"31"}', 'dead letter'],
  ['payload.a.b > 30', '{"a":31}', 'dead letter'],
  ['payload.a > 30', '{"a":', 'dead letter'],
  ['payload.a', '{"a":"true"}', 'dead letter'],
  ['payload > 30', '"31"', 'dead letter'],
  ['payload.a > 30', '{"a":29}', 'skipped'],
  ['payload.a > 30', '{}', 'skipped'],
  ['payload.a > 30', 'online', 'undecided'],
  ['payload.a > 30 || payload.b > 30', 'online', 'undecided'],
  ['payload > 30', '', 'undecided'],
])('when %s, with the payload %j: %s', (source, payload, outcome) => {
  const context = { when: compileExpression(source), log: {} as Log, outcomes: undefined }
  const draft = new Draft({} as Batch, { stream: 's', generation: 0, offset: 0, atMs: 0 }, context)
  draft.add(recordOf(payload), false, 0)
  expect([draft.rejections.length, draft.skipped, draft.undecided]).toEqual(
    { 'dead letter': [1, 0, 0], skipped: [0, 1, 0], undecided: [0, 1, 1] }[outcome],
  )
})

test.each([
  ['payload.temp / 10', 'numeric'],
  ['size(topic)', 'bigint'],
])('a new column for %s is %s', (source, definition) => {
  expect(shapeOf(new Map([['a', compileExpression(source)]])).columns).toMatchObject([{ definition }])
})

test('the elements of a message keep its partition', async () => {
  let lines = ''
  const { url } = await receiver((response, { body }) => {
    lines += body.toString()
    response.writeHead(204).end()
  })
  const sink = await sinkOf({
    to: `influxdb://${new URL(url).host}/d`,
    measurement: 'topic',
    timestamp: 'time',
    each: 'payload',
  })
  await send(sink, { ...recordOf('[{"a":1}]'), partition: 2 })
  expect(lines).toContain('godwit_partition=2')
})

test.each([
  ['4 MiB', `{"a":1,"b":"${'x'.repeat(4 * 2 ** 20)}"}`],
  ['100 levels', `{"a":1,"b":${'['.repeat(101)}${']'.repeat(101)}}`],
  ['memory', '{"a":1}'],
])('JSON above the limit of %s becomes a dead letter in `when`, and a plain text is skipped', (limit, json) => {
  const context = { when: compileExpression('payload.a > 0'), log: {} as Log, outcomes: undefined }
  const draft = new Draft({} as Batch, { stream: 's', generation: 0, offset: 0, atMs: 0 }, context)
  const record = recordOf(json)
  // No payload of 4 MiB needs a third of this heap.
  if (limit === 'memory') vi.spyOn(payloadOf(record), 'value').mockImplementation(() => exactValue(json, 100, 1))
  for (const one of [record, recordOf('online', { offset: 2 })]) {
    draft.add(one, false, 0)
    while (draft.continue());
  }
  expect(draft).toMatchObject({
    skipped: 1,
    rejections: [{ offset: 1, why: expect.stringContaining(limit) as string }],
  })
})

test.each([
  ['payload.temp', true, true, 'it deletes a retained message'],
  ['double(payload)', true, true, 'it deletes a retained message'],
  ['payload.temp', false, true, 'payload is empty'],
  ['payload.temp', true, false, 'payload is empty'],
])('%s of an empty payload, retain: %s, skips deletions: %s', (source, retain, skipsDeletions, why) => {
  const expression = compileExpression(source)
  const record = recordOf('')
  Object.assign(record.message, { retain })
  const content = () => ({ value: expression.evaluate(record), bytes: 0 })
  expect(() => convert(record, { each: undefined, skipsDeletions, content, part() {}, keep() {} })).toThrow(why)
})
