import { expect, test } from 'vitest'
import { blankProperties, blankText, hasDisallowedProperty } from '../../../src/base/message/disallowed-text.ts'
import {
  type ApplicationProperties,
  decodeMessageProperties,
  encodeMessageProperties,
  noPropertyLimits,
} from '../../../src/base/message/message-properties.ts'

test('exactly the control characters and non-characters of Unicode are replaced', () => {
  const planes = [0, 1, 2, 4, 15, 16].map((plane) => plane * 0x10000)
  const codes = planes.flatMap((start) => Array.from({ length: 0x10000 }, (_, at) => start + at))
  const text = codes
    .filter((code) => code < 0xd800 || code > 0xdfff)
    .map((code) => String.fromCodePoint(code))
    .join('')
  const expected = text.replace(/[\p{Cc}\p{Noncharacter_Code_Point}]/gu, (char) => ' '.repeat(Buffer.byteLength(char)))
  expect(Buffer.from(expected).equals(blankText(Buffer.from(text)))).toBe(true)
})

const binary = { payloadFormatIndicator: true, correlationData: Buffer.from('\n\0') }

test.each<[ApplicationProperties, ApplicationProperties | undefined]>([
  [{ userProperties: [['größe', '0123456789']] }, undefined],
  [{ userProperties: [['a\t', 'b']] }, { userProperties: [['a ', 'b']] }],
  [{ userProperties: [['a', 'b\u0085\n']] }, { userProperties: [['a', 'b   ']] }],
  [{ contentType: '\u007fa' }, { contentType: ' a' }],
  [{ responseTopic: 'a\u{10ffff}' }, { responseTopic: 'a    ' }],
])('only the strings of %j are checked and replaced', (properties, replaced) => {
  const block = encodeMessageProperties({ ...binary, ...properties }, noPropertyLimits)!
  expect(hasDisallowedProperty(block)).toBe(replaced !== undefined)
  expect(decodeMessageProperties(blankProperties(block))).toEqual({ ...binary, ...(replaced ?? properties) })
})
