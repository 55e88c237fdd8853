import type { ByteStream } from '../base/host.ts'
import { remedies } from '../base/message/remedies.ts'
import type { StreamSource } from '../base/platform/net/given-streams.ts'
import { isLoopbackAddress } from '../clients/connections/address.ts'
import { isOriginAllowed } from './config/origins.ts'

/** Who may connect through a server of the host program. */
export interface GivenStreamRules {
  /** Clients must log in, or `allowPublic` is set. */
  readonly acceptsOtherMachines: boolean
  /** As for a listener. */
  readonly origins?: readonly string[] | undefined
  readonly proxy?: readonly string[] | undefined
}

/** The address of a listener is checked at the start. That of the program's server is not known, so each client is checked. */
export function denialOf(
  { acceptsOtherMachines, origins }: GivenStreamRules,
  { address, headers }: StreamSource,
): ByteStream['denial'] {
  const isLocal = address !== undefined && isLoopbackAddress(address)
  if (!isLocal && !acceptsOtherMachines)
    return {
      why: 'clients from other machines, or without a known address, must authenticate',
      remedy: remedies.givenStream,
    }
  const origin = headers?.['origin']?.toString()
  if (origin === undefined) return undefined
  const allowsOn = (host: string): boolean => isOriginAllowed({ origins, host }, origin, headers!['host']?.toString())
  if ((isLocal && allowsOn('localhost')) || (acceptsOtherMachines && allowsOn('0.0.0.0'))) return undefined
  return { why: `pages from ${origin} may not connect: origins does not list it`, remedy: remedies.givenOrigin }
}
