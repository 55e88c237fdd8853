import { readFileSync } from 'node:fs'
import { type AddressInfo, createServer, isIPv4 } from 'node:net'
import { attempt } from '../../util/attempt.ts'
import { listening } from './sockets.ts'

/** The bit of `CAP_NET_BIND_SERVICE`. */
const bindCapability = 1n << 10n

/**
 * The IP address to which a listener on `host` would bind. It tries a free port, so a running broker does not interfere.
 * @throws the system's error, with `code`
 */
export async function boundAddressOf(host: string): Promise<string> {
  const server = createServer((socket) => socket.destroy())
  await listening(server, { host, port: 0 })
  const { address } = server.address() as AddressInfo
  await new Promise((resolve) => server.close(resolve))
  return address
}

/** Whether listeners on these IP addresses cannot share a port. Only Linux reserves all addresses for a wildcard. */
export function addressesOverlap(one: string, other: string): boolean {
  const covers = (wide: string, narrow: string): boolean => wide === '::' || (wide === '0.0.0.0' && isIPv4(narrow))
  return one === other || (process.platform === 'linux' && (covers(one, other) || covers(other, one)))
}

/** Whether Linux denies this port to the effective user. */
export function isPortDenied(port: number): boolean {
  const read = (file: string): string => attempt(() => readFileSync(file, 'utf8')) ?? ''
  const capabilities = /^CapEff:\s*(\w+)/m.exec(read('/proc/self/status'))?.[1]
  if (port === 0 || capabilities === undefined || (BigInt(`0x${capabilities}`) & bindCapability) !== 0n) return false
  return port < Number(read('/proc/sys/net/ipv4/ip_unprivileged_port_start') || 1024)
}
