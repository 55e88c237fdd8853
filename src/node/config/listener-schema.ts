import { z } from 'zod'
import { maxPartitions } from '../../destinations/definition.ts'
import type { Durability } from '../../store/port.ts'
import { parsedText, wholeNumber } from '../../admin/api/fields.ts'
import { listenerAuthSchema } from './auth-schema.ts'
import { parseHostPort } from '../../base/util/host-port.ts'
import { parseAddress } from './listener.ts'
import { fileName, flag, nonEmptyText, object } from './schema-parts.ts'
import { isNetwork, networkShape } from './networks.ts'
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

export const maxConnections = wholeNumber(0, 2 ** 31)

const modeRule = "must be three octal digits like '660'"
// YAML reads 660 and 0660 as a decimal number with the same digits.
const socketMode = z
  .union([z.string(), z.int()], modeRule)
  .refine((mode) => /^0?[0-7]{3}$/.test(String(mode)), modeRule)
  .transform((mode) => parseInt(String(mode), 8))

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

const hintRule = 'must have at most 128 bytes'
const psk = object(
  {
    file: fileName.describe(
      'File with a line `IDENTITY:KEY` for each client, as the `psk_file` of Mosquitto. Keys are hexadecimal.',
    ),
    hint: nonEmptyText
      .refine((text) => Buffer.byteLength(text) <= 128, hintRule)
      .optional()
      .describe('Text by which a TLS 1.2 client can choose its key. A change needs a restart. Default: none.'),
  },
  'a map with a file',
)

const tls = object(
  {
    ...keyPair,
    cert: fileName.optional().describe('Certificate and its chain (PEM). Required without `psk`.'),
    key: fileName.optional().describe('Private key of the certificate (PEM). Required with `cert`.'),
    psk: psk
      .optional()
      .describe('Pre-shared keys (TLS-PSK), with which a client connects without any certificate. See `auth.psk`.'),
    ca: z
      .union([fileName, z.array(fileName).min(1, 'must list a file')], 'must be a file name, or a list of them')
      .optional()
      .describe('Authorities whose client certificates are accepted (PEM): a file, or a list of files.'),
    minVersion: z
      .literal(['1.2', '1.3', 1.2, 1.3], 'must be 1.2 or 1.3')
      .optional()
      .meta({
        type: ['string', 'number'],
        description: 'Oldest version of TLS that is accepted: 1.2 (default) or 1.3.',
      }),
    ciphers: nonEmptyText
      .optional()
      .describe(
        'Cipher suites for TLS 1.2, in the syntax of OpenSSL. Default: ECDHE with AES-GCM or ChaCha20, and for older clients also AES-CBC, DHE and RSA key exchange.',
      ),
    requestCert: z
      .union([flag, z.literal('optional')], 'must be true, false or optional')
      .default(false)
      .describe(
        '`true` requires a valid certificate from every client. `optional` asks for one, and treats a client whose certificate fails the check as one without. Needs `ca`.',
      ),
    crl: z
      .array(fileName, 'must be a list')
      .min(1, 'must list a file, or be left out')
      .optional()
      .describe('Revocation lists (PEM), one of each authority in the chain. Needs `requestCert`.'),
    crlScope: z
      .enum(['chain', 'client'], 'must be chain or client')
      .optional()
      .describe(
        'Certificates that are looked up in `crl`: the whole `chain` (default), or only that of the `client`, which needs only the list of its issuer.',
      ),
    sni: z
      .array(sni, 'must be a list')
      .optional()
      .describe('Further certificates, selected by the host name that a client asks for.'),
  },
  'a map with cert and key, or with psk',
).superRefine((given, context) => {
  const needsPair = given.cert ?? given.key ?? given.passphraseFile ?? given.ca ?? given.sni ?? !given.psk
  for (const key of ['cert', 'key'] as const)
    if (needsPair && given[key] === undefined)
      context.addIssue({ code: 'invalid_type', expected: 'string', input: undefined, path: [key] })
})

const peer = z.string(networkShape).refine((text) => isNetwork(text), networkShape)
export const proxyAddresses = z.array(peer, 'must be a list').min(1, 'must list a peer, or be left out')
const origin = z.string(originShape).refine((text) => isOrigin(text), originShape)

const advertised = parsedText('must be an address like broker.example.com:9092', (text) => {
  const parsed = parseHostPort(text)
  if (typeof parsed === 'string') throw new Error(parsed)
  return parsed
})

export const listenerSchema = object(
  {
    url: address.describe(
      '`tcp://`, `tls://`, `ws://` or `wss://`, then host, port and for WebSocket the only accepted path (default: any). Port 0 takes a free one. `unix://` and an absolute path for a Unix socket. `kafka://` or `kafkas://` for Kafka clients, `amqp://` or `amqps://` for AMQP 0-9-1, `stomp://` or `stomps://` for STOMP.',
    ),
    advertise: advertised
      .optional()
      .describe(
        'Host and port at which Kafka clients reach this listener. Default: those of `url`, with the host of `cluster.advertise` in place of `0.0.0.0`.',
      ),
    autoCreateTopics: z
      .union(
        [flag, wholeNumber(1, maxPartitions)],
        `must be true, false, or a number of partitions up to ${maxPartitions}`,
      )
      .optional()
      .describe(
        'Creates a missing topic when a Kafka client first uses it, if its user may create the topic. A number sets its partitions, and `true` is one. Default: the client waits, and the log names the topic.',
      ),
    tls: tls
      .optional()
      .describe(
        'Certificates or pre-shared keys. Required for `tls://`, `wss://`, `kafkas://`, `amqps://` and `stomps://`.',
      ),
    allowAnonymous: offByDefault.describe(
      'Accepts clients without user name, password and certificate although `auth` is configured.',
    ),
    trustUserNames: flag
      .optional()
      .describe(
        'With `allowAnonymous` and `auth`: treats clients as Mosquitto does. If no method checks passwords, rules apply to any user name that a client sends.',
      ),
    auth: listenerAuthSchema
      .optional()
      .describe('Log-in and `acl_file` of this listener, instead of the general `auth`.'),
    name: nonEmptyText
      .max(256, 'must have at most 256 characters')
      .optional()
      .describe('Name by which sessions remember a listener with its own `auth`. Default: its `url`.'),
    userNameAsClientId: flag
      .optional()
      .describe('Replaces each client id with the user name, and refuses clients without one.'),
    requireClientId: flag.optional().describe('Refuses clients with an empty client id, instead of assigning one.'),
    acceptDeniedWills: flag
      .optional()
      .describe(
        'Accepts a client that has no permission for its will, and drops the will when it is due. Default: the client is refused.',
      ),
    rejectControlCharacters: flag
      .optional()
      .describe(
        'Disconnects a client whose message or will has a [control character](mqtt.md#control-characters) in a property, as Mosquitto does. Default: the message is accepted.',
      ),
    maxQos: z
      .literal([0, 1, 2], 'must be 0, 1 or 2')
      .optional()
      .describe(
        'Highest QoS of messages, wills and subscriptions. A client that publishes with a higher one is disconnected. Default: 2.',
      ),
    retainAvailable: flag
      .optional()
      .describe('`false` disconnects clients that publish a retained message. Default: true.'),
    maxConnections: maxConnections.optional().describe('Most connected clients of this listener. Default: no limit.'),
    socketMode: socketMode.optional().describe('Permissions of a Unix socket, such as `660`. Default: by the umask.'),
    durability: durability
      .optional()
      .describe('Durability of what clients publish here. Default: the general `durability`.'),
    proxy: proxyAddresses
      .optional()
      .describe(
        'Addresses and networks of proxies. They must send the address of each client in a PROXY header or `X-Forwarded-For`.',
      ),
    proxyCertificates: flag
      .optional()
      .describe(
        'The proxies in `proxy` end TLS, and give the common name of each verified client certificate in a PROXY header of version 2.',
      ),
    joinPackets: flag
      .optional()
      .describe(
        'Lets MQTT packets share a TLS record or a WebSocket frame, which is faster for backends, but stalls some devices. Default: each packet has its own, as with Mosquitto.',
      ),
    stomp: flag.optional().describe('Lets a WebSocket listener accept STOMP clients beside MQTT clients.'),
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
