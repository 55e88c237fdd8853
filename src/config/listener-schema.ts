import { z } from 'zod'
import { AddressRange } from '../access/address-range.ts'
import type { Durability } from '../store/port.ts'
import { parsedText } from '../api/fields.ts'
import { parseAddress } from './listener.ts'
import { fileName, flag, object } from './schema-parts.ts'
import { isOrigin, originShape } from './origins.ts'

// The strictest first.
const durabilities: readonly Durability[] = ['replicated', 'fsync', 'os', 'memory']

export const durability = z.enum(durabilities, `must be ${durabilities.join(', ')}`)
const offByDefault = flag.default(false)

export const address = parsedText('must be an address like tcp://127.0.0.1:1883', (text) => {
  const parsed = parseAddress(text)
  if (typeof parsed === 'string') throw new Error(parsed)
  return parsed
})

const hostName = 'must be a host name like mqtt.example.com, or *.example.com'
const host = z
  .string(hostName)
  .regex(/^(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*$/i, hostName)
  .transform((name) => name.toLowerCase())

const keyPair = {
  cert: fileName.describe('Certificate and its chain (PEM).'),
  key: fileName.describe('Private key of the certificate (PEM).'),
  passphraseFile: fileName.optional().describe('File with the passphrase of an encrypted key.'),
}

const sni = object(
  {
    hosts: z
      .array(host, 'must be a list')
      .min(1, 'must list a host name')
      .describe('Host names for which clients get this certificate. `*.` at the beginning stands for one label.'),
    ...keyPair,
  },
  'a map with hosts, cert and key',
)

const tls = object(
  {
    ...keyPair,
    ca: fileName.optional().describe('Authorities whose client certificates are accepted (PEM).'),
    requestCert: offByDefault.describe('Requires a certificate from every client. Needs `ca`.'),
    crl: z
      .array(fileName, 'must be a list')
      .min(1, 'must list a file, or be left out')
      .optional()
      .describe('Revocation lists (PEM), one of each authority in the chain. Needs `requestCert`.'),
    sni: z
      .array(sni, 'must be a list')
      .optional()
      .describe('Further certificates, selected by the host name that a client asks for.'),
  },
  'a map with cert and key',
)

const peers = 'must be an address like 10.0.0.1, or a network like 10.0.0.0/8'
const peer = z.string(peers).refine((text) => isNetwork(text), peers)
const origin = z.string(originShape).refine((text) => isOrigin(text), originShape)

export const listenerSchema = object(
  {
    url: address.describe(
      '`tcp://`, `tls://`, `ws://` or `wss://`, then host, port and for WebSocket the only accepted path (default: any). Port 0 takes a free one.',
    ),
    tls: tls.optional().describe('Certificates. Required for `tls://` and `wss://`.'),
    allowAnonymous: offByDefault.describe(
      'Accepts clients without user name, password and certificate although `auth` is configured.',
    ),
    durability: durability
      .optional()
      .describe('Durability of what clients publish here. Default: the general `durability`.'),
    proxy: z
      .array(peer, 'must be a list')
      .min(1, 'must list a peer, or be left out')
      .optional()
      .describe(
        'Addresses and networks of proxies. They must send the address of each client in a PROXY header or `X-Forwarded-For`.',
      ),
    origins: z
      .array(origin, 'must be a list')
      .optional()
      .describe(
        'Origins of web pages that may open a WebSocket here; `*` allows all. Default: pages from the host that the request names.',
      ),
  },
  'a map with a url',
)
export type FileListener = z.output<typeof listenerSchema>

function isNetwork(text: string): boolean {
  // Without a zone, and without leading zeros in the length.
  return !/%|\/0\d/.test(text) && AddressRange.parse(text) !== undefined
}
