/** Leading zeros are refused: "010" means 8 to some programs and 10 to others. */
const v4Pattern = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){3}(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/

/** The address in `ADDRESS:PORT`. */
export function hostOf(remote: string): string {
  return remote.slice(0, Math.max(0, remote.lastIndexOf(':')))
}

/**
 * The key under which an address counts for rate limits: an IPv4 address, or the /64 network of an IPv6 address, as one
 * client can use all addresses of its network. An IPv4-mapped address counts as the IPv4 address. All invalid addresses
 * share one key.
 */
export function addressKey(address: string): string {
  if (v4Pattern.test(address)) return address
  const groups = parseV6(address)
  if (groups === undefined) return 'unknown'
  const network = groups.slice(0, 4).map((group) => group.toString(16))
  return mappedV4(groups) ?? `${network.join(':')}::/64`
}

/** Whether the address is a loopback address. */
export function isLoopbackAddress(address: string): boolean {
  if (v4Pattern.test(address)) return address.startsWith('127.')
  const groups = parseV6(address)
  if (groups?.every((group, at) => group === (at === 7 ? 1 : 0))) return true
  return groups !== undefined && mappedV4(groups)?.startsWith('127.') === true
}

/** The four numbers of an IPv4 address; undefined when it is invalid. */
export function parseV4(text: string): readonly number[] | undefined {
  return v4Pattern.test(text) ? text.split('.').map(Number) : undefined
}

/** The eight groups of an IPv6 address (RFC 4291, 2.2) without its zone; undefined when it is invalid. */
export function parseV6(text: string): readonly number[] | undefined {
  // The longest form has six groups and an IPv4 address. The zone is the name of a network interface.
  if (text.length > 45 + 1 + 64) return undefined
  const zone = text.indexOf('%')
  const bare = zone < 0 ? text : text.slice(0, zone)
  const halves = bare.split('::')
  if (halves.length > 2) return undefined
  const [head, tail] = halves.map((half, at) => groupsOf(half, at === halves.length - 1))
  if (head === undefined) return undefined
  if (halves.length === 1) return head.length === 8 ? head : undefined
  // "::" replaces at least one group.
  if (tail === undefined || head.length + tail.length > 7) return undefined
  return [...head, ...new Array<number>(8 - head.length - tail.length).fill(0), ...tail]
}

function groupsOf(half: string, last: boolean): number[] | undefined {
  if (half === '') return []
  const groups: number[] = []
  const parts = half.split(':')
  for (const [at, part] of parts.entries()) {
    if (/^[0-9a-f]{1,4}$/i.test(part)) groups.push(parseInt(part, 16))
    else {
      // The last two groups can be written as an IPv4 address.
      const v4 = last && at === parts.length - 1 ? parseV4(part) : undefined
      if (v4 === undefined) return undefined
      groups.push(v4[0]! * 256 + v4[1]!, v4[2]! * 256 + v4[3]!)
    }
  }
  return groups
}

/** The IPv4 address in `::ffff:1.2.3.4` (RFC 4291, 2.5.5.2). */
function mappedV4(groups: readonly number[]): string | undefined {
  if (!isMappedV4(groups)) return undefined
  const [high, low] = [groups[6]!, groups[7]!]
  return [high >> 8, high & 255, low >> 8, low & 255].join('.')
}

/** The one spelling of an address or range: `10.1.2.3/8` is `10.0.0.0/8`, `::FFFF:1.2.3.4` is `1.2.3.4`. Undefined: it is invalid. */
export function networkOf(text: string): string | undefined {
  const network = parseNetwork(text)
  return network && networkText(network)
}

/** IPv4 addresses are mapped to `::ffff:0:0/96` (RFC 4291, 2.5.5.2). */
export interface Network {
  readonly groups: readonly number[]
  readonly bits: number
}

const mappedGroups = [0, 0, 0, 0, 0, 0xffff]

export function isMappedV4(groups: readonly number[]): boolean {
  return mappedGroups.every((group, at) => groups[at] === group)
}

export function parseNetwork(text: string): Network | undefined {
  const [address = '', length, ...more] = text.split('/')
  const v4 = parseV4(address)
  const groups = v4 ? [...mappedGroups, v4[0]! * 256 + v4[1]!, v4[2]! * 256 + v4[3]!] : parseV6(address)
  const bits = length === undefined ? 128 : /^[0-9]{1,3}$/.test(length) ? Number(length) + (v4 ? 96 : 0) : Infinity
  return groups && more.length === 0 && bits <= 128 ? { groups, bits } : undefined
}

export function networkText({ groups, bits }: Network): string {
  const kept = groups.map((group, at) => group & ~(0xffff >> Math.max(0, Math.min(16, bits - 16 * at))))
  const isV4 = isMappedV4(kept)
  const length = bits === 128 ? '' : `/${isV4 ? bits - 96 : bits}`
  if (isV4) return mappedV4(kept)! + length
  const whole = kept.map((group) => group.toString(16)).join(':')
  return whole.replace(/(^|:)0(:0)+(:|$)/, '::') + length
}
