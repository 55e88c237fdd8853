import { CertificateAuthenticator, certificateUser } from '../clients/access/login/certificate.ts'
import { Chain } from '../clients/access/login/chain.ts'
import { HttpHook } from '../clients/access/login/http-hook.ts'
import type { Authenticator, CredentialSource, UserTraits } from '../clients/access/identity.ts'
import { JwtAuthenticator } from '../clients/access/login/jwt.ts'
import type { OldPasswords } from '../clients/access/login/old-passwords.ts'
import { PasswordAuthenticator, PasswordTable, type PasswordCheck } from '../clients/access/login/passwords.ts'
import { pskAuthenticator } from '../clients/access/login/psk.ts'
import { Rehashing } from '../clients/access/login/rehashing.ts'
import type { JwksSource, RemoteKeys } from '../clients/access/login/remote-keys.ts'
import { ScramExchange, ScramUsers } from '../clients/access/login/scram.ts'
import type { LogInSources } from '../broker/connect/authentication.ts'
import { inSlices } from '../base/util/steps.ts'
import type { StoredUser } from '../clients/access/stored-access.ts'
import { withHashes } from '../clients/access/login/users-file.ts'
import type { AuthStep } from './config/auth-schema.ts'
import { type AuthConfig, logInMethodsOf } from './config/auth.ts'
import type { Bytes, Host, PasswordHasher, PostAnswer } from '../base/host.ts'
import { digests } from '../base/platform/passwords/digests.ts'
import { dateOf } from '../base/platform/host.ts'
import { HttpClient } from '../base/platform/http/client.ts'
import { changeOwned } from '../base/platform/files/owned-file.ts'
import type { Collection } from '../coordination/collections/collections.ts'
import { scramUserOf, storedAuthenticator, storedUserOf } from './stored-users.ts'

/** What log-ins keep across a reload of the configuration. */
export interface LogInHost extends Host {
  readonly hasher: PasswordHasher
  readonly check: PasswordCheck
  /** Secret from which SCRAM derives salts for unknown users. It stays the same after a restart and on every node. */
  readonly decoyKey: Bytes
  /** In a cluster, weak hashes stay: only the node of a log-in could replace one, and its file would then differ from the others. */
  readonly keepsWeakHashes?: boolean
  /** Hashes that have replaced weak ones: new → old. */
  readonly rehashed: Map<string, string>
  onRehash?(user: string, hash: string): void
  /** Has each write of new hashes to the users file while it runs. */
  readonly hashWrites?: Set<Promise<void>>
  readonly storedUsers?: Collection<StoredUser>
  /** See `ListedUsers.remember`. */
  readonly rememberListed?: (user: string) => void
  readonly oldPasswords?: OldPasswords | undefined
  /** The keys of a JWKS URL. */
  readonly remoteKeys?: RemoteKeys
}

export interface LogIns extends Pick<
  LogInSources,
  'scram' | 'onListed' | 'separate' | 'takesOver' | 'certificateUser'
> {
  readonly chain: Chain
  readonly methods: readonly CredentialSource[]
  readonly fileUsers: ReadonlyMap<string, UserTraits> | undefined
  /** To be called when a reload has replaced them. */
  close(): void
}

/**
 * Creates the log-in sources of a configuration.
 * @param sql that of `auth.sql`, which can outlast a reload
 * @param asListed gives the names that an authenticator proves the groups, tenant and limits of their users
 */
export function openLogIns(
  auth: AuthConfig,
  host: LogInHost,
  sql?: Authenticator,
  asListed = (prover: Authenticator) => prover,
): LogIns {
  const { clock, random } = host
  const client = auth.http && new HttpClient({ ...auth.http, sockets: auth.http.concurrency })
  const factories: Record<AuthStep, () => Authenticator> = {
    users: () => usersOf(auth.users!, host),
    mosquitto: () => new PasswordAuthenticator('mosquitto', new PasswordTable(auth.mosquitto), host.check),
    jwt: () => new JwtAuthenticator(auth.jwt!, () => dateOf(clock.wall()), undefined, host.remoteKeys),
    certificate: () => asListed(new CertificateAuthenticator(auth.certificate!, () => clock.wall())),
    psk: () => asListed(pskAuthenticator),
    sql: () => sql!,
    http: () => new HttpHook(client!, digests, host, auth.http!),
  }
  const nonce = (): string => Buffer.from(random.bytes(18)).toString('base64')
  const scramUsers = auth.scram ? scramOf(auth, host) : undefined
  const authenticators = auth.order.map((step) => factories[step]())
  if (auth.stored && host.storedUsers) {
    const afterFiles = Math.max(auth.order.indexOf('users'), auth.order.indexOf('mosquitto')) + 1
    authenticators.splice(afterFiles, 0, storedAuthenticator(auth, host.storedUsers, host.check, host.oldPasswords))
  }
  return {
    chain: new Chain(authenticators, host.check, host.rememberListed),
    onListed: host.rememberListed,
    methods: logInMethodsOf(auth),
    certificateUser: auth.certificate && ((certificate) => certificateUser(certificate, auth.certificate!)),
    scram: scramUsers && (() => new ScramExchange(scramUsers, digests, nonce())),
    separate: auth.sameClientId === 'separate',
    takesOver: auth.sameClientId === 'takeover',
    fileUsers: auth.users?.users,
    close: () => client?.close(),
  }
}

/** One request for the keys of a JWKS URL. Log-ins may wait for it, so it ends well before `limits.connectSeconds`. */
export async function getJwks({ url, ca }: JwksSource): Promise<PostAnswer> {
  const client = new HttpClient({ url, ca, timeoutMs: 5000, sockets: 1 })
  try {
    return await client.get()
  } finally {
    client.close()
  }
}

function usersOf({ file, users }: NonNullable<AuthConfig['users']>, host: LogInHost): Authenticator {
  const table = new PasswordTable(users)
  const rehashing = new Rehashing(host, table, (hashes) => {
    for (const [user, hash] of hashes) {
      host.rehashed.set(hash.new, hash.old)
      host.onRehash?.(user, hash.new)
    }
    // A deleted file is not created again.
    const write = changeOwned(file, (text) =>
      text === undefined ? undefined : inSlices(withHashes(text, hashes), host.clock),
    )
    host.hashWrites?.add(write)
    return write.finally(() => host.hashWrites?.delete(write))
  })
  return new PasswordAuthenticator(
    'users',
    table,
    host.check,
    host.keepsWeakHashes ? undefined : (...logIn) => void rehashing.verified(...logIn),
    host.oldPasswords,
  )
}

function scramOf(auth: AuthConfig, { decoyKey, storedUsers, oldPasswords }: LogInHost): ScramUsers {
  const known = [...(auth.users?.users ?? [])].flatMap(([name, { scram, ...rest }]) =>
    scram ? [[name, { ...rest, scram }] as const] : [],
  )
  return new ScramUsers(
    new Map(known),
    digests,
    decoyKey,
    (name) => scramUserOf(storedUserOf(auth, storedUsers, name)),
    oldPasswords,
  )
}
