import net from 'node:net'
import type { HostPort } from '../../../base/util/host-port.ts'
import type { BenchClient } from './client.ts'
import type { BenchSocket } from './sender.ts'

/** Connections of one source address: the kernel has about 28,000 ports for each. */
const perSource = 20_000

/** Opens a connection, passes it to `attach`, and its data to the returned client. */
export type Dial = (index: number, attach: (socket: BenchSocket) => BenchClient) => void

// All sockets read into one buffer. An incomplete frame is copied in front of the next bytes of its connection, so
// that frames are always contiguous and reads allocate nothing.
//
//   | headroom: … rest of a frame | bytes just read |
const headroomBytes = 1 << 17
const readBytes = 1 << 18

/** @param flushed called when a write has been passed to the kernel */
export function tcpDial(address: HostPort, flushed: () => void): Dial {
  const buffer = Buffer.allocUnsafeSlow(headroomBytes + readBytes)
  const reading = buffer.subarray(headroomBytes)
  const local = net.isIP(address.host) === 4 && address.host.startsWith('127.')

  return (index, attach) => {
    let rest: Buffer | undefined
    const receive = (count: number): boolean => {
      const end = headroomBytes + count
      if (rest !== undefined && rest.length > headroomBytes) {
        const joined = Buffer.concat([rest, reading.subarray(0, count)])
        rest = copyRest(joined, client.receive(joined, 0, joined.length), joined.length)
      } else {
        const from = headroomBytes - (rest?.length ?? 0)
        if (rest) buffer.set(rest, from)
        rest = copyRest(buffer, client.receive(buffer, from, end), end)
      }
      return true
    }
    const source = Math.floor(index / perSource)
    const socket = net.connect({
      ...address,
      noDelay: true,
      ...(local && source > 0 ? { localAddress: `127.0.0.${source + 1}` } : {}),
      onread: { buffer: reading, callback: receive },
    })
    const client = attach({
      write: (bytes) => void socket.write(bytes, flushed),
      get pendingBytes() {
        return socket.writableLength
      },
      end: (bytes) => void socket.end(bytes),
      close: () => socket.destroy(),
    })
    let why = 'it closed the connection'
    socket.on('connect', () => client.open())
    socket.on('error', (error: NodeJS.ErrnoException) => (why = explain(error, address)))
    socket.on('close', () => client.closed(why))
  }
}

function copyRest(bytes: Buffer, from: number, to: number): Buffer | undefined {
  return from === to ? undefined : Buffer.from(bytes.subarray(from, to))
}

function explain(error: NodeJS.ErrnoException, { host, port }: HostPort): string {
  switch (error.code) {
    case 'ECONNREFUSED':
      return `nothing is listening on ${host}:${port}`
    case 'EMFILE':
      return 'this process has reached its open file limit: raise `ulimit -n`'
    default:
      return error.message
  }
}
