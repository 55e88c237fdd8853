import { isIPv4 } from 'node:net'
import { tryListening } from './sockets.ts'
import { tryReadText } from '../files/file-system.ts'

/** The bit of `CAP_NET_BIND_SERVICE`. */
const bindCapability = 1n << 10n

/**
 * The IP address to which a listener on `host` would bind. It tries a free port, so a running broker does not interfere.
 * @throws the system's error, with `code`
 */
export function boundAddressOf(host: string): Promise<string> {
  return tryListening(host, 0)
}

/** Whether listeners on these IP addresses cannot share a port. Only Linux reserves all addresses for a wildcard. */
export function addressesOverlap(one: string, other: string): boolean {
  const covers = (wide: string, narrow: string): boolean => wide === '::' || (wide === '0.0.0.0' && isIPv4(narrow))
  return one === other || (process.platform === 'linux' && (covers(one, other) || covers(other, one)))
}

/** Whether Linux denies this port to the effective user. */
export function isPortDenied(port: number): boolean {
  const capabilities = /^CapEff:\s*(\w+)/m.exec(tryReadText('/proc/self/status') ?? '')?.[1]
  if (port === 0 || capabilities === undefined || (BigInt(`0x${capabilities}`) & bindCapability) !== 0n) return false
  return port < Number(tryReadText('/proc/sys/net/ipv4/ip_unprivileged_port_start') || 1024)
}
