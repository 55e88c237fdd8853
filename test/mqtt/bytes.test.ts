import { expect, test } from 'vitest'
import { copyInto, sameBytes } from '../../src/mqtt/bytes.ts'

test('copyInto copies a range of any length out of a view, and changes no other byte', () => {
  const from = Buffer.from(Array.from({ length: 250 }, (_, at) => at + 1)).subarray(5)
  for (let length = 0; length <= 200; length++) {
    const [to, expected] = [Buffer.alloc(220), Buffer.alloc(220)]
    copyInto(to, 7, from, 3, 3 + length)
    from.copy(expected, 7, 3, 3 + length)
    expect(to).toEqual(expected)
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
