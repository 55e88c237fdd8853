import type { ByteStream, PeerCertificate } from '../../base/host.ts'
import type { JwtKey } from './login/jwt-keys.ts'
import type { Rotation } from './login/old-password.ts'
import type { Restriction, Rule } from './rules/rules.ts'

/** Kinds of authenticators, as named in the configuration. */
export const sources = ['users', 'mosquitto', 'jwt', 'certificate', 'scram', 'http', 'sql', 'psk'] as const
export type CredentialSource = (typeof sources)[number]

/** Whether the groups and rules of such a user are known only from its log-in. */
export function isExternalSource(source: CredentialSource | undefined): boolean {
  return source === 'jwt' || source === 'http' || source === 'sql'
}

/** What can deny a log-in. */
export type DenyingSource = CredentialSource | 'host-program'

/** What a user belongs to. */
export interface Affiliation {
  readonly tenant?: string
  readonly groups?: readonly string[]
}

/** What limits the log-ins of a user in the users file. */
export interface LogInLimits {
  /** The only client id that it may use. */
  readonly clientId?: string
  readonly disabled?: boolean
}

/** Why a user with the right credentials is refused; undefined: it is not. @param usedId default: the right one */
export function logInRefusal({ clientId, disabled }: LogInLimits, usedId = clientId): string | undefined {
  if (disabled) return 'the user is disabled'
  return clientId === undefined || clientId === usedId ? undefined : 'the user is bound to another client ID'
}

/** What a log-in keeps of its user. */
export interface UserTraits extends Affiliation, LogInLimits {
  /** Only for stored users: the hash or verifier that accepts the client. */
  readonly storedSecret?: string
}

/** Where the user of a name is listed. */
export type UserListing = 'file' | 'store' | 'sql' | 'nowhere'

/** An authenticated client. */
export interface Identity extends UserTraits {
  readonly user: string
  /** The authenticator that has accepted the client. */
  readonly source: CredentialSource
  /** Only if the source has proven just the name, as a certificate does: where the groups, tenant and limits come from. */
  readonly listedIn?: UserListing
  /** When the identity expires, in Unix seconds. */
  readonly expiresAt?: number
  /** The key that has signed the client's token. */
  readonly signedWith?: JwtKey
  /** Rules from a token, an HTTP hook or a database. The client then needs a rule that allows each action. */
  readonly permissions?: readonly Rule[]
  /** From the field `acl` of a token or an HTTP hook. */
  readonly restriction?: Restriction
  /** The client has the old password of this rotation, and is disconnected when that ends. */
  readonly oldPasswordOf?: Rotation
  /** The client has logged in with the new password of the rotation with this id. */
  readonly newPasswordOf?: string
}

/**
 * Gives the identity that a client has after a reload; undefined: it must log in again.
 * @param authName of the client's listener
 */
export type IdentityReview = (identity: Identity, authName?: string, presented?: Presented) => Identity | undefined

/** What is kept of a password in CONNECT. */
export interface SentPassword {
  readonly username: string | undefined
  readonly isToken: boolean
}

/** The credentials that a connected client has presented, including those that no method has checked. */
export interface Presented {
  readonly password: SentPassword | undefined
  readonly transport: Pick<ByteStream, 'certificate' | 'psk'>
}

/** The identity of a user in a file or in the store. */
export function userIdentity(user: string, traits: UserTraits, source: CredentialSource): Identity {
  const { tenant, groups, storedSecret, clientId, disabled } = traits
  return {
    user,
    source,
    ...(tenant !== undefined && { tenant }),
    ...(groups && { groups }),
    ...(clientId !== undefined && { clientId }),
    ...(disabled && { disabled }),
    ...(storedSecret !== undefined && { storedSecret }),
  }
}

/** The credentials of a client. */
export interface Credentials {
  readonly clientId: string
  /** The broker has generated the client id, so it will not be used again. */
  readonly idIsOurs?: true
  /** The client has declared that it is a tool of godwit, and no device. */
  readonly isTool?: true
  readonly username: string | undefined
  readonly password: Uint8Array | undefined
  /** Address and port. */
  readonly remote: string
  /** `tcp`, `tls`, `ws`, `wss`, `kafka`, `kafkas`, `amqp`, `amqps`, `stomp` or `stomps`. */
  readonly protocol: string
  readonly certificate?: PeerCertificate
  /** The identity of the pre-shared key that the client has proved. */
  readonly pskIdentity?: string
  /** Absent: the password is checked at once. */
  readonly turn?: PasswordTurn
  /** Refuses the client if it is banned in the tenant of its user. The answer is `bannedDenial` then. */
  readonly refuses?: (tenant: string | undefined, otherSpelling?: string) => boolean
  /** The other spellings of a user name that have a ban. */
  readonly bannedSpellings?: (user: string) => readonly string[]
}

export const bannedDenial: Denial = { denied: 'the client is banned' }

/** The place of a log-in among those that need a password hash. */
export interface PasswordTurn {
  /** Whether a password that is known to be right is accepted without waiting. */
  mayUseCache(): boolean
  /** Runs the check when it is due. Rejects with BusyError if the log-in cannot wait. */
  take(check: () => Promise<boolean>): Promise<boolean>
}

/** Why a log-in was denied. This is for the log: the client must not see it, as it would help an attacker. */
export interface Denial {
  readonly denied: string
  /** The credentials could not be checked, so the client may try again without delay. */
  readonly busy?: true
  /** Busy because too many checks are waiting. */
  readonly isOverload?: true
  /** The database of the users does not answer, so the client is told that the server is unavailable. */
  readonly unavailable?: true
  /** The credentials of this user were right, but the user may not log in. */
  readonly verifiedUser?: string
}

/** `not-mine`: another authenticator must check these credentials. */
export type AuthenticationResult = { readonly identity: Identity } | Denial | 'not-mine'

export interface Authenticator {
  readonly source: CredentialSource
  /** An error denies the log-in. */
  authenticate(credentials: Credentials): AuthenticationResult | Promise<AuthenticationResult>
  /** For authenticators that compare passwords: hides by equal work whether a user exists. */
  readonly decoys?: Decoys
  /** For authenticators that can find a user without its password. Undefined: there is no such user. Rejects if that is not known now. */
  lookUp?(user: string): UserRecord | undefined | Promise<UserRecord | undefined>
  /** For authenticators that can accept several spellings of a name: those of `others` that log in as `user`. Rejects as `lookUp`. */
  sameUsers?(user: string, clientId: string, others: readonly string[]): Promise<readonly string[]>
}

/** What an authenticator has about a user at present. */
export interface UserRecord extends UserTraits {
  readonly password: { readonly text: string }
}

export interface Decoys {
  /** Number of users. */
  readonly count: number
  /** Takes as long as checking the password of the user at `index`. The salt depends on `username`. */
  check(username: string, password: Uint8Array, index: number, turn?: PasswordTurn): Promise<void>
}

// The characters that MQTT refuses in user names, for names from other sources. They could forge log lines.
const controls = /[\u0000-\u001f\u007f-\u009f\ufdd0-\ufdef\ufffe\uffff]/

export const maxNameChars = 256

/**
 * Whether the value is a valid name of a user, tenant or group: 1 to 256 characters, well-formed, without control
 * characters.
 */
export function isName(value: unknown): value is string {
  return (
    typeof value === 'string' &&
    value.length > 0 &&
    value.length <= maxNameChars &&
    !controls.test(value) &&
    value.isWellFormed()
  )
}
