// @run slow alone
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import mqttPacket from 'mqtt-packet'
import { expect, test } from 'vitest'
import type { ByteStream } from '../../../src/base/host.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { connectPacket } from '../../support/raw.ts'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void
/**
 * The tables of the broker double their size, so twice this number fills them to the same degree. Readings of the same heap differ
 * by up to a page of 256 KiB, which is 13 bytes for each of these clients.
 */
const clients = 20_000

function heldBytes(): number {
  // Buffers are freed in the background, and the second collection waits for that.
  collect()
  collect()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}

/** Shared by all clients, so that only the memory of the broker counts. */
const stream: ByteStream = {
  remote: '192.0.2.1:1',
  tryWrite: (_bytes, length) => length,
  write: () => expect.fail('the socket takes everything at once'),
  pause() {},
  end() {},
  destroy() {},
}

function bytesOfClient(isListed: boolean): number {
  const server = new InProcessBroker()
  const { devices } = server.broker
  if (!isListed) devices.disable()
  const connectFrom = (first: number): void => {
    for (let at = first; at < first + clients; at++) {
      server.nowMs += 0.01
      const connect = mqttPacket.generate(connectPacket(4, { clientId: `device-${at}`, keepalive: 60 }))
      const connection = server.broker.accept(stream)
      connection.data(connect.subarray(0, 5))
      connection.data(connect.subarray(5))
      server.runTurns()
    }
    finish(devices.refresh())
  }
  // The first clients also cause compiled code, and fill the log of events.
  connectFrom(0)
  const before = heldBytes()
  connectFrom(clients)
  const bytes = (heldBytes() - before) / clients
  expect(server.broker.sessions.online).toBe(2 * clients)
  expect(devices.bytes > 0).toBe(isListed)
  return bytes
}

test('an idle client needs less than 1,250 bytes besides its socket, and less than 500 more in the list of devices', () => {
  const unlisted = bytesOfClient(false)
  expect(unlisted).toBeLessThan(1250)
  expect(bytesOfClient(true) - unlisted).toBeLessThan(500)
})
