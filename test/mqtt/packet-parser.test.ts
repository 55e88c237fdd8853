import { expect, test } from 'vitest'
import { PacketParser } from '../../src/mqtt/packet-parser.ts'
import { connectBytes, hex } from './test-connection.ts'

const subscribeV4 = hex('8206 0001 000161 01')
const subscribeV5 = hex('8207 0001 00 000161 01')

/** What the packets of other clients decode to. */
function resultsOf(parser: PacketParser): unknown[] {
  return [parser.parse(subscribeV4, 4), parser.parse(subscribeV5, 5), parser.connect(connectBytes(4))]
}

// The checks keep these frames from the parser. If one slipped through, only its sender may notice.
test.for([
  ['a parser error', 4, '8206 0001 000161 03'],
  ['an error in the fixed header', 5, '8007 0001 00 000161 01'],
  ['an unknown property', 5, '8209 0001 02 7f00 000161 01'],
  ['an incomplete packet', 4, '8206 0001'],
  ['a fixed header without a body', 5, '8207'],
  ['bytes after the packet', 4, 'e000 8206 00'],
  ['an invalid CONNECT', 0, '100d 00044d515454 06 02 0000 000163'],
  ['an incomplete CONNECT', 0, '100d 00044d515454'],
] as const)('%s does not affect later packets', ([, version, frame]) => {
  const parser = new PacketParser()
  const before = resultsOf(parser)
  expect(() => (version === 0 ? parser.connect(hex(frame)) : parser.parse(hex(frame), version))).toThrow('mqtt-packet')
  expect(resultsOf(parser)).toEqual(before)
})

test.for([
  ['an MQTT 5 client', '100e 00044d515454 05 02 0000 00 000163'],
  ['an MQTT 3.1 client', '100f 00064d5149736470 03 02 0000 000163'],
  ['a bridge', '100d 00044d515454 84 02 0000 000163'],
] as const)('the CONNECT of %s does not affect later packets', ([, frame]) => {
  const parser = new PacketParser()
  parser.connect(hex(frame))
  expect(resultsOf(parser)).toEqual(resultsOf(new PacketParser()))
})
