import { BusyError } from '../../../base/host.ts'
import { noPasswordHash } from './no-password.ts'
import type { PasswordCheck } from './passwords.ts'
import { isExternalSource } from '../identity.ts'
import type {
  AuthenticationResult,
  Authenticator,
  Credentials,
  Decoys,
  Denial,
  Identity,
  CredentialSource,
  PasswordTurn,
  UserRecord,
} from '../identity.ts'

/** The result of a log-in. `by`: the authenticator that has denied it; undefined when none knew the credentials. */
export type LogIn = { readonly identity: Identity } | (Denial & { readonly by: CredentialSource | undefined })

const onlyCertificate = 'the user can authenticate only with a certificate'

/**
 * Asks the authenticators in the configured order, until one accepts or denies the credentials.
 *
 *   users ─ not-mine ─▶ jwt ─ not-mine ─▶ http ─ not-mine ─▶ denied, after hashing the password once
 *     └ identity or denial: the result
 *
 * For a user without a password, only the certificate is checked. Anything else is denied as for an unknown name.
 */
export class Chain {
  /** The authenticators that have `lookUp`, in their order. */
  readonly directories: readonly Authenticator[]
  readonly #authenticators: readonly Authenticator[]
  readonly #check: PasswordCheck
  readonly #onListed: ((user: string) => void) | undefined

  /** @param onListed called when a directory accepts a password */
  constructor(authenticators: readonly Authenticator[], check: PasswordCheck, onListed?: (user: string) => void) {
    this.#onListed = onListed
    this.#authenticators = authenticators
    this.directories = authenticators.filter((one) => one.lookUp !== undefined)
    this.#check = check
  }

  /** Answers at once if the authenticators do, so that the client need not be held. Never rejects: an error denies the log-in. */
  authenticate(credentials: Credentials): LogIn | Promise<LogIn> {
    const { username } = credentials
    const needsCertificate = username !== undefined && this.#listedUser(username)?.password.text === noPasswordHash
    return this.#askFrom(0, credentials, needsCertificate)
  }

  #askFrom(first: number, credentials: Credentials, needsCertificate: boolean): LogIn | Promise<LogIn> {
    for (let at = first; at < this.#authenticators.length; at++) {
      const authenticator = this.#authenticators[at]!
      const { source } = authenticator
      if (needsCertificate && source !== 'certificate' && source !== 'psk') continue
      const answer = answerOf(authenticator, credentials)
      if (answer instanceof Promise)
        return answer.then((late) =>
          late === 'not-mine'
            ? this.#askFrom(at + 1, credentials, needsCertificate)
            : this.#logInOf(late, authenticator, credentials),
        )
      if (answer !== 'not-mine') return this.#logInOf(answer, authenticator, credentials)
    }
    const { username, password, turn } = credentials
    if (username === undefined) return { denied: 'no user name or other credentials', by: undefined }
    if (password === undefined) return { denied: 'no password', by: undefined }
    const why = needsCertificate ? onlyCertificate : 'unknown user'
    return this.deny(username, password, turn, why).then((denial) => ({ ...denial, by: undefined }))
  }

  #logInOf(answer: Exclude<AuthenticationResult, 'not-mine'>, by: Authenticator, credentials: Credentials): LogIn {
    if ('denied' in answer) return { ...answer, by: by.source }
    if (by.lookUp) this.#onListed?.(answer.identity.user)
    const denied = this.#conflictOf(answer.identity, credentials)
    return denied === undefined ? answer : { denied, by: by.source }
  }

  /** Why an identity from a token, a database or a service is not accepted. It can have another name than the client has sent. */
  #conflictOf({ source, listedIn, user, tenant, clientId }: Identity, sent: Credentials): string | undefined {
    if (!isExternalSource(source) && listedIn !== 'sql') return undefined
    if (clientId !== undefined && clientId !== sent.clientId)
      return 'the client must connect with the client ID in clientid_override'
    const listed = isExternalSource(source) ? this.#listedUser(user) : undefined
    // Another tenant may have a user with the same name.
    if (listed === undefined || (tenant !== undefined && tenant !== listed.tenant)) return undefined
    if (listed.password.text === noPasswordHash) return onlyCertificate
    return tenant === listed.tenant
      ? undefined
      : `the user belongs to tenant "${listed.tenant}", but ${source} names no tenant`
  }

  /** The user of the users file or the store, which answer at once. */
  #listedUser(name: string): UserRecord | undefined {
    for (const directory of this.directories) {
      const record = directory.source === 'users' ? (directory.lookUp!(name) as UserRecord | undefined) : undefined
      if (record) return record
    }
    return undefined
  }

  /** Those of `others` that `source` takes for `user`. Rejects if that is not known now. */
  async sameUsers(
    source: string,
    user: string,
    clientId: string,
    others: readonly string[],
  ): Promise<readonly string[]> {
    const authenticator = this.#authenticators.find((one) => one.source === source)
    return (await authenticator?.sameUsers?.(user, clientId, others)) ?? []
  }

  /** Denies a log-in after the work of a password check. Never rejects. */
  deny(username: string, password: Uint8Array, turn: PasswordTurn | undefined, why: string): Promise<Denial> {
    return this.#decoy(username, password, turn).then(() => ({ denied: why }), denialOf)
  }

  // Takes as long as checking the password of a known user, so that the time does not reveal which users exist. The
  // choice of that user is always the same for a name, and depends on a secret.
  async #decoy(username: string, password: Uint8Array, turn: PasswordTurn | undefined): Promise<void> {
    const all = this.#authenticators.flatMap(({ decoys }) => decoys ?? [])
    const count = all.reduce((sum, decoys) => sum + decoys.count, 0)
    let index = numberBelow(count, this.#check.derive('decoy', username))
    const chosen = all.find((decoys: Decoys) => {
      if (index < decoys.count) return true
      index -= decoys.count
      return false
    })
    await (chosen ?? all[0])?.check(username, password, index, turn)
  }
}

function answerOf(
  authenticator: Authenticator,
  credentials: Credentials,
): AuthenticationResult | Promise<AuthenticationResult> {
  try {
    const answer = authenticator.authenticate(credentials)
    return answer instanceof Promise ? answer.catch(denialOf) : answer
  } catch (error) {
    return denialOf(error)
  }
}

/** An error denies the log-in, but does not count as a failed attempt. */
function denialOf(error: unknown): Denial {
  if (error instanceof BusyError) return { denied: error.message, busy: true, isOverload: true }
  const why = error instanceof Error ? error.message : 'an exception was thrown'
  return { denied: `it cannot be checked: ${why}`, busy: true }
}

function numberBelow(count: number, bytes: Uint8Array): number {
  return count === 0 ? 0 : Buffer.from(bytes).readUIntBE(0, 6) % count
}
