import { expect, test } from 'vitest'
import { checkedPublisher } from '../../../src/clients/access/authorization/stored-publisher.ts'
import { readerOf } from '../../../src/coordination/port/node-calls.ts'
import { transferCall } from '../../../src/coordination/port/transfer/batch.ts'
import { encoded, json, remaining, row, text, u8, writing } from '../../../src/coordination/port/wire/fields.ts'
import {
  array,
  byTag,
  checkedJson,
  number,
  oneOf,
  type Shape,
  tuple,
} from '../../../src/coordination/port/wire/shapes.ts'
import { topicCall } from '../../../src/protocols/kafka/admin/topic-call.ts'
import { transactionCall } from '../../../src/protocols/kafka/transactions/calls.ts'
import { offsetCall } from '../../../src/protocols/kafka/groups/offset-call.ts'
import { readFrame } from '../../../src/broker/publish/deduplication/frames.ts'
import { admissionCall } from '../../../src/fleet/commands/admissions.ts'
import { desiredCall } from '../../../src/fleet/desired/agreement.ts'
import { CorruptRecordError, type RecordWriter } from '../../../src/store/records/codec.ts'

function hexOf(write: (writer: RecordWriter) => void): string {
  const reader = readerOf(write)
  return Buffer.from(reader.bytes(reader.left)).toString('hex')
}

test('items until the end have no count, and unnamed fields keep their order', () => {
  const field = remaining(row(u8, text))
  const write = writing(field, [
    [1, 'a'],
    [2, ''],
  ])
  expect([hexOf(write), field.read(readerOf(write)).flat()]).toEqual(['0101610200', [1, 'a', 2, '']])
})

test.each([
  [{ type: 'ask', id: 'i', wanted: [3, 4], returned: [[5, 1]] }, '0001690203040105000000000000f03f'],
  [{ type: 'confirm', id: 'i', digest: 1 }, '010169000000000000f03f'],
] as const)('a call for the turns of a command keeps its bytes: %j', (call, hex) => {
  const write = writing(admissionCall, call)
  expect([hexOf(write), admissionCall.read(readerOf(write))]).toEqual([hex, call])
})

test.each([
  [{ type: 'confirm', digest: 1 }, '00000000000000f03f'],
  [{ type: 'admit', change: 'i', devices: ['d'] }, '010169010164'],
] as const)('a call about desired values keeps its bytes: %j', (call, hex) => {
  const write = writing(desiredCall, call)
  expect([hexOf(write), desiredCall.read(readerOf(write))]).toEqual([hex, call])
})

test('an encoded frame does not change with its value', () => {
  const field = json(array(number))
  const value = [1]
  const write = encoded(field, value)
  value.push(2)
  expect([field.read(readerOf(write)), field.read(readerOf(write))]).toEqual([[1], [1]])
})

test.each([
  ['ignored', ['count', 1], undefined],
  ['ignored', ['count', 'one'], '[1]'],
  ['ignored', ['newer'], undefined],
  ['refused', ['newer'], '[0]'],
  ['ignored', null, ''],
] as const)('with unknown tags %s, the fault of %j is %j', (unknownTags, value, fault) => {
  const shape = byTag<readonly ['count', number], 0>(0, unknownTags, { count: tuple(oneOf('count'), number) })
  expect(shape.fault(value)).toBe(fault)
})

test.each([
  [{ type: 'offer', id: 'i', from: 'a', kind: 2, storeMs: 1, items: Buffer.of(9) }, '000169016102000000000000f03f09'],
  [{ type: 'deliver', id: 'i', from: 'a', kind: 2, storeMs: 1, items: Buffer.of() }, '010169016102000000000000f03f'],
  [{ type: 'isOpen', id: 'i' }, '020169'],
  [{ type: 'closed', id: 'i', from: 'a' }, '0301690161'],
] as const)('a call of a transfer has the bytes of release 0.6.0: %j', (call, hex) => {
  const write = writing(transferCall, call)
  expect([hexOf(write), transferCall.read(readerOf(write))]).toEqual([hex, call])
})

const by = (shape: Shape<unknown>) => (sent: string) => checkedJson(shape, sent)
const readers = {
  publisher: checkedPublisher,
  transactionCall: by(transactionCall.request),
  offsetCall: by(offsetCall.request),
  offsetResult: by(offsetCall.response),
  topicRequest: by(topicCall.request),
  deduplication: (sent: string) => readFrame(readerOf(writing(row(u8, text), [1, sent]))),
}
const publisher = { client: 'c', remote: '', version: 5 }
const place = { address: '$stream/s', group: 'g', owner: '' }

test.each([
  ['publisher', publisher],
  ['publisher', { ...publisher, facts: { client: 'c', newer: 1 }, leftMs: 1.5, verifiedBy: 'other', groups: ['g'] }],
  ['offsetCall', { ...place, type: 'fetch' }],
  ['offsetCall', { type: 'list' }],
  ['transactionCall', { type: 'end', owner: 'o', id: 't', producerId: 1, epoch: 0, commits: true }],
  ['offsetResult', { error: 999 }],
  [
    'topicRequest',
    { action: 'alter', base: 'b', owner: '', isIncremental: true, configs: [{ name: 'n', value: null }] },
  ],
  ['deduplication', { type: 'newer' }],
] as const)('%s accepts %j', (name, value) => {
  expect(readers[name](JSON.stringify(value))).toEqual(value)
})

test.each([
  ['publisher', { ...publisher, client: 1 }, '$.client'],
  ['publisher', { ...publisher, facts: { user: 1 } }, '$.facts.user'],
  ['publisher', { ...publisher, groups: 'g' }, '$.groups'],
  ['transactionCall', { type: 'end', owner: 'o', id: 't', producerId: 1, epoch: 0 }, '$.commits'],
  ['offsetCall', { ...place, type: 'commit', offset: '1', metadata: '' }, '$.offset'],
  ['offsetResult', { error: 0, rows: [['g']] }, '$.rows[0][1]'],
  ['topicRequest', { action: 'newer', base: 'b', owner: '' }, '$.action'],
  ['deduplication', { type: 'offset', key: 'k', accepted: {} }, '$.accepted.offset'],
] as const)('%s refuses %j, and names %s', (name, value, path) => {
  const read = () => readers[name](JSON.stringify(value))
  expect(read).toThrow(CorruptRecordError)
  expect(read).toThrow(path)
})
