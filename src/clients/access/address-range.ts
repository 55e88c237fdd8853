import { hasTextAt } from '../../base/message/text.ts'
import { parseV4, parseV6 } from '../connections/address.ts'

/**
 * An address or a network (`10.0.0.0/8`, `2001:db8::/32`). An IPv4-mapped address (`::ffff:10.0.0.1`) counts as the IPv4
 * address.
 */
export class AddressRange {
  readonly #groups: readonly number[]
  /** Bits of a group: 8 in an IPv4 address, 16 in an IPv6 address. */
  readonly #width: 8 | 16
  readonly #bits: number
  /** Begin of the text of all addresses in the range: `10.1.` for 10.1.0.0/20. Empty for IPv6. */
  readonly #prefix: string

  private constructor(groups: readonly number[], bits: number) {
    this.#groups = groups
    this.#width = groups.length === 4 ? 8 : 16
    this.#bits = bits
    const whole = groups.slice(0, Math.floor(bits / 8)).join('.')
    this.#prefix = bits < 8 || this.#width === 16 ? '' : whole + (bits === 32 ? ':' : '.')
  }

  /** @returns undefined when the text is neither an address nor a network */
  static parse(text: string): AddressRange | undefined {
    const [address = '', length, ...more] = text.split('/')
    const v4 = parseV4(address)
    const groups = v4 ?? parseV6(address)
    const longest = v4 ? 32 : 128
    const bits = length === undefined ? longest : /^[0-9]{1,3}$/.test(length) ? Number(length) : Infinity
    if (!groups || more.length > 0 || bits > longest) return undefined
    if (v4 || bits < 96 || groups.slice(0, 6).some((group, at) => group !== (at === 5 ? 0xffff : 0)))
      return new AddressRange(groups, bits)
    return new AddressRange(
      groups.slice(6).flatMap((group) => [group >> 8, group & 255]),
      bits - 96,
    )
  }

  /**
   * Lists call it for each client, so most IPv4 addresses are only compared as texts.
   * @param remote an address followed by a colon and a port, as `ByteStream.remote`
   */
  has(remote: string): boolean {
    const isMapped = remote.charCodeAt(0) === colon && hasTextAt(remote, mappedPrefix, 0) && remote.includes('.')
    const start = isMapped ? mappedPrefix.length : 0
    if (!hasTextAt(remote, this.#prefix, start)) return false
    const isV4 = isMapped || remote.includes('.')
    if (isV4 !== (this.#width === 8)) return false
    if (isV4 && this.#bits % 8 === 0) return true
    const address = remote.slice(start, remote.lastIndexOf(':'))
    const groups = isV4 ? parseV4(address) : parseV6(address)
    return groups !== undefined && this.#matches(groups)
  }

  #matches(groups: readonly number[]): boolean {
    for (let at = 0, left = this.#bits; left > 0; at++, left -= this.#width) {
      const unused = Math.max(0, this.#width - left)
      if (groups[at]! >> unused !== this.#groups[at]! >> unused) return false
    }
    return true
  }
}

const mappedPrefix = '::ffff:'
const colon = 0x3a
