import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type ListenOptions, type Server } from 'node:net'

/** Resolves when the server listens. Rejects with the system's error. */
export async function listening(server: Server, options: ListenOptions): Promise<void> {
  await once(server.listen(options), 'listening')
}

/** Why a connection to a Unix socket fails; undefined: a process is listening on it. */
export async function connectError(path: string): Promise<NodeJS.ErrnoException | undefined> {
  const socket = connect({ path })
  try {
    await once(socket, 'connect')
    return undefined
  } catch (error) {
    return error as NodeJS.ErrnoException
  } finally {
    socket.destroy()
  }
}

/** Splits `127.0.0.1:7001` or `[::1]:7001` into options for `connect`. */
export function splitAddress(address: string): { host: string; port: number } {
  const colon = address.lastIndexOf(':')
  return { host: address.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(address.slice(colon + 1)) }
}

/** The descriptor of a socket or server, to which Node.js has no public way. It is -1 when that is closed, and on Windows. */
export function descriptorOf(socket: object): number {
  return (socket as { _handle?: { fd?: number } | null })._handle?.fd ?? -1
}

/** Opens a port and closes it again. @returns the IP address to which it was bound @throws the system's error, with `code` */
export async function tryListening(host: string, port: number): Promise<string> {
  const server = createServer((socket) => socket.destroy())
  await listening(server, { host, port })
  const { address } = server.address() as AddressInfo
  await new Promise((resolve) => server.close(resolve))
  return address
}
