import { addressKey, hostOf } from '../../clients/connections/address.ts'
import { setLatest } from '../../clients/access/login/counts.ts'
import type { RequestClaim } from '../../broker/connect/request-log-ins.ts'
import type { Clock, Random } from '../../base/host.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { type Grant, unauthorized } from './caller.ts'
import type { People } from './people.ts'

interface RecentLogIn {
  readonly secret: string
  readonly grant: Promise<Grant>
  readonly untilMs: number
}

interface BasicHost {
  readonly clock: Pick<Clock, 'now'>
  readonly random: Pick<Random, 'bytes'>
}

export const rememberedMs = 60_000
const maxRemembered = 1000

/** HTTP Basic (RFC 7617). A script sends its password with each request, so a right one is remembered for a minute. */
export class BasicLogIns {
  readonly #people: People
  readonly #host: BasicHost
  /**
   * The last attempt of each address and user. Any other password replaces it: otherwise a guesser could try
   * passwords against the remembered one without any delay.
   */
  readonly #recent = new Map<string, RecentLogIn>()
  /** Exists only in this process, so that the fingerprints do not reveal passwords. */
  #key: string | undefined

  constructor(people: People, host: BasicHost) {
    this.#people = people
    this.#host = host
  }

  /** @param encoded what follows the scheme in the header. @throws AdminProblem */
  async logIn(encoded: string, remote: string): Promise<Grant> {
    const { clock, random } = this.#host
    const claim = claimOf(encoded, remote)
    const pair = fingerprint(`${addressKey(hostOf(remote))}\0${claim.user}`)
    this.#key ??= Buffer.from(random.bytes(16)).toString('hex')
    const secret = fingerprint(this.#key + encoded)
    const known = this.#recent.get(pair)
    if (known?.secret === secret && clock.now() < known.untilMs) {
      const grant = await known.grant
      if (await this.#people.isCurrent(grant.person!, grant)) return grant
      // Simultaneous requests share the next attempt too.
      this.#forget(pair, known)
      return this.logIn(encoded, remote)
    }
    const attempt = { secret, grant: this.#people.logIn(claim), untilMs: clock.now() + rememberedMs }
    setLatest(this.#recent, pair, attempt, maxRemembered)
    attempt.grant.catch(() => this.#forget(pair, attempt))
    return attempt.grant
  }

  #forget(pair: string, attempt: RecentLogIn): void {
    if (this.#recent.get(pair) === attempt) this.#recent.delete(pair)
  }
}

/** @throws RefusedCaller */
function claimOf(encoded: string, remote: string): RequestClaim {
  const bytes = Buffer.from(encoded, 'base64')
  const colon = bytes.indexOf(':')
  if (colon < 0)
    throw unauthorized('Basic authentication requires NAME:PASSWORD in Base64; use the Bearer scheme for an API token')
  return { remote, user: bytes.toString('utf8', 0, colon), password: bytes.subarray(colon + 1) }
}
