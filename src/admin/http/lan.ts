import { machine } from '../../base/platform/machine.ts'
import { AddressRanges } from '../../base/platform/net/address-ranges.ts'
import { hostOf } from '../../clients/connections/address.ts'
import { AdminProblem } from './problem.ts'

// The addresses of `admin.listen: lan`, none of which is routed on the Internet.

/** In the order in which a link prefers them: private (RFC 1918), shared (RFC 6598) and link-local (RFC 3927). */
const networks = [['192.168.0.0/16', '10.0.0.0/8', '172.16.0.0/12'], ['100.64.0.0/10'], ['169.254.0.0/16']].map(
  (texts) => new AddressRanges(texts),
)
const loopback = new AddressRanges(['127.0.0.0/8'])

/** @param remote an address followed by a colon and a port */
export function isInLan(remote: string): boolean {
  const address = hostOf(remote)
  return loopback.has(address) || rankOf(address) >= 0
}

function rankOf(address: string): number {
  return networks.findIndex((ranges) => ranges.has(address))
}

export const outsideLan = new AdminProblem(
  403,
  'address',
  'with admin.listen: lan, this listener serves only clients with private, shared or link-local addresses',
  { connection: 'close' },
)

/** Bridges of containers and virtual machines have private addresses that no other machine reaches. */
const virtualInterface = /^(docker|br-|veth|virbr|hassio|podman|cni|flannel|lx[cd]br|incusbr|vmnet|vboxnet)/i

/**
 * The address at which other machines of the network reach this one. A name would need mDNS on both.
 * @param interfaces their addresses by name. They are read for each call, as DHCP can assign one after the start
 */
export function lanAddress(interfaces = machine.interfaces()): string | undefined {
  return [...interfaces]
    .flatMap(([name, addresses]) => (virtualInterface.test(name) ? [] : addresses))
    .map((address) => ({ address, rank: rankOf(address) }))
    .filter(({ rank }) => rank >= 0)
    .sort((a, b) => a.rank - b.rank)[0]?.address
}
