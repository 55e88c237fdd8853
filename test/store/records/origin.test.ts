import { expect, test } from 'vitest'
import { DurabilityCode, PublishReader, PublishWriter } from '../../../src/cluster/forwarding/publish-frame.ts'
import { letterDetailsOf } from '../../../src/destinations/letter-message.ts'
import { Message } from '../../../src/base/message/message.ts'
import { noOrigin, type Origin, transactionMarkerOrigin, withAmqp } from '../../../src/base/message/origin.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { parsePublisherText, parseSenderNote, parseStreamNote } from '../../../src/store/older-formats/sender-note.ts'
import { CorruptRecordError, RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { MessageReader, writeBody } from '../../../src/store/records/message.ts'
import { readOrigin, writeOrigin } from '../../../src/store/records/origin.ts'

const topics = new TopicTable()
const odd = '\x01\x02\x03,\x03\x04\x05\x06[]\x06\t\nü'
const kafkaCopy = { isCopy: true, isTransactionMarker: false }

/** Origins, and the sender notes that release 0.4.0 writes for them. */
const notes: readonly (readonly [Partial<Origin>, string])[] = [
  [{ client: 'lamp', user: 'ann' }, '\0lamp\0ann'],
  [{ client: odd, user: `${odd}\0` }, `\0${odd}\0${odd}\0`],
  [{ aboutUser: 'a"\0\t' }, '\x04"a\\"\\u0000\\t"\0\0'],
  [{ output: 'o', client: 'c', sparkplug: { birth: '[["x"]]' } }, 'o\x06[["x"]]\x06\0c\0'],
  [{ partitioned: ['$stream/s', '$queue/q'], isDeletion: true }, '\x06"deletion"\x06\x05$stream/s\x05$queue/q\x05\0\0'],
  [{ wasRetained: true, firstArrival: { atMs: -1.5, offset: 7 }, client: 'c' }, '\x01\x03-1.5,7\x03\0c\0'],
  [{ isRetainOnly: true, client: '$bridge/b' }, '*\0$bridge/b\0'],
  [{ isOutdated: true, user: 'ann' }, '\x04"ann"\t\0\0ann'],
  [{ isUnretained: true, output: 'o', aboutUser: 'ann' }, 'o\x04"ann"\n\0\0'],
  [{ kafka: kafkaCopy }, '\x06"copy"\x06\0\0'],
]
const origins: readonly Origin[] = [{}, ...notes.map(([facts]) => facts)].flatMap((facts) => [
  Object.keys(facts).length === 0 ? noOrigin : { ...noOrigin, ...facts },
  { ...noOrigin, ...facts, retainedOwner: '[null,"eve"]' },
])

function messageWith(origin: Origin, retain = false, clientId?: string): Message {
  const publisher = clientId === undefined ? undefined : { clientId }
  const message = new Message(topics.named('t'), 0, retain, Buffer.from('x'), 0, 1, undefined, Infinity, publisher)
  message.origin = origin
  return message
}

function written(write: (writer: RecordWriter) => void): RecordReader {
  const writer = new RecordWriter()
  write(writer)
  // Otherwise the reader would get the origin that the codec has kept.
  writeOrigin(new RecordWriter(), { ...noOrigin, client: 'another' })
  return new RecordReader().over(writer.view(), 0, writer.length)
}

test('a body keeps the origin and the client id apart', () => {
  for (const origin of origins)
    for (const [retain, clientId] of [[false], [true], [true, 'lamp'], [true, '\x02']] as const) {
      const { buffer, end } = written((writer) => writeBody(writer, messageWith(origin, retain, clientId), 0))
      const body = new MessageReader().overBody(buffer, 0, end)
      expect(body.message(topics, 0).origin).toEqual(origin)
      const retained = body.retained(topics, 0)
      expect(retained.origin).toEqual({ ...noOrigin, retainedOwner: origin.retainedOwner })
      expect([retained.publisher, String(retained.payload())]).toEqual([clientId && { clientId }, 'x'])
      expect(buffer.includes(0xff)).toBe(origin !== noOrigin)
    }
})

const recipients = { durabilityCode: DurabilityCode.highest, plain: true, groups: [] }

test('a publish frame keeps the origin', () => {
  for (const origin of origins) {
    const message = messageWith(origin)
    const frame = written((to) => new PublishWriter('a').write(to, message, 0, false, undefined, recipients, () => 0))
    const reader = new PublishReader('a', { connection: undefined }, topics)
    reader.read(frame, () => 0)
    expect([reader.message.origin, reader.message.firstNode]).toEqual([origin, 'a'])
    expect(frame.buffer.includes(0xff)).toBe(origin !== noOrigin)
  }
})

test.each(notes)('the sender note of %j', (facts, note) => {
  const origin = { ...noOrigin, ...facts }
  expect(parseSenderNote(note)).toEqual(origin)
  const owned = { ...origin, retainedOwner: 'eve' }
  expect(parsePublisherText(`id\0\x02eve\0${note}`)).toEqual(owned)
  const details = { owner: '$queue/q', seconds: 60, origin }
  const annotation = `\x0060\0$queue/q\0${note}`
  expect(letterDetailsOf({ message: messageWith(noOrigin), annotation })).toEqual(details)
  // A stored entry for another node has the note in place of the origin, which is its last field.
  const originBytes = written((writer) => writeOrigin(writer, owned)).left
  const entry = written((writer) => {
    new PublishWriter('a').write(writer, messageWith(owned), 0, false, undefined, recipients, () => 0)
    writer.at -= originBytes
    writer.text(note)
    writer.text('eve')
  })
  const reader = new PublishReader('a', { connection: undefined }, topics)
  reader.read(entry, () => 0)
  expect(reader.message.origin).toEqual(owned)
})

test('older streams have a deletion and a copy in place of the birth', () => {
  expect(['"deletion"', '"copy"', '[0]'].map(parseStreamNote)).toEqual(
    [{ isDeletion: true }, { kafka: kafkaCopy }, { sparkplug: { birth: '[0]' } }].map((facts) => ({
      ...noOrigin,
      ...facts,
    })),
  )
})

function decoded(hex: string): Origin {
  const bytes = Buffer.from(hex.replaceAll(' ', ''), 'hex')
  return readOrigin(
    written((writer) => writer.block(bytes, 0, bytes.length)),
    parseSenderNote,
  )
}

test('the tags stay as they are, and unknown ones are skipped', () => {
  const known = 'ff 010163 020175 030161 04016f 050131 06020171 0710 000000000000f03f 0000000000000040 080172'
  expect(
    decoded(`${known} 7f03010203 0900 0a00 0b00 0c00 0d00 0e00 0f0107 100178 1400 15020166 1603016700 17020168 800100`),
  ).toEqual({
    ...noOrigin,
    client: 'c',
    user: 'u',
    aboutUser: 'a',
    output: 'o',
    partitioned: ['q'],
    firstArrival: { atMs: 1, offset: 2 },
    retainedOwner: 'r',
    wasRetained: true,
    isDeletion: true,
    isRetainOnly: true,
    isOutdated: true,
    isUnretained: true,
    refusedBy: ['f'],
    amqp: {
      properties: Buffer.of(7),
      firstExchange: 'x',
      hasDeaths: true,
      routingKeys: ['g', ''],
      earlierTopics: ['h'],
      isOfDelayedExchange: false,
    },
    kafka: kafkaCopy,
    sparkplug: { birth: '1' },
  })
})

test.each<[string, Origin]>([
  ['ff 0500', { ...noOrigin, sparkplug: { birth: '' } }],
  ['ff 1800', withAmqp(noOrigin, { isOfDelayedExchange: true })],
  ['ff 1c027b7d', { ...noOrigin, willVerdict: '{}' }],
  ['ff 1900', transactionMarkerOrigin],
  ['ff 1a08 000000000000f03f', { ...noOrigin, command: { latestMs: 1 } }],
  [
    'ff 050131 0e00 1400 15020166 16020167 1b0170',
    {
      ...withAmqp(noOrigin, { hasDeaths: true, routingKeys: ['g'] }),
      kafka: kafkaCopy,
      sparkplug: { birth: '1' },
      refusedBy: ['f'],
      fingerprint: 'p',
    },
  ],
])('parts are written flat in tag order, and only those with a tag are read: %s', (hex, origin) => {
  const reader = written((writer) => writeOrigin(writer, origin))
  const start = reader.skipBlock()
  expect(reader.buffer.toString('hex', start, reader.at)).toBe(hex.replaceAll(' ', ''))
  expect(decoded(hex)).toStrictEqual(origin)
})

test.each(['ff 01', 'ff 010563', 'ff 0701 00', 'ff 0602 0571'])('a field that ends too early is refused: %s', (hex) => {
  expect(() => decoded(hex)).toThrow(CorruptRecordError)
})

test('the messages of a run share their decoded origin', () => {
  const reader = written((writer) => {
    for (let count = 0; count < 2; count++) writeOrigin(writer, { ...noOrigin, client: 'lamp' })
  })
  expect(readOrigin(reader, parseSenderNote)).toBe(readOrigin(reader, parseSenderNote))
})
