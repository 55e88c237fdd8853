import { z } from 'zod'
import { parsedText } from '../../admin/api/fields.ts'
import { type HostPort, parseHostPort } from '../../base/util/host-port.ts'
import { orThrow } from './schema-parts.ts'

export const defaultAdminPort = 18_083

export interface AdminAddress extends HostPort {
  /** The listener is on all IPv4 addresses, and serves only clients of the local network. */
  readonly lan?: true
}

const rule = 'must be an address like 127.0.0.1:18083, lan, lan:PORT or off'

/** The value of `admin.listen`. */
export const adminListen = z
  .union([z.literal('off'), parsedText(rule, parseAdminAddress)], rule)
  .describe(
    'Address of the REST API (admin listener), or `lan`, `lan:PORT` or `off`. `lan` listens on all IPv4 ' +
      'addresses, but serves only clients with private, shared, link-local or loopback addresses. If the ' +
      'default port is in use, the broker picks a free one. If a configured port is in use, including that ' +
      'of `lan`, the broker does not start.',
  )

function parseAdminAddress(text: string): AdminAddress {
  const address = orThrow(parseHostPort(/^lan$/i.test(text) ? `lan:${defaultAdminPort}` : text))
  return address.host.toLowerCase() === 'lan' ? { host: '0.0.0.0', port: address.port, lan: true } : address
}
