import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeMessageProperties, encodeMessageProperties } from '../../../src/base/message/message-properties.ts'

const limits = { userProperties: 10, userPropertyBytes: 10_000 }
const text = fc.string({ unit: 'grapheme', maxLength: 20 }).filter((value) => !value.includes('\0'))
const all = fc.record(
  {
    payloadFormatIndicator: fc.boolean(),
    contentType: text,
    responseTopic: fc.constantFrom('answers', 'a/b/ü'),
    correlationData: fc.uint8Array({ maxLength: 300 }),
    userProperties: fc.array(fc.tuple(text, text), { minLength: 1, maxLength: 5 }),
  },
  { requiredKeys: [] },
)

test('what is encoded can be decoded', async () => {
  await fc.assert(
    fc.property(all, (properties) => {
      const block = encodeMessageProperties(properties, limits)
      expect(block === undefined).toBe(Object.keys(properties).length === 0)
      const { correlationData, ...rest } = decodeMessageProperties(block) ?? {}
      expect({ ...rest, ...(correlationData && { correlationData: Uint8Array.from(correlationData) }) }).toEqual(
        properties,
      )
    }),
  )
})

test.each([
  [{ responseTopic: 'a/+' }, 'response topic "a/+"'],
  [{ contentType: '\0' }, 'U+0000'],
  [{ contentType: 'x'.repeat(65_536) }, 'longer than 65,535 bytes'],
  [{ userProperties: Array.from({ length: 11 }, () => ['a', 'b'] as const) }, 'too many user properties'],
])('properties that no client could send are refused', (properties, fault) => {
  expect(() => encodeMessageProperties(properties, limits)).toThrow(fault)
})
