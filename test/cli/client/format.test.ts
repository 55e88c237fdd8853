import { describe, expect, test } from 'vitest'
import { parseFormat } from '../../../src/cli/support/client/format.ts'
import type { ReceivedMessage } from '../../../src/cli/support/client/message.ts'

const at = new Date(2026, 1, 3, 4, 5, 6, 78)
const message: ReceivedMessage = {
  topic: 'a/topic',
  payload: Buffer.from('{"n":1}'),
  packet: { cmd: 'publish', topic: 'a/topic', payload: '', qos: 1, dup: false, retain: true, messageId: 42 },
  at,
}
const zone = /GMT([+-]\d{4})/.exec(at.toString())![1]!

function formatted(format: string, given = message): string {
  return parseFormat(format)
    .parts.map(({ format }) => format(given)?.toString() ?? '')
    .join('')
}

// Output of mosquitto_sub 2.0.11 for the same formats and message.
for (const [format, wanted] of [
  ['', ''],
  ['plain: text/1', 'plain: text/1'],
  ['%t %p', 'a/topic {"n":1}'],
  ['%q%r%l,%m', '117,42'],
  ['%x', '7b226e223a317d'],
  ['%X', '7B226E223A317D'],
  ['100%%', '100%'],
  ['\\n\\t\\r\\0\\a\\e\\v\\\\', '\n\t\r\0\x07\x1b\v\\'],
  ['%10t|%-10t|%.3t|%5.3t|%-5.3t|', '   a/topic|a/topic   |a/t|  a/t|a/t  |'],
  ['%5l|%05l|%-5l|%-05l|', '    7|00007|7    |7    |'],
  ['%9p|%.2p|', '  {"n":1}|{"n":1}|'],
  ['%5q|%5r|', '1|1|'],
  ['@Y-@m-@d @H:@M:@S @F @T @z @@', `2026-02-03 04:05:06 2026-02-03 04:05:06 ${zone} @`],
  ['@s.@N', `${Math.floor(at.getTime() / 1000)}.078000000`],
  ['%I', `2026-02-03T04:05:06${zone}`],
  ['%U', `${Math.floor(at.getTime() / 1000)}.078000000`],
  ['%A%C%D%E%F%P%R%S', ''],
  [
    '%j',
    `{"tst":"2026-02-03T04:05:06.078000${zone}","topic":"a/topic","qos":1,"retain":1,"payloadlen":7,"mid":42,"payload":"{\\"n\\":1}"}`,
  ],
  [
    '%J',
    `{"tst":"2026-02-03T04:05:06.078000${zone}","topic":"a/topic","qos":1,"retain":1,"payloadlen":7,"mid":42,"payload":{"n":1}}`,
  ],
] as const)
  test(JSON.stringify(format), () => expect(formatted(format)).toBe(wanted))

test('@ takes the conversions of strftime', () => {
  // A Sunday that belongs to the last ISO week of the previous year.
  const sunday = { ...message, at: new Date(2027, 0, 3, 0, 5, 6) }
  expect(formatted('@a|@A|@b|@B|@h|@C|@y|@D|@e|@j|@u|@w|@k|@l|@I|@p|@P|@r|@R|@n|@t|@c|@x|@X', sunday)).toBe(
    'Sun|Sunday|Jan|January|Jan|20|27|01/03/27| 3|003|7|0| 0|12|12|AM|am|12:05:06 AM|00:05|\n|\t|Sun Jan  3 00:05:06 2027|01/03/27|00:05:06',
  )
  // The same output as `date`.
  for (const [year, month, day, wanted] of [
    [2027, 1, 3, '2026 26 53 01 00'],
    [2027, 1, 4, '2027 27 01 01 01'],
    [2024, 12, 30, '2025 25 01 52 53'],
    [2024, 12, 29, '2024 24 52 52 52'],
    [2026, 7, 1, '2026 26 27 26 26'],
  ] as const)
    expect(formatted('@G @g @V @U @W', { ...message, at: new Date(year, month - 1, day) })).toBe(wanted)
})

test('payloads in groups of hexadecimal digits, and as floating point numbers', () => {
  const float = Buffer.alloc(4)
  float.writeFloatLE(2.5)
  const double = Buffer.alloc(8)
  double.writeDoubleLE(-1 / 3)
  expect(formatted('%.2x|%.4:X|%x', { ...message, payload: float })).toBe('00 00 20 40|0000:2040|00002040')
  expect(formatted('%f|%.1f|%08.2f|%d', { ...message, payload: float })).toBe('2.500000|2.5|00002.50|')
  expect(formatted('%d|%.2d|%f', { ...message, payload: double })).toBe('-0.333333|-0.33|')
})

test('%J removes white space from JSON, and keeps strings and numbers', () => {
  const payload = Buffer.from('{\r\n  "a b" : [ 12345678901234567890, "c\\" d" ]\n}')
  expect(formatted('%J', { ...message, payload })).toMatch(/"payload":\{"a b":\[12345678901234567890,"c\\" d"\]\}\}$/)
})

test('%J keeps the order of keys, and repeated keys', () => {
  const payload = '{"b":1,"2":1,"1":1,"b":2}'
  expect(formatted('%J', { ...message, payload: Buffer.from(payload) })).toContain(payload)
})

test('%J takes long strings, with quotes and backslashes', () => {
  const text = JSON.stringify({ a: '\\"'.repeat(1000) + '\\', b: 'x'.repeat(20_000_000) })
  expect(formatted('%J', { ...message, payload: Buffer.from(text) }).endsWith(`"payload":${text}}`)).toBe(true)
})

test('%j and %J of an empty payload, and with properties', () => {
  const properties = { contentType: 'c', payloadFormatIndicator: false, userProperties: { k: 'v' }, topicAlias: 3 }
  const given = { ...message, payload: Buffer.alloc(0), packet: { ...message.packet, messageId: 0, properties } }
  for (const format of ['%j', '%J'])
    expect(JSON.parse(formatted(format, given))).toEqual({
      tst: expect.any(String) as string,
      topic: 'a/topic',
      qos: 1,
      retain: 1,
      payloadlen: 0,
      properties: { 'content-type': 'c', 'payload-format-indicator': 0, 'user-properties': { k: 'v' } },
      payload: null,
    })
  expect(formatted('%04A', given)).toBe('0003')
})

describe('reports unknown placeholders', () => {
  for (const [format, wanted] of [
    ['%Z', '"%Z" is unknown'],
    ['%10Z', '"%10Z" is unknown'],
    ['%', '"%" at the end is incomplete'],
    ['a\\', '"\\" at the end is incomplete'],
    ['@', '"@" at the end is incomplete'],
    ['\\q', '"\\q" is unknown'],
    ['@Q', '"@Q" is unknown'],
    ['%constructor', undefined],
  ] as const)
    test(format, () => {
      if (wanted === undefined) expect(() => parseFormat(format)).toThrow('"%c" is unknown')
      else expect(() => parseFormat(format)).toThrow(wanted)
    })
})
