import { BlockList } from 'node:net'

/** Addresses and networks (`10.0.0.0/8`, `2001:db8::/32`). An IPv4 address and its mapped form (`::ffff:10.0.0.1`) are equal. */
export class AddressRanges {
  readonly entries: readonly string[]
  readonly #list = new BlockList()

  /** @throws when an entry is neither an address nor a network */
  constructor(entries: readonly string[]) {
    this.entries = entries
    for (const entry of entries) {
      const [address = '', bits] = entry.split('/')
      if (bits === undefined) this.#list.addAddress(address, familyOf(address))
      else this.#list.addSubnet(address, Number(bits), familyOf(address))
    }
  }

  has(address: string): boolean {
    return this.entries.length > 0 && this.#list.check(address, familyOf(address))
  }
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return address.includes(':') ? 'ipv6' : 'ipv4'
}
