import { expect, test } from 'vitest'
import { cborFormat } from '../../src/formats/formats.ts'
import type { Log } from '../../src/host.ts'
import { DecodedPayload } from '../../src/outputs/decoded-payload.ts'
import { Draft } from '../../src/outputs/draft.ts'
import { compileExpression } from '../../src/outputs/expression.ts'
import { shapeOf } from '../../src/outputs/postgres/values.ts'
import type { Batch } from '../../src/outputs/sink.ts'
import { receiver, recordOf, send, sinkOf } from '../support/http-outputs.ts'

test('a payload that `when` cannot decode becomes a dead letter', () => {
  const context = { when: compileExpression('payload.a > 0'), log: {} as Log, outcomes: undefined }
  const draft = new Draft({} as Batch, { stream: 's', generation: 0, offset: 0, atMs: 0 }, context)
  draft.add({ ...recordOf(Buffer.of(0xa1)), decoded: new DecodedPayload(cborFormat()) }, false, 0)
  expect(draft).toMatchObject({ skipped: 0, rejections: [{ offset: 1 }] })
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
