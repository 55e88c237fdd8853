import { expect, test, vi } from 'vitest'
import type { ByteStream, Clock } from '../../../src/base/host.ts'
import { BridgeLink, type BridgeLinkEvents } from '../../../src/outputs/bridges/link.ts'

const connack = '2003000000'

test.each([
  ['a reason code', 'b00400010000'],
  ['no reason code', 'b003000100'],
  ['the format of MQTT 3.1.1', 'b0020001'],
])('an MQTT 5 bridge accepts an UNSUBACK with %s', (_, unsuback) => {
  const ignore = (): void => {}
  const stream = { write: ignore, destroy: ignore } as unknown as ByteStream
  const clock = { now: () => 0, endOfTurn: ignore } as unknown as Clock
  const subscribed = vi.fn<BridgeLinkEvents['subscribed']>()
  const ended = vi.fn<BridgeLinkEvents['ended']>()
  const events = { connack: ignore, incoming: ignore, acknowledged: ignore, pinged: ignore, subscribed, ended }
  const link = new BridgeLink(stream, { cmd: 'connect', clientId: 'b', protocolVersion: 5 }, clock, events)
  link.data(Buffer.from(connack + unsuback, 'hex'))
  expect([ended.mock.calls, subscribed.mock.calls]).toEqual([[], [[0]]])
})
