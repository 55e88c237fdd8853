import { expect, test } from 'vitest'
import { copyInto, RepeatedCopy, sameBytes } from '../../../src/base/message/bytes.ts'

test('copyInto copies a range of any length out of a view, and changes no other byte', () => {
  const from = Buffer.from(Array.from({ length: 250 }, (_, at) => at + 1)).subarray(5)
  for (let length = 0; length <= 200; length++) {
    const [to, expected] = [Buffer.alloc(220), Buffer.alloc(220)]
    copyInto(to, 7, from, 3, 3 + length)
    from.copy(expected, 7, 3, 3 + length)
    expect(to).toEqual(expected)
  }
})

test('copyInto copies into and out of shared memory, and throws if a long range does not fit', () => {
  const from = Uint8Array.from({ length: 200 }, (_, at) => at)
  const [shared, to] = [new Uint8Array(new SharedArrayBuffer(210), 1), new Uint8Array(200)]
  copyInto(shared, 2, from, 0, 200)
  copyInto(to, 0, shared, 2, 202)
  expect(to).toEqual(from)
  expect(() => copyInto(to, 1, from, 0, 200)).toThrow(RangeError)
  expect(() => copyInto(to, 0, from, 1, 201)).toThrow(RangeError)
})

test('RepeatedCopy copies any length, also when the source or the target changes', () => {
  const sources = [1, 3].map((step) => Buffer.from(Array.from({ length: 250 }, (_, at) => at * step)).subarray(5))
  const targets = [1, 2].map((offset) => Buffer.alloc(230).subarray(offset))
  const copy = new RepeatedCopy()
  for (let length = 0; length <= 200; length++)
    for (let call = 0; call < 32; call++) {
      const [from, to] = [sources[call >> 4]!, targets[((call + 8) >> 4) & 1]!.fill(0)]
      const expected = Buffer.from(to)
      copy.into(to, 7, from, call, call + length)
      from.copy(expected, 7, call, call + length)
      expect(to.toString('hex')).toBe(expected.toString('hex'))
    }
})

test('sameBytes finds a difference at any position', () => {
  const bytes = Uint8Array.from({ length: 20 }, (_, at) => at + 1)
  for (let length = 0; length <= 13; length++) {
    const own = bytes.slice(3, 3 + length)
    expect([sameBytes(own, bytes, 3, 3 + length), sameBytes(own, bytes, 3, 4 + length)]).toEqual([true, false])
    for (let at = 0; at < length; at++) expect(sameBytes(own.with(at, 0), bytes, 3, 3 + length)).toBe(false)
  }
})
