import type { MqttClient } from 'mqtt'
import { generate } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { reasonStringOf } from '../../../src/library/client/error-text.ts'

const clientWith = (maximumPacketSize?: number) => ({ serverProperties: { maximumPacketSize } }) as MqttClient
const circular: Record<string, unknown> = {}
circular['self'] = circular

test.each<[string, unknown, string]>([
  ['an error', new Error('image is corrupt'), 'image is corrupt'],
  ['an error with a cause', new Error('fetch failed', { cause: new Error('timeout') }), 'fetch failed: timeout'],
  ['an error with only a code', Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' }), 'ECONNREFUSED'],
  ['an error without a message', new RangeError(), 'RangeError'],
  ['a string', 'no', 'no'],
  ['undefined', undefined, 'undefined'],
  ['a symbol', Symbol('s'), 'Symbol(s)'],
  ['an object', { status: 404 }, '{"status":404}'],
  ['a circular object', circular, 'the job threw a value that cannot be converted to text'],
  ['an object without JSON', { toJSON() {} }, 'the job threw a value that cannot be converted to text'],
  ['forbidden characters', 'a\0b\ud800c\uffffd\ne', 'a b c d e'],
  ['a long text', 'x'.repeat(100_000), 'x'.repeat(1000)],
  ['a character across the limit', `x${'😀'.repeat(1000)}`, `x${'😀'.repeat(249)}`],
])('the Reason String for %s', (_, thrown, expected) => {
  expect(reasonStringOf(thrown, clientWith())).toBe(expected)
})

test.each([128, 140, 1010])('PUBACK fits into a maximum packet size of %i', (limit) => {
  const properties = { reasonString: reasonStringOf('x'.repeat(2000), clientWith(limit)) }
  const { length } = generate({ cmd: 'puback', messageId: 1, reasonCode: 0x80, properties }, { protocolVersion: 5 })
  expect(length).toBeLessThanOrEqual(limit)
  expect(length).toBeGreaterThan(limit - 3)
})
