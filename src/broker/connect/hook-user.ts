import { isName } from '../../clients/access/identity.ts'
import { type ClientInfo, Denied } from '../../clients/connections/hooks.ts'

/**
 * Determines which user one call of the hook `authenticate` has verified.
 *
 *   returns { username }                                   ─▶ that user
 *   accepts after reading `headers`, but never `username`  ─▶ no user: it cannot have checked the name in CONNECT
 *   accepts in any other way                               ─▶ the name in CONNECT
 */
export class HookUser {
  /** The argument for the hook. */
  readonly client: ClientInfo
  readonly #sentName: string | undefined
  #hasReadName = false
  #hasReadHeaders = false

  constructor(client: ClientInfo) {
    const { username, headers } = client
    const readName = () => ((this.#hasReadName = true), username)
    const readHeaders = () => ((this.#hasReadHeaders = true), headers)
    this.#sentName = username
    this.client =
      headers === undefined
        ? client
        : {
            ...client,
            get username() {
              return readName()
            },
            get headers() {
              return readHeaders()
            },
          }
  }

  /** @param accepted the result of a hook that has not denied the client. @returns undefined for an anonymous client */
  verifiedBy(accepted: unknown): string | undefined | Denied {
    if (typeof accepted !== 'object' || accepted === null || !('username' in accepted))
      return this.#hasReadHeaders && !this.#hasReadName ? undefined : this.#sentName
    const { username } = accepted
    return isName(username) ? username : new Denied(undefined, 'the authenticate hook returned no valid username')
  }
}
