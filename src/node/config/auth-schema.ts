import { z } from 'zod'
import { certificateNames } from '../../clients/access/login/certificate.ts'
import { emqxAlgorithms, macFunctions, saltPositions } from '../../clients/access/login/emqx-scheme.ts'
import { isName } from '../../clients/access/identity.ts'
import { duration, wholeNumber } from '../../admin/api/fields.ts'
import { withoutBrackets } from '../../base/util/host-port.ts'
import { isLoopback } from './listener.ts'
import { fileName, flag, headerMap, nonEmptyText, object, oneOf } from './schema-parts.ts'

/** Log-in methods in their default order. */
export const authOrder = ['users', 'mosquitto', 'jwt', 'certificate', 'psk', 'sql', 'http'] as const
export type AuthStep = (typeof authOrder)[number]

/** What happens when a user connects with the client id of another user. */
const sameClientIds = ['refuse', 'separate', 'takeover'] as const
export type SameClientId = (typeof sameClientIds)[number]

const claim = z.string('must be a claim name').refine(isName, 'must be a claim name')

const claimKeys = z.array(oneOf(['tenant', 'groups', 'permissions']), 'must be a list').optional()

const mosquitto = object(
  {
    password_file: fileName.optional().describe('Mosquitto `password_file`. The broker never writes to it.'),
    acl_file: fileName.optional().describe('Mosquitto `acl_file`. Its ACL rules apply together with `permissions`.'),
  },
  'a map with password_file or acl_file',
)

const claims = object(
  {
    user: claim.default('sub').describe('Claim that contains the user name.'),
    tenant: claim.optional().describe('Claim that contains the tenant. Required if `tenants` are configured.'),
    groups: claim.optional().describe('Claim that contains the groups. If unset, tokens do not assign groups.'),
    permissions: claim
      .optional()
      .describe(
        'Claim that contains ACL rules in the format of `permissions`, but without `who`. If set, every ' +
          'client needs an allow rule for each action.',
      ),
    optional: claimKeys.describe(
      'Which of `tenant`, `groups` and `permissions` a token may lack. By default, a token without a claim that is named here is rejected.',
    ),
    required: claimKeys.describe(
      'Claims that must not be listed in `optional`. Named claims are required without this key too.',
    ),
  },
  'a map with claim names',
)

const claimValue = z.union(
  [nonEmptyText, z.literal(false)],
  'must be the value that tokens have, or false to accept tokens without it',
)

const jwt = object(
  {
    key: fileName
      .optional()
      .describe(
        'Public key or certificate (PEM) that verifies tokens. Set exactly one of `key`, `jwks` and `secretFile`.',
      ),
    jwks: fileName.optional().describe('JSON Web Key Set that verifies tokens: a file, or an `https://` URL.'),
    ca: fileName.optional().describe('CA certificates (PEM) used to verify the server of the `jwks` URL.'),
    refreshSeconds: duration(10, 86_400)
      .default(300)
      .describe('Interval at which keys are refreshed from a `jwks` URL.'),
    secretFile: fileName.optional().describe('File that contains a shared secret of at least 32 bytes on one line.'),
    issuer: claimValue.describe('Required issuer (`iss`) of every token. `false` accepts any issuer, or none.'),
    audience: claimValue.describe(
      'Required audience (`aud`) of every token. `false` accepts any audience, or none, and so also tokens that the ' +
        'same key has signed for other services.',
    ),
    claims: claims.prefault({}).describe('Names of the claims that the broker reads.'),
    leewaySeconds: duration(0, 300).default(5).describe('Allowed clock skew between the issuer and the broker.'),
  },
  'a map with a key, an issuer and an audience',
)

const groupRule = 'must be a group name'

const certificate = object(
  {
    user: oneOf(certificateNames).describe(
      'Certificate field used as the user name: the common name, a subject alternative name of this type, ' +
        'or the whole subject (RFC 2253).',
    ),
    groups: z
      .array(z.string(groupRule).refine(isName, groupRule), 'must be a list of groups, such as [meters]')
      .optional()
      .describe('Groups for a certificate whose name is not a user. A user has only its own groups. Default: none.'),
  },
  'a map with user: the certificate field that contains the user name',
)

const psk = flag.optional().meta({
  description:
    'Pre-shared key (TLS-PSK) authentication, with the PSK identity as the user name. Requires a ' +
    'listener with `tls.psk`.',
  default: false,
})

const http = object(
  {
    // Checked in `urlFault`: errors of the schema show the value, which may contain a password.
    url: z.string('must be a URL like https://auth.example/mqtt').describe('URL of the authentication service.'),
    // Checked in `bodyFaults`, for the same reason.
    body: z
      .record(z.string(), z.unknown(), 'must be a map of fields, such as username: "${username}"')
      .optional()
      .describe(
        'JSON fields that replace the default request body. Strings may contain `${username}`, ' +
          '`${password}`, `${clientid}`, `${peerhost}`, `${peerport}`, `${cert_subject}` and ' +
          '`${cert_common_name}`. Without `${username}`, the response must contain `user`.',
      ),
    headers: headerMap.optional().describe('Fixed HTTP headers to send with each request.'),
    headersFile: fileName
      .optional()
      .describe('File that contains secret headers such as `X-Api-Key: …`, one per line.'),
    tenantOptional: flag
      .default(false)
      .describe('Accepts a response without `tenant` although `tenants` are configured. Its client has no tenant.'),
    allowPlaintext: flag
      .default(false)
      .describe('Allows an `http://` URL on another host. Passwords are then sent unencrypted.'),
    tokenFile: fileName.optional().describe('File that contains a bearer token to send with each request.'),
    ca: fileName.optional().describe('CA certificates (PEM) used to verify the service.'),
    timeoutMs: duration(100, 60_000, 'milliseconds')
      .default(5000)
      .describe('Response timeout. When it expires, the client is rejected with a temporary error.'),
    concurrency: wholeNumber(1, 1000).default(32).describe('Maximum number of concurrent requests.'),
    waiting: wholeNumber(0, 100_000)
      .default(1000)
      .describe('Maximum number of authentication attempts that may wait for a request slot.'),
    cacheSeconds: duration(0, 86_400).default(30).describe('How long an `allow` response is cached.'),
    cacheEntries: wholeNumber(0, 1_000_000).default(10_000).describe('Maximum number of cached responses.'),
  },
  'a map with a url',
)

const statement = z.string('must be an SQL query').regex(/\S/, 'must be an SQL query')

const goAuth = object(
  {
    aclQuery: statement
      .optional()
      .describe(
        'mosquitto-go-auth ACL query. It takes the user name and the access number, and returns topics. If ' +
          'unset, every user may use all topics.',
      ),
    superuserQuery: statement
      .optional()
      .describe('mosquitto-go-auth superuser query. If it returns more than 0, the user may use all topics.'),
  },
  'a map with aclQuery or superuserQuery, or {}',
)

const hash = object(
  {
    algorithm: oneOf(emqxAlgorithms).describe('Hash algorithm, as EMQX names it.'),
    saltPosition: oneOf(saltPositions)
      .optional()
      .describe('Where the salt is added to the password. Required for `md5`, `sha`, `sha256` and `sha512`.'),
    macFun: oneOf(macFunctions).optional().describe('Digest for `pbkdf2`.'),
    iterations: wholeNumber(1, 10_000_000).optional().describe('Iteration count for `pbkdf2`.'),
  },
  'a map such as { algorithm: sha256, saltPosition: suffix }',
)

const sql = object(
  {
    // Checked in `sqlOf`: errors of the schema show the value, which may contain a password.
    url: z
      .string('must be a URL like postgres://user@host/database or mysql://user@host/database')
      .describe(
        'Database URL: a libpq URL, or `mysql://user@host:3306/database` (also `mariadb://`) with the ' +
          'parameters `sslmode`, `sslrootcert`, `sslcert`, `sslkey` and `socket`.',
      ),
    passwordFile: fileName
      .optional()
      .describe('File that contains the database password. Overrides a password in the URL.'),
    query: statement.describe(
      'Query that looks up one user, with the user name as parameter 1 and optionally the client ID as ' +
        'parameter 2. It returns `hash`, and optionally `user` and `groups`. With `tenants`, it must also return `tenant`.',
    ),
    hash: hash
      .optional()
      .describe(
        'How the passwords in an EMQX table were hashed. `query` then returns `password_hash`, `salt`, and ' +
          'optionally `is_superuser`.',
      ),
    rulesQuery: statement
      .optional()
      .describe(
        "Query that looks up a user's ACL rules, with the same parameters. Each row contains `topic`, and " +
          'optionally `actions` or `rw`, and `effect`.',
      ),
    goAuth: goAuth
      .optional()
      .describe('ACL queries in the format of mosquitto-go-auth, as an alternative to `rulesQuery`.'),
  },
  'a map with a url and a query',
)

export const authSchema = object(
  {
    order: z
      .array(oneOf(authOrder), 'must be a list')
      .optional()
      .describe(
        `Order in which the configured authentication methods are tried. Default: ${authOrder.map((step) => `\`${step}\``).join(', ')}.`,
      ),
    users: fileName.optional().describe('Users file, which `godwit users` edits.'),
    stored: flag
      .optional()
      .describe(
        'Authenticates users in the built-in database, which are added at run time. Default: true with ' +
          '`users` or `mosquitto.password_file`, otherwise false.',
      ),
    mosquitto: mosquitto.optional().describe('Existing Mosquitto password and ACL files.'),
    jwt: jwt.optional().describe('JWT authentication: the client sends a signed token as its password.'),
    certificate: certificate
      .optional()
      .describe(
        'Client certificate authentication (mTLS). Requires a listener with `requestCert` or `proxyCertificates`.',
      ),
    psk,
    scram: flag.optional().meta({
      description: 'SCRAM-SHA-256 authentication (MQTT 5 and Kafka) for users who have a verifier.',
      default: false,
    }),
    sql: sql.optional().describe('Authentication against a PostgreSQL, MySQL or MariaDB table.'),
    http: http.optional().describe('Authentication by an external HTTP service.'),
    sameClientId: oneOf(sameClientIds)
      .default('refuse')
      .describe(
        "What happens when a user connects with another user's client ID: `refuse` rejects the connection, " +
          '`separate` gives each user a separate client ID namespace, and `takeover` hands over the session, ' +
          'as Mosquitto does.',
      ),
  },
  'a map with users, mosquitto, jwt, certificate, psk, scram, sql or http',
)
export type FileAuth = z.output<typeof authSchema>

export const listenerAuthSchema = object(
  {
    mosquitto: mosquitto.optional().describe('Mosquitto password and ACL files for this listener.'),
    certificate: certificate
      .optional()
      .describe('Client certificate authentication (mTLS). Requires `tls.requestCert` or `proxyCertificates`.'),
    psk,
    sameClientId: z
      .enum(['refuse', 'takeover'], 'must be refuse or takeover')
      .optional()
      .describe('Same as `auth.sameClientId`, for the clients of this listener. Default: `refuse`.'),
  },
  'a map with mosquitto, certificate or psk, or {}',
)

/** Why keys must not be fetched from `url`; undefined if they may. The message does not contain the URL. */
export function jwksUrlFault(url: string): string | undefined {
  if (!URL.canParse(url)) return 'is not a URL: use the form https://id.example/jwks.json'
  const { protocol, hostname, username, password } = new URL(url)
  if (username || password) return 'must not contain a password'
  if (protocol === 'https:' || (protocol === 'http:' && isLoopback(withoutBrackets(hostname)))) return undefined
  return 'must be https://, or http:// on this machine: otherwise the keys could be replaced in transit'
}

/** Why passwords must not be sent to `url`; undefined if they may. The message does not contain the URL. */
export function urlFault(url: string, allowPlaintext: boolean): string | undefined {
  if (!URL.canParse(url)) return 'is not a URL: use the form https://auth.example/mqtt'
  const { protocol, hostname, username, password } = new URL(url)
  if (protocol !== 'https:' && protocol !== 'http:') return 'must be https:// or http://'
  // The configuration file may be readable by others.
  if (username || password) return 'must not contain a password: use tokenFile instead'
  if (url.includes('${')) return 'cannot contain placeholders: send the values in auth.http.body'
  if (protocol === 'https:' || allowPlaintext || isLoopback(withoutBrackets(hostname))) return undefined
  return 'passwords would cross the network unencrypted: use https://, or set allowPlaintext: true'
}
