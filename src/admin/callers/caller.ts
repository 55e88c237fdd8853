import type { Clock, Random } from '../../base/host.ts'
import {
  array,
  boolean,
  number,
  objectWith,
  optional,
  string,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import type { DeviceLimit } from '../api/device-limit.ts'
import type { ErrorCode } from '../api/error-codes.ts'
import type { Scope } from '../api/scopes.ts'
import { AdminProblem } from '../http/problem.ts'
import type { TokenBounds } from './bounds.ts'

/** What tokens and log-ins need of the host: the time, and secrets. */
export interface CallerHost {
  readonly clock: Pick<Clock, 'wall'>
  readonly random: Pick<Random, 'bytes'>
}

/** What is kept of a token in place of its secret. */
export const tokenMarkShape = objectWith({
  name: optional(string),
  fingerprint: string,
  /** It is one of `StoredTokens`, and not in a file. */
  isStored: optional(boolean),
  /** Unix time. */
  expiresMs: optional(number),
})

export const personShape = objectWith({
  user: string,
  /** The authenticator that has accepted the password, or `proxy`. */
  source: string,
  /** Sorted. */
  groups: array(string),
  /** Fingerprints of the hashes that its password has had. Empty: the source cannot look a user up. */
  hashes: array(string),
  /** The Unix time at which the source ends the log-in. */
  untilMs: optional(number),
})
/** A user at the time of its log-in. */
export type Person = TypeOf<typeof personShape>

/** A scope, and the token or person that it was given to. */
export interface Grant {
  readonly scope: Scope
  /** Undefined: all devices, and all routes of the scope. */
  readonly limit?: DeviceLimit | undefined
  /** Present for the scopes `enrol` and `publish`. */
  readonly bounds?: TokenBounds | undefined
  readonly token?: TypeOf<typeof tokenMarkShape> | undefined
  readonly person?: Person | undefined
}

/** Who has sent a request. */
export interface Caller extends Grant {
  /** Only for a request with the cookie of the dashboard. */
  readonly cookie?: { readonly key: string; readonly expiresMs: number }
}

/** Credentials that give no access. Only the logs get `why` and `user`, because they would help a stranger. */
export class RefusedCaller extends AdminProblem {
  readonly why: string
  /** Undefined: the name is not known to be a user's, and may be a mistyped password. */
  readonly user: string | undefined

  constructor(status: 401 | 403, code: ErrorCode, detail: string, why = detail, user?: string) {
    // The challenge `Basic` would make browsers show their own dialog over the dashboard.
    super(status, code, detail, status === 401 ? { 'www-authenticate': 'Bearer' } : {})
    this.why = why
    this.user = user
  }
}

export function unauthorized(
  detail = 'the API token is missing or invalid; the default token is in the admin-token file in the data directory',
): RefusedCaller {
  return new RefusedCaller(401, 'unauthorized', detail)
}
