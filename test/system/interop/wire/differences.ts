import type { Packet } from 'mqtt-packet'
import type { Recording } from './brokers.ts'
import { type Recorder, transports } from './recorder.ts'

/** A difference that occurs in more situations is a general one, and its row does not name them. */
const maxNamedSituations = 4

/**
 * Compares the recordings of the same runs.
 * @returns for each difference, the first three cells of its row in the manual
 */
export function differences(mosquitto: readonly Recording[], godwit: readonly Recording[]): string[] {
  const places = new Map<string, Recording[]>()
  for (const [at, theirs] of mosquitto.entries())
    for (const pair of compare(theirs.client, godwit[at]!.client)) {
      if (pair.flat().length === 0) continue
      const cells = pair.map((parts) => parts.join(', ') || 'nothing').join(' | ')
      places.set(cells, [...(places.get(cells) ?? []), theirs])
    }
  return [...places].map(([cells, recordings]) => `${describePlaces(recordings)} | ${cells}`)
}

/** What only Mosquitto has sent, and what only godwit has sent. */
type Pair = readonly [string[], string[]]

function* compare(theirs: Recorder, ours: Recorder): Generator<Pair> {
  yield withoutCommonEnds(theirs.packets.map(describePacket), ours.packets.map(describePacket))
  yield withoutCommonEnds([...theirs.boundaries].sort(), [...ours.boundaries].sort())
  yield withoutCommonEnds(theirs.ending, ours.ending)
  for (const [at, packet] of ours.packets.entries()) {
    const other = theirs.packets[at]
    if (other?.cmd !== packet.cmd) continue
    for (const name of Object.keys({ ...propertiesOf(other), ...propertiesOf(packet) }))
      yield withoutCommonEnds(describeProperty(other, name), describeProperty(packet, name))
  }
}

function withoutCommonEnds(a: string[], b: string[]): Pair {
  if (a.length > 0 && a[0] === b[0]) return withoutCommonEnds(a.slice(1), b.slice(1))
  if (a.length > 0 && a.at(-1) === b.at(-1)) return withoutCommonEnds(a.slice(0, -1), b.slice(0, -1))
  return [a, b]
}

function describePacket(packet: Packet): string {
  const words = [packet.cmd.toUpperCase()]
  if (packet.messageId !== undefined) words.push(`#${packet.messageId}`)
  if (packet.cmd === 'publish') {
    words.push(packet.topic.replace(/^run\d+/, 't'), `QoS ${packet.qos}`)
    if (packet.dup) words.push('DUP')
    if (packet.retain) words.push('RETAIN')
  }
  if (packet.cmd === 'connack' && packet.sessionPresent) words.push('session present')
  const { reasonCode, returnCode, granted } = packet as { reasonCode?: number; returnCode?: number; granted?: number[] }
  for (const code of granted ?? [reasonCode ?? returnCode])
    if (code) words.push(code < 16 ? String(code) : `0x${code.toString(16).toUpperCase()}`)
  return words.join(' ')
}

function propertiesOf(packet: Packet): Record<string, unknown> {
  return (packet as { properties?: Record<string, unknown> }).properties ?? {}
}

function describeProperty(packet: Packet, name: string): string[] {
  const value = propertiesOf(packet)[name]
  if (value === undefined) return []
  // The default of the maximum depends on the memory of the machine.
  return [
    name === 'reasonString' || name === 'maximumPacketSize' ? `\`${name}\`` : `\`${name}\` ${JSON.stringify(value)}`,
  ]
}

function describePlaces(recordings: readonly Recording[]): string {
  const situations = [...new Set(recordings.map(({ situation }) => situation))]
  if (situations.length > maxNamedSituations) return `many${describeScope(recordings)}`
  return situations
    .map((name) => name + describeScope(recordings.filter(({ situation }) => situation === name)))
    .join(', ')
}

/** Names the version and the transports, unless the recordings have all of them. */
function describeScope(recordings: readonly Recording[]): string {
  const versions = new Set(recordings.map(({ version }) => (version === 4 ? 'MQTT 3.1.1' : 'MQTT 5')))
  const used = new Set(recordings.map(({ transport }) => transport))
  const scope = [...(versions.size === 1 ? versions : []), ...(used.size < transports.length ? used : [])]
  return scope.length === 0 ? '' : ` (${scope.join(', ')})`
}
