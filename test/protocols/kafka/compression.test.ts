import { gzipSync, zstdCompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { BoundedInput, Budget } from '../../../src/protocols/kafka/records/bounded.ts'
import { Compression, decompressRecords } from '../../../src/protocols/kafka/records/compression.ts'
import { crc32c } from '../../../src/protocols/kafka/records/crc32c.ts'
import { MqttError, orRefusal } from '../../../src/base/message/reason.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { searchSeeds } from '../../support/search.ts'

const text = Array.from({ length: 60 }, (_, n) => `sensor ${(n * n) % 97} is warm`).join()
// The text as `zstd -19`, `lz4 -9` and snappyjs compress it.
const zstd = Buffer.from(
  'KLUv/WQuA90DAJLHExLAGw6wGc2qf1NlkkmmJPb0Txe3X6J59QOKVnZW5/lDfG1/pji+E7V+o/KF6rFzrY9FIxhZRx4CZNYS5/XVLPJcJzCSYQGUAhCABFEOQgk6qCEkvf0OsFvWEYwQIATb938OyApfSweaQS3ykL2kDjTFqvMbrATIKp7sZro=',
  'base64',
)
const lz4 = Buffer.from(
  'BCJNGGRAp+0AAADzAnNlbnNvciAwIGlzIHdhcm0sEQAcMREAHDQRAB05MwAcNhIALDI1EgAdMyQAHTRIAB02awAdOI4AHTNrAA01ACw0NxIALTcyNgANWAANagAdNiQAHjnWAA2PAB43UQENSAAdNTYAHjkeAQ53AQ6aAQ5IAA02AB01kAAdOOkADdcAHTJCAR04NgAdNWsAHTLpAB444wEO0QENfgAdMSQAHTgfAR42MQENogAdM5AAHjH8AA1CAQ1UAR04oQAdN9cAHjckAB8zEgAQD1oAEC84NaIADx426AAPDAEPLzQ4VAEPoDg2IGlzIHdhcm0AAAAAf/nizQ==',
  'base64',
)
const snappy = Buffer.from(
  'rghAc2Vuc29yIDAgaXMgd2FybSwNEQAxPhEAADQ+EQAAOT4RAAQxNj4SAAQyNT4SAAAzQiQAADRCSAAANkJrAAA4Qo4AADM+WQAAMkI1AAQ0Nz4kAAQ3Mj4SAEIRAAAzQmoAADZCJAAAOUbWAEKPAAA3RlEBQkgAADVCNgAAOUYeAULXAAA5QqIAADRGSABCNgAANUKQAAA4PgwBADZC1wAAMkJCAQA4QjYAADVCawAAMkLpAAA4RuMBQsUAADNCfgAAMUIkAAA4Qh8BADZCEgAANEKiAAAzQpAAADFCJABCRwAAOUJUAQA4QqEAADdC1wAAN0YkAEJIAEoSAEY2AEJaAEZ+AEaiAELFAEboAEYMAUYwAUZUASQ4NiBpcyB3YXJt',
  'base64',
)
const javaHeader = Buffer.from('\x82SNAPPY\0\0\0\0\x01\0\0\0\x01', 'latin1')
const samples = [
  ['gzip', gzipSync(text)],
  ['snappy', snappy],
  ['snappy', Buffer.concat([javaHeader, Uint8Array.of(0, 0, snappy.length >> 8, snappy.length & 255), snappy])],
  ['lz4', lz4],
  ['zstd', zstd],
] as const

const expand = (name: keyof typeof Compression, bytes: Buffer, limit: number) =>
  decompressRecords(Compression[name], new BoundedInput(bytes), new Budget(limit))

test('the checksum is CRC-32C', () => {
  expect(crc32c(Buffer.from('0123456789'), 1)).toBe(0xe3069283)
})

test.for(samples)('%s is read within its budget', ([name, bytes]) => {
  expect(expand(name, bytes, 100_000).toString()).toBe(text)
  expect(() => expand(name, bytes, text.length - 1)).toThrow('too large')
})

test('all frames of a Zstandard batch are read', () => {
  expect(expand('zstd', Buffer.concat([zstd, zstdCompressSync('!')]), 100_000).toString()).toBe(`${text}!`)
})

test.for(samples)('truncated %s is rejected', ([name, bytes]) => {
  expect(() => expand(name, bytes.subarray(0, -1), 100_000)).toThrow('malformed records')
})

test.each([
  ['a literal whose length is negative as a 32-bit number', '01fcfaffffff0000'],
  ['fewer bytes than it declares', '320041'],
])('a Snappy block with %s is rejected', (_, hex) => {
  expect(() => expand('snappy', Buffer.from(hex, 'hex'), 100_000)).toThrow('malformed records')
})

searchSeeds('damaged compressed records are refused, or stay within the budget', [3, 1000], (seed) => {
  const random = new SimulationRandom(seed)
  for (let round = 0; round < 500; round++) {
    const [name, whole] = random.pick(samples)
    const bytes = Buffer.from(whole.subarray(0, random.chance(0.1) ? 1 + random.below(whole.length) : undefined))
    for (let left = random.below(4); left >= 0; left--)
      bytes[random.below(bytes.length)] = random.pick([0, 255, random.below(256)])
    const result = orRefusal(() => expand(name, bytes, 100_000))
    expect(result instanceof MqttError || result.length <= 100_000).toBe(true)
  }
})
