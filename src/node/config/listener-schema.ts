import { z } from 'zod'
import { maxPartitions } from '../../destinations/definition.ts'
import type { Durability } from '../../store/port.ts'
import { parsedText, wholeNumber } from '../../admin/api/fields.ts'
import { listenerAuthSchema } from './auth-schema.ts'
import { parseHostPort } from '../../base/util/host-port.ts'
import { parseAddress } from './listener.ts'
import { fileName, flag, nonEmptyText, object, oneOf, orThrow } from './schema-parts.ts'
import { isNetwork, networkShape } from './networks.ts'
import { isOrigin, originShape } from './origins.ts'

// The strictest first.
const durabilities: readonly Durability[] = ['replicated', 'fsync', 'os', 'memory']

export const durability = oneOf(durabilities)
const offByDefault = flag.default(false)

export const address = parsedText('must be an address like tcp://127.0.0.1:1883', (text) => orThrow(parseAddress(text)))

export const maxConnections = wholeNumber(0, 2 ** 31)

const modeRule = "must be three octal digits like '660'"
// YAML reads 660 and 0660 as a decimal number with the same digits.
const socketMode = z
  .union([z.string(), z.int(modeRule)], modeRule)
  .refine((mode) => /^0?[0-7]{3}$/.test(String(mode)), modeRule)
  .transform((mode) => parseInt(String(mode), 8))

const hostName = 'must be a host name like mqtt.example.com, or *.example.com'
const host = z
  .string(hostName)
  .regex(/^(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*$/i, hostName)
  .transform((name) => name.toLowerCase())

const keyPair = {
  cert: fileName.describe('Server certificate and its chain (PEM).'),
  key: fileName.describe('Private key of the certificate (PEM).'),
  passphraseFile: fileName.optional().describe('File that contains the passphrase of an encrypted key.'),
}

const sni = object(
  {
    hosts: z
      .array(host, 'must be a list')
      .min(1, 'must list a host name')
      .describe('Host names for which this certificate is served. A leading `*.` matches one label.'),
    ...keyPair,
  },
  'a map with hosts, cert and key',
)

const hintRule = 'must be at most 128 bytes'
const psk = object(
  {
    file: fileName.describe(
      "File with one `IDENTITY:KEY` line per client, like Mosquitto's `psk_file`. Keys are hexadecimal.",
    ),
    hint: nonEmptyText
      .refine((text) => Buffer.byteLength(text) <= 128, hintRule)
      .optional()
      .describe('Identity hint that helps a TLS 1.2 client choose its key. Changes require a restart. Default: none.'),
  },
  'a map with a file',
)

const tls = object(
  {
    ...keyPair,
    cert: fileName.optional().describe('Server certificate and its chain (PEM). Required without `psk`.'),
    key: fileName.optional().describe('Private key of the certificate (PEM). Required with `cert`.'),
    psk: psk
      .optional()
      .describe('Pre-shared keys (TLS-PSK), which let clients connect without certificates. See `auth.psk`.'),
    ca: z
      .union([fileName, z.array(fileName).min(1, 'must list a file')], 'must be a file name, or a list of them')
      .optional()
      .describe('CA certificates (PEM) used to verify client certificates: a file, or a list of files.'),
    minVersion: z
      .literal(['1.2', '1.3', 1.2, 1.3], 'must be 1.2 or 1.3')
      .optional()
      .meta({
        type: ['string', 'number'],
        description: 'Minimum TLS version: 1.2 (default) or 1.3.',
      }),
    ciphers: nonEmptyText
      .optional()
      .describe(
        'Cipher suites for TLS 1.2, in OpenSSL syntax. Default: ECDHE with AES-GCM or ChaCha20, and for ' +
          'older clients also AES-CBC, DHE and RSA key exchange.',
      ),
    requestCert: z
      .union([flag, z.literal('optional')], 'must be true, false or optional')
      .default(false)
      .describe(
        'Mutual TLS (mTLS). `true` requires a valid certificate from every client. `optional` requests one, ' +
          'and treats a client whose certificate fails verification as having none. Requires `ca`.',
      ),
    crl: z
      .array(fileName, 'must be a list')
      .min(1, 'must list a file, or be omitted')
      .optional()
      .describe('Certificate revocation lists (PEM), one for each CA in the chain. Requires `requestCert`.'),
    crlScope: z
      .enum(['chain', 'client'], 'must be chain or client')
      .optional()
      .describe(
        'Which certificates are checked against `crl`: the whole `chain` (default), or only the `client` ' +
          "certificate, which requires only its issuer's list.",
      ),
    sni: z
      .array(sni, 'must be a list')
      .optional()
      .describe('Additional certificates, selected by the host name that the client requests (SNI).'),
  },
  'a map with cert and key, or with psk',
).superRefine((given, context) => {
  const needsPair = given.cert ?? given.key ?? given.passphraseFile ?? given.ca ?? given.sni ?? !given.psk
  for (const key of ['cert', 'key'] as const)
    if (needsPair && given[key] === undefined)
      context.addIssue({ code: 'invalid_type', expected: 'string', input: undefined, path: [key] })
})

const peer = z.string(networkShape).refine((text) => isNetwork(text), networkShape)
export const proxyAddresses = z.array(peer, 'must be a list').min(1, 'must list a peer, or be omitted')
const origin = z.string(originShape).refine((text) => isOrigin(text), originShape)

const advertised = parsedText('must be an address like broker.example.com:9092', (text) => orThrow(parseHostPort(text)))

export const listenerSchema = object(
  {
    url: address.describe(
      'Listener address: `tcp://`, `tls://`, `ws://` or `wss://`, followed by the host, the port and, for ' +
        'WebSocket, the only accepted path (default: any). Port 0 picks a free port. Use `unix://` with an ' +
        'absolute path for a Unix socket, `kafka://` or `kafkas://` for Kafka, `amqp://` or `amqps://` for ' +
        'AMQP 0-9-1, and `stomp://` or `stomps://` for STOMP.',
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
        'Creates a missing topic when a Kafka client first uses it, if its user may create the topic. A ' +
          'number sets the partition count, and `true` means one partition. Default: the client waits, and the ' +
          'log names the topic.',
      ),
    tls: tls
      .optional()
      .describe(
        'Certificates or pre-shared keys. Required for `tls://`, `wss://`, `kafkas://`, `amqps://` and `stomps://`.',
      ),
    allowAnonymous: offByDefault.describe(
      'Accepts clients that present no user name, password or certificate, even though `auth` is configured.',
    ),
    trustUserNames: flag
      .optional()
      .describe(
        'With `allowAnonymous` and `auth`: treats clients as Mosquitto does. If no method checks passwords, ' +
          'ACL rules apply to any user name that a client sends.',
      ),
    auth: listenerAuthSchema
      .optional()
      .describe('Authentication and `acl_file` for this listener, replacing the top-level `auth`.'),
    name: nonEmptyText
      .max(256, 'must be at most 256 characters')
      .optional()
      .describe('Name that identifies this listener in sessions, if it has its own `auth`. Default: its `url`.'),
    userNameAsClientId: flag
      .optional()
      .describe('Replaces each client ID with the user name, and rejects clients without one.'),
    requireClientId: flag.optional().describe('Rejects clients with an empty client ID, instead of assigning one.'),
    acceptDeniedWills: flag
      .optional()
      .describe(
        'Accepts a client that is not authorized to publish its last will, and drops the will when it is ' +
          'due. Default: the client is rejected.',
      ),
    rejectControlCharacters: flag
      .optional()
      .describe(
        'Disconnects a client whose message or last will contains a [control ' +
          'character](mqtt.md#control-characters) in a property, as Mosquitto does. Default: the message is ' +
          'accepted.',
      ),
    maxQos: z
      .literal([0, 1, 2], 'must be 0, 1 or 2')
      .optional()
      .describe(
        'Maximum QoS for messages, last wills and subscriptions. A client that publishes with a higher QoS ' +
          'is disconnected. Default: 2.',
      ),
    retainAvailable: flag
      .optional()
      .describe('`false` disconnects clients that publish a retained message. Default: true.'),
    maxConnections: maxConnections
      .optional()
      .describe('Maximum number of clients connected to this listener. Default: no limit.'),
    socketMode: socketMode
      .optional()
      .describe('File mode of a Unix socket, such as `660`. Default: determined by the umask.'),
    durability: durability
      .optional()
      .describe('Durability class of messages published through this listener. Default: the top-level `durability`.'),
    proxy: proxyAddresses
      .optional()
      .describe(
        "Addresses and networks of trusted proxies. They must send each client's address in a PROXY header " +
          'or `X-Forwarded-For`.',
      ),
    proxyCertificates: flag
      .optional()
      .describe(
        'The proxies in `proxy` terminate TLS, and pass the common name of each verified client certificate ' +
          'in a PROXY v2 header.',
      ),
    joinPackets: flag
      .optional()
      .describe(
        'Lets MQTT packets share a TLS record or a WebSocket frame, which is faster for backends, but stalls ' +
          'some devices. Default: one per packet, as in Mosquitto.',
      ),
    stomp: flag.optional().describe('Lets a WebSocket listener accept STOMP clients as well as MQTT clients.'),
    origins: z
      .array(origin, 'must be a list')
      .optional()
      .describe(
        'Origins of web pages that may open a WebSocket here; `*` allows all. Default: pages from the requested host.',
      ),
  },
  'a map with a url',
)
export type FileListener = z.output<typeof listenerSchema>
