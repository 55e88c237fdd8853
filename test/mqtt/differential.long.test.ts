import { describe, expect, test } from 'vitest'
import { compare, cutAt, example, limits, type Vector } from './compare.ts'
import { largeVectors, smallVectors } from './corpus.ts'
import { TestContext } from './test-connection.ts'
import { moreLenient, stricter } from './stricter.ts'
import { bySize } from '../support/size.ts'

// Compares our codec with mqtt-packet for the packets of the corpus. `mutations.test.ts` uses random packets.

const corpus = smallVectors()
const wide = { ...limits, packetBytes: 3_000_000 }

describe('test vectors', () => {
  for (const vector of corpus)
    test(`${vector.name}: both codecs give the same result`, () => {
      expect(compare(new TestContext(), vector)).toEqual({ end: 'taken' })
    })

  test('both codecs agree on packets at the limits of each encoding', () => {
    const setup = new TestContext({ packetBytes: wide.packetBytes, packetBytesBeforeConnect: wide.packetBytes })
    for (const vector of largeVectors()) expect(compare(setup, vector, [], wide), vector.name).toEqual({ end: 'taken' })
  })
})

describe('invalid packets', () => {
  const refused: [Vector['version'], string, string][] = [
    [4, 'type 0', '0000'],
    [4, 'QoS 3', '36050001610001'],
    [4, 'a topic longer than its packet', '30030002 61'],
    [4, 'PUBLISH without a topic length', '300100'],
    [4, 'five bytes of length', 'c0ffffffff01'],
    [4, 'flags of PUBACK', '41020001'],
    [4, 'flags of PUBREL', '60020001'],
    [4, 'DUP on PUBREL', '6a020001'],
    [4, 'flags of SUBSCRIBE', '8006 0001 000161 00'],
    [4, 'DUP on SUBSCRIBE', '8a06 0001 000161 00'],
    [4, 'flags of UNSUBSCRIBE', 'a005 0001 000161'],
    [4, 'flags of PINGREQ', 'c100'],
    [4, 'flags of DISCONNECT', 'e100'],
    [4, 'AUTH before version 5', 'f000'],
    [5, 'flags of AUTH', 'f10118'],
    [4, 'subscription QoS 3', '8206 0001 000161 03'],
    [4, 'no local before version 5', '8206 0001 000161 04'],
    [5, 'subscription QoS 3 in v5', '8207 0001 00 000161 03'],
    [5, 'reserved options', '8207 0001 00 000161 40'],
    [5, 'retain handling 3', '8207 0001 00 000161 30'],
    [4, 'a filter without options', '8205 0001 000161'],
    [4, 'a filter longer than its packet', '8206 0001 000261 00'],
    [4, 'an unsubscription longer than its packet', 'a205 0001 000261'],
    [5, 'an unknown property', '3006 000161 02 0401'],
    [5, 'property 0', '3006 000161 02 0000'],
    [5, 'a property by two bytes', '3007 000161 03 a60000'],
    [5, 'properties longer than their packet', '3005 000161 02 01'],
    [5, 'a PUBACK reason that is none', '40030001ff'],
    [5, 'a PUBREL reason of PUBACK', '6203000110'],
    [5, 'a DISCONNECT reason that is none', 'e00101'],
    [5, 'an AUTH reason that is none', 'f00101'],
    [0, 'another protocol', '100d 00044d515458 04 02 0000 000163'],
    [0, 'another level', '100d 00044d515454 06 02 0000 000163'],
    [0, 'the reserved connect flag', '100d 00044d515454 04 03 0000 000163'],
    [0, 'a will QoS without a will', '100d 00044d515454 04 0a 0000 000163'],
    [0, 'will retain without a will', '100d 00044d515454 04 22 0000 000163'],
    [0, 'flags of CONNECT', '110d 00044d515454 04 02 0000 000163'],
    [0, 'a client id longer than its packet', '100d 00044d515454 04 02 0000 000263'],
    [0, 'no will behind the flag', '100d 00044d515454 04 06 0000 000163'],
    [0, 'no name behind the flag', '100d 00044d515454 04 82 0000 000163'],
    [0, 'an empty CONNECT', '1000'],
    [0, 'a password without a user name', '1010 00044d515454 04 42 0000 000163 000170'],
    [5, 'a property longer than its block', '3006 000161 01 0100'],
    [4, 'PUBLISH without its packet id', '3204 000161 00'],
    [4, 'PUBACK without a packet id', '4000'],
    [4, 'SUBSCRIBE without a filter', '8202 0001'],
    [4, 'UNSUBSCRIBE without a filter', 'a202 0001'],
  ]
  for (const [version, name, text] of refused)
    test(name, () => {
      expect(compare(new TestContext(), example(version, text))).toEqual({ end: 'refused' })
    })
})

describe('known differences', () => {
  for (const rule of stricter)
    test(`${rule.clause}: only godwit checks it: ${rule.what}`, () => {
      expect(compare(new TestContext(), example(rule.version, rule.example))).toEqual({ end: 'stricter', rule })
    })

  for (const { what, version, example: text } of moreLenient)
    test(`only mqtt-packet refuses ${what}, which MQTT 3.1 allows`, () => {
      expect(compare(new TestContext(), example(version, text))).toEqual({ end: 'taken' })
      const later = text
        .replace('00064d5149736470 03', '00044d515454 04')
        .replace(/^(?<first>1.)12/, '$<first>10')
        .replace(/^(?<first>1.)0f/, '$<first>0d')
      expect(compare(new TestContext(), example(version === 3 ? 4 : 0, later))).toEqual({ end: 'refused' })
    })
})

describe('chunks', () => {
  const setup = new TestContext({ packetBytes: wide.packetBytes, packetBytesBeforeConnect: wide.packetBytes })

  /** The decoded packets of a vector that arrives in these chunks. */
  function outcome(vector: Vector, chunks: readonly Uint8Array[]): string {
    const line = setup.open(vector.version === 0 ? undefined : vector.version).feed(...chunks)
    const { readings, ends, fault, stream } = line
    if (ends === 0) line.connection.closed()
    return JSON.stringify([readings, ends, fault?.message, stream.bytes.toString('hex')])
  }

  function everyCut(vector: Vector, cuts: Iterable<number>): void {
    const whole = outcome(vector, [vector.bytes])
    for (const cut of cuts)
      if (outcome(vector, cutAt(vector.bytes, [cut])) !== whole) expect.fail(`${vector.name} differs, cut at ${cut}`)
  }

  const everywhere = ({ bytes }: Vector): number[] => Array.from(bytes, (_, at) => at)

  test('each vector gives the same result when split in two at any byte', () => {
    for (const vector of corpus) everyCut(vector, everywhere(vector))
    for (const { version, example: text } of stricter)
      everyCut(example(version, text), everywhere(example(version, text)))
  })

  test('each vector gives the same result byte by byte', () => {
    for (const vector of corpus)
      expect(outcome(vector, cutAt(vector.bytes, everywhere(vector))), vector.name).toBe(
        outcome(vector, [vector.bytes]),
      )
  })

  test('large vectors give the same result when split near their ends', () => {
    for (const vector of largeVectors()) {
      const { length } = vector.bytes
      const edges = [...Array(bySize(3, 12)).keys()]
      everyCut(vector, [...edges, length >> 1, ...edges.map((edge) => length - 1 - edge)])
    }
  })

  test('consecutive packets give the same result when split in three at any positions', () => {
    for (const version of [3, 4, 5] as const) {
      const some = corpus.filter((it) => it.version === version && it.bytes.length < 24 && !/DISCONNECT/.test(it.name))
      const bytes = Buffer.concat(some.slice(0, 12).map((vector) => vector.bytes))
      const vector = { name: `v${version} together`, version, bytes }
      const whole = outcome(vector, [bytes])
      expect((JSON.parse(whole) as unknown[])[1]).toBe(0)
      for (let first = 0; first < bytes.length; first++)
        for (let second = first; second < bytes.length; second++)
          if (outcome(vector, cutAt(bytes, [first, second])) !== whole)
            expect.fail(`${vector.name} differs, cut at ${first} and ${second}`)
    }
  })

  test('all vectors in one stream give the same result when split in two at any position', () => {
    for (const version of [3, 4, 5] as const) {
      const some = corpus.filter((it) => it.version === version && !/DISCONNECT/.test(it.name))
      const vector = { name: `v${version} all`, version, bytes: Buffer.concat(some.map(({ bytes }) => bytes)) }
      everyCut(
        vector,
        everywhere(vector).filter((at) => bySize(false, true) || at % 3 === version % 3),
      )
    }
  })
})
