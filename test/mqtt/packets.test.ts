import { describe, expect, test } from 'vitest'
import { producerOffsetProperty, producerOffsetVersion } from '../../src/base/message/producer-offset.ts'
import { orRefusal } from '../../src/base/message/reason.ts'
import { retainedEndProperty } from '../../src/base/message/retained-end.ts'
import { type ConnectPacket, PacketDecoder } from '../../src/mqtt/packets.ts'
import { toolProperty } from '../../src/mqtt/tool-declaration.ts'
import { hex } from './test-connection.ts'

// Packets that mqtt-packet alone would reject, accept by mistake, or decode with a loss.

const decoder = new PacketDecoder({ userProperties: 64, userPropertyBytes: 8192, subscriptionsPerSession: 1000 })

type Pairs = readonly (readonly [name: string, value: string])[]

// These helpers return hex, and support lengths below 128.
const sized = (content: string): string => hex(content).length.toString(16).padStart(2, '0') + content
const text = (value: string): string => `00${sized(Buffer.from(value).toString('hex'))}`
const encoded = (pairs: Pairs): string => pairs.map(([name, value]) => `26${text(name)}${text(value)}`).join('')
const frame = (first: string, content: string): Buffer => hex(first + sized(content))

const v3 = `${text('MQIsdp')} 03`
const v4 = `${text('MQTT')} 04`
const v5 = `${text('MQTT')} 05`
const id = text('c')

describe('CONNECT', () => {
  const noCredentials = { username: undefined, password: undefined }

  test.for<[string, string, string, Partial<ConnectPacket>]>([
    ['MQTT 3.1 with header flags', '1f', `${v3} 02 0000 ${id}`, { version: 3, clean: true }],
    ['MQTT 3.1 with the reserved flag', '10', `${v3} 01 0000 ${id}`, { version: 3, clean: false }],
    ['MQTT 3.1 without its announced credentials', '10', `${v3} c2 0000 ${id}`, noCredentials],
    [
      'MQTT 3.1 without its announced password',
      '10',
      `${v3} c2 0000 ${id} ${text('u')}`,
      { ...noCredentials, username: 'u' },
    ],
    [
      'an MQTT 3.1 bridge with every quirk',
      '1b',
      `${text('MQIsdp')} 83 c3 0000 ${id}`,
      { version: 3, bridge: true, ...noCredentials },
    ],
    [
      'an MQTT 3.1.1 bridge',
      '10',
      `${text('MQTT')} 84 00 0000 ${id}`,
      { version: 4, bridge: true, receiveMaximum: 20 },
    ],
    ['empty fields', '10', `${v4} c2 0000 0000 0000 0000`, { clientId: '', username: '', password: hex('') }],
    [
      'a password without a user name',
      '10',
      `${v5} 42 0000 00 ${id} 0001ff`,
      { username: undefined, password: hex('ff') },
    ],
    ['a byte order mark', '10', `${v4} 02 0000 ${text('\ufeffc')}`, { clientId: '\ufeffc' }],
    ['a real U+FFFD', '10', `${v4} 02 0000 ${text('\ufffd')}`, { clientId: '\ufffd' }],
    [
      'empty authentication fields',
      '10',
      `${v5} 02 0000 06 150000 160000 ${id}`,
      { authenticationMethod: '', authenticationData: hex('') },
    ],
  ])('accepts %s', ([, first, content, expected]) => {
    const bytes = frame(first, content)
    expect(decoder.connect(bytes, 2)).toMatchObject({ ...expected, bytes: bytes.length })
    // Other packets may share the chunk.
    expect(bytes).toEqual(frame(first, content))
  })

  const numbered = [producerOffsetProperty, producerOffsetVersion] as const
  test.for<[Pairs, Partial<ConnectPacket>]>([
    [[[toolProperty, '']], { isTool: true }],
    [[[retainedEndProperty, '']], { asksForRetainedEnd: true }],
    [[[producerOffsetProperty, 'x'], numbered], { numbersMessages: true }],
    [[numbered, [producerOffsetProperty, '']], {}],
    [[['__proto__', toolProperty]], {}],
  ])('reads the declarations in %j', ([pairs, expected]) => {
    const packet = decoder.connect(frame('10', `${v5} 02 0000 ${sized(encoded(pairs))} ${id}`), 2)
    expect(packet).toMatchObject({ isTool: false, asksForRetainedEnd: false, numbersMessages: false, ...expected })
  })

  test('copies binary fields, so that they do not keep the chunk in memory', () => {
    const bytes = frame('10', `${v5} 46 0000 08 1500016d 16000101 ${id} 00 ${text('w')} 000102 000103`)
    const { authenticationData, will, password } = decoder.connect(bytes, 2)
    bytes.fill(0)
    expect([authenticationData, will!.payload, password]).toEqual([hex('01'), hex('02'), hex('03')])
  })
})

// prettier-ignore
describe.for<[string, Pairs]>([
  ['interleaved names', [['a', '1'], ['b', '2'], ['a', '3']]],
  ['numeric names', [['b', 'x'], ['2', 'y'], ['1', 'z']]],
  ['an empty value before a repeat', [['a', ''], ['a', '1']]],
  ['empty names and values', [['', ''], ['', '']]],
  ['the names of object members', [['__proto__', '1'], ['__proto__', '2'], ['constructor', '3'], ['toString', '']]],
  ['byte order marks and control characters', [['\ufeffa', '\ufeff'], ['\n', '\u0085']]],
])('user properties with %s', ([, pairs]) => {
  test('stay intact in SUBSCRIBE', () => {
    const packet = decoder.subscribe(frame('82', `0001 ${sized(`0b8001 ${encoded(pairs)}`)} ${text('a')} 00`), 2, 5)
    expect(packet).toMatchObject({ subscriptionId: 128, userProperties: pairs })
  })

  test('stay intact in a will', () => {
    const will = `${sized(`1800000005 ${encoded(pairs)} 0200000000`)} ${text('w')} 0000`
    const packet = decoder.connect(frame('10', `${v5} 06 0000 ${sized(encoded([['x', 'y']]))} ${id} ${will}`), 2)
    expect(packet.will).toMatchObject({ delaySeconds: 5, expirySeconds: 0, properties: Uint8Array.from(hex(encoded(pairs))) })
  })
})

test('the subscriptions of a bridge get No Local, unless they are shared', () => {
  const { entries } = decoder.subscribe(frame('82', `0001 ${text('a')} 01 ${text('$share/g/a')} 02`), 2, 4, true)
  expect(entries).toEqual([
    { filter: 'a', qos: 1, noLocal: true, retainAsPublished: true, retainHandling: 0 },
    { filter: '$share/g/a', qos: 2, noLocal: false, retainAsPublished: true, retainHandling: 0 },
  ])
})

describe('reason codes', () => {
  const decode = {
    connect: (content: string) => decoder.connect(frame('10', content), 2),
    subscribe: (content: string) => decoder.subscribe(frame('82', content), 2, 5),
    unsubscribe: (content: string) => decoder.unsubscribe(frame('a2', content), 2, 5),
    disconnect: (content: string) => decoder.disconnect(frame('e0', content), 2, 5),
    auth: (content: string) => decoder.auth(frame('f0', content), 2),
  }

  test.for<[keyof typeof decode, string, number, string]>([
    ['connect', 'the bridge bit in MQTT 5', 0x84, `${text('MQTT')} 85 02 0000 00 ${id}`],
    ['connect', 'a name and a level that do not match', 0x84, `${text('MQTT')} 03 02 0000 ${id}`],
    ['connect', 'invalid UTF-8', 0x81, `${v4} 02 0000 0001ff`],
    ['connect', 'a control character in the user name', 0x81, `${v4} 82 0000 ${id} 00017f`],
    ['connect', 'half a password length in MQTT 3.1', 0x81, `${v3} c2 0000 ${id} ${text('u')} 00`],
    ['connect', 'a trailing byte', 0x81, `${v4} 02 0000 ${id} 00`],
    ['connect', 'a repeated property whose first value is 0', 0x82, `${v5} 02 0000 06 220000 220001 ${id}`],
    ['connect', 'a flag of 2', 0x82, `${v5} 02 0000 02 1702 ${id}`],
    ['connect', 'empty authentication data without a method', 0x82, `${v5} 02 0000 03 160000 ${id}`],
    ['connect', 'a wildcard will topic before a missing payload', 0x90, `${v4} 06 0000 ${id} ${text('#')}`],
    [
      'connect',
      'a will payload that is not the announced text',
      0x99,
      `${v5} 06 0000 00 ${id} 020101 ${text('w')} 0001ff`,
    ],
    ['subscribe', 'packet id 0', 0x82, `0000 00 ${text('a')} 00`],
    ['subscribe', 'no filter', 0x82, '0001 00'],
    ['subscribe', 'QoS 3', 0x81, `0001 00 ${text('a')} 03`],
    ['subscribe', 'retain handling 3', 0x82, `0001 00 ${text('a')} 30`],
    ['subscribe', 'a shared No Local before a truncated filter', 0x82, `0001 00 ${text('$share/g/a')} 04 00`],
    ['unsubscribe', 'an encoded surrogate', 0x81, '0001 00 0003eda080'],
    ['unsubscribe', 'a misplaced property', 0x81, `0001 02 0b01 ${text('a')}`],
    ['disconnect', 'a reason code of servers', 0x82, '8b'],
    ['disconnect', 'a truncated property', 0x81, '00 03 110000'],
    ['auth', 'no reason code', 0x82, ''],
    ['auth', 'a trailing byte', 0x81, '18 00 00'],
  ])('%s with %s', ([type, , reason, content]) => {
    expect(orRefusal(() => decode[type](content))).toMatchObject({ reason })
  })
})
