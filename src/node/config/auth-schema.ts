import { z } from 'zod'
import { certificateNames } from '../../peers/access/login/certificate.ts'
import { emqxAlgorithms, macFunctions, saltPositions } from '../../peers/access/login/emqx-scheme.ts'
import { isName } from '../../peers/access/identity.ts'
import { duration, wholeNumber } from '../../admin/api/fields.ts'
import { withoutBrackets } from '../../base/util/host-port.ts'
import { isLoopback } from './listener.ts'
import { fileName, flag, nonEmptyText, object } from './schema-parts.ts'

/** Log-in methods in their default order. */
export const authOrder = ['users', 'mosquitto', 'jwt', 'certificate', 'psk', 'sql', 'http'] as const
export type AuthStep = (typeof authOrder)[number]

/** What happens when a user connects with the client id of another user. */
const sameClientIds = ['refuse', 'separate', 'takeover'] as const
export type SameClientId = (typeof sameClientIds)[number]

const claim = z.string('must be the name of a claim').refine(isName, 'must be the name of a claim')

const mosquitto = object(
  {
    password_file: fileName.optional().describe('`password_file` of Mosquitto. The broker never writes to it.'),
    acl_file: fileName.optional().describe('`acl_file` of Mosquitto, which applies together with `permissions`.'),
  },
  'a map with password_file or acl_file',
)

const claims = object(
  {
    user: claim.default('sub').describe('Claim with the user name.'),
    tenant: claim.optional().describe('Claim with the tenant. Without it, tokens name no tenant.'),
    groups: claim.optional().describe('Claim with the groups. Without it, tokens name no groups.'),
    permissions: claim
      .optional()
      .describe(
        'Claim with rules like those in `permissions`, but without `who`. If it is set, every client needs a rule that allows each action.',
      ),
    required: z
      .array(z.enum(['tenant', 'groups', 'permissions'], 'must be tenant, groups, permissions'), 'must be a list')
      .optional()
      .describe('Which of `tenant`, `groups` and `permissions` each token must have. Other tokens are refused.'),
  },
  'a map with names of claims',
)

const jwt = object(
  {
    key: fileName
      .optional()
      .describe(
        'Public key or certificate (PEM) that verifies tokens. Set exactly one of `key`, `jwks` and `secretFile`.',
      ),
    jwks: fileName.optional().describe('JSON Web Key Set that verifies tokens: a file, or an `https://` URL.'),
    ca: fileName.optional().describe('Authorities that the certificate of the `jwks` URL is checked against (PEM).'),
    refreshSeconds: duration(10, 86_400)
      .default(300)
      .describe('Time after which the keys of a `jwks` URL are fetched again.'),
    secretFile: fileName.optional().describe('File with a shared secret of at least 32 bytes in one line.'),
    issuer: nonEmptyText.describe('Issuer (`iss`) that every token must name.'),
    audience: nonEmptyText.describe('Audience (`aud`) that every token must name.'),
    claims: claims.prefault({}).describe('Names of the claims that the broker reads.'),
    leewaySeconds: duration(0, 300)
      .default(5)
      .describe('Tolerated difference between the clocks of issuer and broker.'),
  },
  'a map with a key, an issuer and an audience',
)

const certificate = object(
  {
    user: z
      .enum(certificateNames, `must be ${certificateNames.join(', ')}`)
      .describe(
        'Field with the user name: the common name, a subject alternative name of this type, or the whole subject (RFC 2253).',
      ),
  },
  'a map with user: the field with the user name',
)

const psk = flag.optional().meta({
  description: 'Log-in with a pre-shared key, whose identity is the user name. Needs a listener with `tls.psk`.',
  default: false,
})

const http = object(
  {
    // Checked in `urlFault`: errors of the schema show the value, which may contain a password.
    url: z
      .string('must be a URL like https://auth.example/mqtt')
      .describe('URL of the service that decides on log-ins.'),
    // Checked in `bodyFaults`, for the same reason.
    body: z
      .record(z.string(), z.unknown(), 'must be a map of fields, such as username: "${username}"')
      .optional()
      .describe(
        'JSON fields of the request, in place of the default ones. Strings may contain `${username}`, `${password}`, `${clientid}`, `${peerhost}`, `${peerport}`, `${cert_subject}` and `${cert_common_name}`.',
      ),
    allowPlaintext: flag
      .default(false)
      .describe('Allows an `http://` URL of another machine. Passwords are not encrypted then.'),
    tokenFile: fileName.optional().describe('File with a bearer token that is sent with each request.'),
    ca: fileName.optional().describe('Authorities that the certificate of the service is checked against (PEM).'),
    timeoutMs: duration(100, 60_000, 'milliseconds')
      .default(5000)
      .describe('Time for an answer. Without one in time, the log-in gets a temporary refusal.'),
    concurrency: wholeNumber(1, 1000).default(32).describe('Requests at the same time.'),
    waiting: wholeNumber(0, 100_000).default(1000).describe('Log-ins that may wait for a free request.'),
    cacheSeconds: duration(0, 86_400).default(30).describe('Time for which an `allow` is remembered.'),
    cacheEntries: wholeNumber(0, 1_000_000).default(10_000).describe('Number of answers that are remembered.'),
  },
  'a map with a url',
)

const statement = z.string('must be an SQL query').regex(/\S/, 'must be an SQL query')

const goAuth = object(
  {
    aclQuery: statement
      .optional()
      .describe(
        'ACL query of mosquitto-go-auth: it takes the user name and the access number, and returns topics. Without it, each user may use all topics.',
      ),
    superuserQuery: statement
      .optional()
      .describe('Superuser query of mosquitto-go-auth: a user for whom it returns more than 0 may use all topics.'),
  },
  'a map with aclQuery or superuserQuery, or {}',
)

const hash = object(
  {
    algorithm: z
      .enum(emqxAlgorithms, `must be ${emqxAlgorithms.join(', ')}`)
      .describe('The hash algorithm, by its name in EMQX.'),
    saltPosition: z
      .enum(saltPositions, `must be ${saltPositions.join(', ')}`)
      .optional()
      .describe('Where the salt is added to the password. Required for `md5`, `sha`, `sha256` and `sha512`.'),
    macFun: z
      .enum(macFunctions, `must be ${macFunctions.join(', ')}`)
      .optional()
      .describe('The digest of `pbkdf2`.'),
    iterations: wholeNumber(1, 10_000_000).optional().describe('The iterations of `pbkdf2`.'),
  },
  'a map such as { algorithm: sha256, saltPosition: suffix }',
)

const sql = object(
  {
    // Checked in `sqlOf`: errors of the schema show the value, which may contain a password.
    url: z
      .string('must be a URL like postgres://user@host/database or mysql://user@host/database')
      .describe(
        'The database: a URL of libpq, or `mysql://user@host:3306/database` (also `mariadb://`) with the parameters `sslmode`, `sslrootcert`, `sslcert`, `sslkey` and `socket`.',
      ),
    passwordFile: fileName.optional().describe('File with the password of the database. It overrides one in the URL.'),
    query: statement.describe(
      'Query for one user, with the user name as parameter 1 and optionally the client id as parameter 2. It returns `hash`, and optionally `user`, `groups` and `tenant`.',
    ),
    hash: hash
      .optional()
      .describe(
        'For a table of EMQX: how its hashes were made. `query` then returns `password_hash`, `salt`, and optionally `is_superuser`.',
      ),
    rulesQuery: statement
      .optional()
      .describe(
        'Query for the rules of a user, with the same parameters. Each row has `topic`, and optionally `actions` or `rw`, and `effect`.',
      ),
    goAuth: goAuth.optional().describe('Queries for the rules as mosquitto-go-auth has them, instead of `rulesQuery`.'),
  },
  'a map with a url and a query',
)

export const authSchema = object(
  {
    order: z
      .array(z.enum(authOrder, `must be ${authOrder.join(', ')}`), 'must be a list')
      .optional()
      .describe(
        `Order in which the configured methods check a client. Default: ${authOrder.map((step) => `\`${step}\``).join(', ')}.`,
      ),
    users: fileName.optional().describe('Users file, which `godwit users` edits.'),
    stored: flag
      .optional()
      .describe(
        'Log-in for users that are added at run time. Default: true with `users` or `mosquitto.password_file`, otherwise false.',
      ),
    mosquitto: mosquitto.optional().describe('Existing files of Mosquitto.'),
    jwt: jwt.optional().describe('Log-in with a signed token (JWT) as password.'),
    certificate: certificate
      .optional()
      .describe('Log-in with a client certificate. Needs a listener with `requestCert` or `proxyCertificates`.'),
    psk,
    scram: flag.optional().meta({
      description: 'Log-in by SCRAM-SHA-256 (MQTT 5 and Kafka) for users who have a verifier.',
      default: false,
    }),
    sql: sql.optional().describe('Log-in of users in a table of PostgreSQL, MySQL or MariaDB.'),
    http: http.optional().describe('Log-in that an HTTP service decides.'),
    sameClientId: z
      .enum(sameClientIds, `must be ${sameClientIds.join(', ')}`)
      .default('refuse')
      .describe(
        'What happens when a user connects with the client id of another user: `refuse` denies it, `separate` gives each user client ids of their own, and `takeover` gives it the session, as Mosquitto does.',
      ),
  },
  'a map with users, mosquitto, jwt, certificate, psk, scram, sql or http',
)
export type FileAuth = z.output<typeof authSchema>

export const listenerAuthSchema = object(
  {
    mosquitto: mosquitto.optional().describe('Files of Mosquitto for this listener.'),
    certificate: certificate
      .optional()
      .describe('Log-in with a client certificate. Needs `tls.requestCert` or `proxyCertificates`.'),
    psk,
    sameClientId: z
      .enum(['refuse', 'takeover'], 'must be refuse or takeover')
      .optional()
      .describe('As `auth.sameClientId`, for the clients of this listener. Default: `refuse`.'),
  },
  'a map with mosquitto, certificate or psk, or {}',
)

/** Why keys must not be fetched from `url`; undefined if they may. The message does not contain the URL. */
export function jwksUrlFault(url: string): string | undefined {
  if (!URL.canParse(url)) return 'is not a URL: write it like https://id.example/jwks.json'
  const { protocol, hostname, username, password } = new URL(url)
  if (username || password) return 'must not contain a password'
  if (protocol === 'https:' || (protocol === 'http:' && isLoopback(withoutBrackets(hostname)))) return undefined
  return 'must be https://, or http:// on this machine: others could replace the keys on their way'
}

/** Why passwords must not be sent to `url`; undefined if they may. The message does not contain the URL. */
export function urlFault(url: string, allowPlaintext: boolean): string | undefined {
  if (!URL.canParse(url)) return 'is not a URL: write it like https://auth.example/mqtt'
  const { protocol, hostname, username, password } = new URL(url)
  if (protocol !== 'https:' && protocol !== 'http:') return 'must be https:// or http://'
  // The configuration file may be readable by others.
  if (username || password) return 'must not contain a password: name a file with tokenFile'
  if (url.includes('${')) return 'cannot contain placeholders: send the values in auth.http.body'
  if (protocol === 'https:' || allowPlaintext || isLoopback(withoutBrackets(hostname))) return undefined
  return 'passwords would cross the network unencrypted: make it https://, or set allowPlaintext: true'
}
