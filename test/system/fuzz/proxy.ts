// Gives odd and damaged PROXY headers with certificates to the decoder.
import { deepStrictEqual, ok } from 'node:assert'
import { ProxyHeader, type ProxyReading } from '../../../src/base/platform/net/proxy-header.ts'
import { field, headerWith, nameField, sslField } from '../../support/proxy-headers.ts'
import { SeededRandom } from '../../support/random.ts'

const names = ['meter', '', 'zähler 7', 'a\0b', '\uFEFFmeter', 'x'.repeat(300)]

export function fuzzProxy(frames: number, seed: number) {
  const random = new SeededRandom(seed)
  const outcomes = new Set<string>()
  try {
    for (let count = 0; count < frames; count++) outcomes.add(checkHeader(random))
    return { frames, outcomes, fault: undefined }
  } catch (error) {
    return { frames, outcomes, fault: (error as Error).stack }
  }
}

/** @returns the kind of result */
function checkHeader(random: SeededRandom): string {
  const client = random.pick([7, 5, random.below(256)])
  const verify = random.once(3) ? 2 ** random.below(32) : 0
  const name = random.pick(names)
  const others = (): Buffer[] => (random.once(2) ? [field(random.pick([0x04, 0x21, 0x23]), 'TLSv1.3')] : [])
  const header = headerWith(...others(), sslField(client, verify, ...others(), nameField(name), ...others()))
  const isVerified = client % 2 === 1 && client % 8 > 1 && verify === 0
  deepStrictEqual(nameIn(read([header])), isVerified ? name : undefined, `the name in ${header.toString('hex')}`)

  do header[14 + random.below(header.length - 14)] = random.pick([0, 1, 5, 0x20, 0x22, random.below(256)])
  while (random.once(2))
  const hex = header.toString('hex')
  const cut = random.below(header.length)
  const reading = read([header])
  const inPieces = read([header.subarray(0, cut), header.subarray(cut)])
  deepStrictEqual({ ...inPieces, rest: undefined }, { ...reading, rest: undefined }, `${hex}, divided at ${cut}`)
  if (reading.kind !== 'read') return reading.kind === 'fault' ? reading.why.replace(/\d{3,}/, 'N') : 'incomplete'
  const found = nameIn(reading)
  if (found === undefined) return Object.keys(reading.tls ?? {})[0] ?? 'no certificate'
  ok(header.includes(nameField(found)), `${hex} does not contain the name ${found}`)
  return 'a name'
}

function read(pieces: readonly Buffer[]): ProxyReading {
  const decoder = new ProxyHeader(true)
  let reading: ProxyReading = { kind: 'more' }
  for (const piece of pieces) if (reading.kind === 'more') reading = decoder.receive(piece)
  return reading
}

function nameIn(reading: ProxyReading): string | undefined {
  return reading.kind === 'read' ? reading.tls?.certificate?.subject.CN : undefined
}
