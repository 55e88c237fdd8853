import { hostOf } from '../../clients/connections/address.ts'
import type { BanIndex } from '../../clients/access/bans/bans.ts'
import type { Denial, Identity, PasswordTurn, UserRecord, UserTraits } from '../../clients/access/identity.ts'
import type { Chain } from '../../clients/access/login/chain.ts'
import { type GroupAccess, limitKey } from '../api/device-limit.ts'
import { includes } from '../api/scopes.ts'
import type { RequestClaim, RequestLogIns } from '../../broker/connect/request-log-ins.ts'
import type { Clock } from '../../base/host.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { AdminProblem } from '../http/problem.ts'
import { type Grant, type Person, RefusedCaller } from './caller.ts'
import { type FoundUser, UserRecords } from './user-records.ts'

/** The log-in methods of the clients. */
export interface UserSources {
  readonly chain: Chain
  readonly methods: readonly string[]
  readonly fileUsers: ReadonlyMap<string, UserTraits> | undefined
}

export interface PeopleParts {
  readonly clock: Pick<Clock, 'now' | 'wall'>
  readonly requests: RequestLogIns
  readonly bans: Pick<BanIndex, 'find' | 'spellings'>
  /** A reload replaces them. Undefined: clients need not log in, so no name is verified. */
  readonly sources: () => UserSources | undefined
  /** The weak hash of the same password that a hash has replaced. */
  readonly replacedBy: (hash: string) => string | undefined
}

const wrongPassword =
  'wrong user name or password, or the user may not log in: it must be in a group in admin.groups, and must not belong to a tenant'
const noGroup = 'the user is not in any group in admin.groups'
const severalLimits = 'the user is in several groups in admin.groups that have the same scope, but different limits'
const delayed = new AdminProblem(
  429,
  'delayed',
  'login is delayed because of earlier attempts; check the password, and try again in 30 seconds',
  { 'retry-after': '30' },
)
const unavailable = new AdminProblem(
  503,
  'unavailable',
  'user authentication is currently unavailable; try again later, or use an API token',
)

/** Gives users the scope and the limit of their groups, and tells whether they still have those. */
export class People {
  /** A reload replaces them. */
  groups: ReadonlyMap<string, GroupAccess> = new Map()
  readonly #parts: PeopleParts
  readonly #records: UserRecords

  constructor(parts: PeopleParts) {
    this.#parts = parts
    this.#records = new UserRecords(parts.clock)
  }

  get acceptsPasswords(): boolean {
    return this.groups.size > 0 && this.#parts.sources() !== undefined
  }

  /** @throws AdminProblem, which is the same for a wrong password and for a user without a scope */
  async logIn(claim: RequestClaim): Promise<Grant> {
    if (!this.acceptsPasswords)
      throw new RefusedCaller(401, 'unauthorized', 'password login requires auth and admin.groups; use an API token')
    this.#checkBansOfName(claim.user, claim.remote)
    let found: FoundUser | undefined
    const result = await this.#parts.requests.check<Grant>(claim, async (turn) => {
      const sources = this.#parts.sources()
      try {
        // Read before the check, so that a password that changes meanwhile ends the log-in.
        found = sources && (await this.#records.find(sources.chain, claim.user, 'fresh'))
      } catch {
        return { denied: 'the user lookup failed', busy: true }
      }
      return sources ? this.#verify(sources.chain, claim, found, turn) : { denied: 'auth was removed' }
    })
    if (!('denied' in result)) {
      await this.checkBans(result.person!, claim.remote)
      return result
    }
    if (result.busy ?? result.unavailable) throw result.isDelayed ? delayed : unavailable
    throw new RefusedCaller(401, 'unauthorized', wrongPassword, result.denied, found && claim.user)
  }

  /** For a person whom a trusted proxy has logged in. @throws RefusedCaller */
  vouchedFor(user: string, groups: readonly string[]): Grant {
    const refusal = this.#refusalOf({ groups }) ?? this.#refusalInFile(user)
    if (refusal === undefined)
      return { ...this.#accessOf(groups)[0]!, person: { user, source: 'proxy', groups, hashes: [] } }
    const detail = `the proxy authenticated ${JSON.stringify(user)} with the groups ${JSON.stringify(groups)}, but ${refusal}`
    throw new RefusedCaller(403, 'scope', detail, refusal, user)
  }

  /** Whether the user still has the password, the groups, the scope and the limit of its log-in. @throws AdminProblem if that is not known */
  async isCurrent(person: Person, { scope, limit }: GroupAccess): Promise<boolean> {
    const { user, source, groups, hashes, untilMs = Infinity } = person
    const sources = this.#parts.sources()
    const [access, other] = this.#accessOf(groups)
    if (other || access?.scope !== scope || limitKey(access.limit) !== limitKey(limit)) return false
    if (!sources || this.#parts.clock.wall() >= untilMs) return false
    if (this.#refusalInFile(user) !== undefined) return false
    if (hashes.length === 0) return sources.methods.includes(source)
    try {
      // A recent answer can be older than a log-in on another node.
      for (const age of ['recent', 'fresh'] as const)
        if (this.#isUnchanged(person, await this.#records.find(sources.chain, user, age))) return true
      return false
    } catch {
      throw unavailable
    }
  }

  /** Includes the bans of other spellings that log in as the same user. @throws AdminProblem */
  async checkBans({ user, source }: Person, remote: string): Promise<void> {
    const { bans, sources } = this.#parts
    this.#checkBansOfName(user, remote)
    const asked = sources()?.chain.sameUsers(source, user, '', bans.spellings.othersOf(user))
    for (const other of (await asked?.catch(() => Promise.reject(unavailable))) ?? [])
      this.#checkBansOfName(other, remote)
  }

  #checkBansOfName(user: string, remote: string): void {
    const { bans, clock } = this.#parts
    if (bans.find({ user, address: hostOf(remote), tenant: '' }, clock.wall()))
      throw new RefusedCaller(403, 'banned', 'this user or address is banned; an API token still works')
  }

  /** The fingerprints of a hash, and of the weak one that it has replaced. */
  fingerprintsOf(hash: string): readonly string[] {
    return [hash, this.#parts.replacedBy(hash) ?? []].flat().map((text) => fingerprint(text))
  }

  async #verify(
    chain: Chain,
    { user, password, remote }: RequestClaim,
    found: FoundUser | undefined,
    turn: PasswordTurn,
  ): Promise<Grant | Denial> {
    const credentials = { clientId: '', username: user, password, remote, protocol: 'admin', turn }
    // The password of a device is not compared: the cache of right passwords would reveal it by a fast answer.
    const refusal = found && this.#refusalOf(found.record)
    if (refusal !== undefined) return chain.deny(user, password, turn, refusal)
    const logIn = await chain.authenticate(credentials)
    if ('denied' in logIn) return logIn
    const { identity } = logIn
    if (!chain.directories.some(({ source }) => source === identity.source)) return this.#grantOf(identity, undefined)
    if (found?.source === identity.source) return this.#grantOf(identity, found.record)
    return { denied: 'the user was changed during authentication', busy: true }
  }

  #grantOf(identity: Identity, record: UserRecord | undefined): Grant | Denial {
    const { user, source, expiresAt } = identity
    // The log-in would outlast the old password, because only the new one is compared later.
    if (identity.oldPasswordOf) return { denied: 'an old password is valid only for clients' }
    const denied = this.#refusalOf(identity) ?? this.#refusalInFile(user)
    if (denied !== undefined) return { denied }
    const groups = sorted(identity.groups)
    const hashes = record ? this.fingerprintsOf(record.password.text) : []
    const person = { user, source, groups, hashes, ...(expiresAt !== undefined && { untilMs: expiresAt * 1000 }) }
    return { ...this.#accessOf(groups)[0]!, person }
  }

  #isUnchanged({ source, groups, hashes }: Person, found: FoundUser | undefined): boolean {
    if (found?.source !== source || this.#refusalOf(found.record) !== undefined) return false
    const hasPassword = this.fingerprintsOf(found.record.password.text).some((one) => hashes.includes(one))
    return hasPassword && JSON.stringify(sorted(found.record.groups)) === JSON.stringify(groups)
  }

  /** A scope covers all tenants, and the groups of a tenant are not the operator's. */
  #refusalOf({ tenant, groups = [], ...limits }: UserTraits): string | undefined {
    if (tenant !== undefined) return 'the user belongs to a tenant'
    const [access, other] = this.#accessOf(groups)
    return limitOf(limits) ?? (access === undefined ? noGroup : other && severalLimits)
  }

  /** The limits of a name in the users file also apply when another source vouches for it, as they do for clients. */
  #refusalInFile(user: string): string | undefined {
    const entry = this.#parts.sources()?.fileUsers?.get(user)
    return entry && entry.tenant === undefined ? limitOf(entry) : undefined
  }

  /** The distinct entries with the highest scope, or the one of those without a limit. A scope never gets the limit of another entry. */
  #accessOf(groups: readonly string[]): GroupAccess[] {
    const entries = groups.flatMap((group) => this.groups.get(group) ?? [])
    const highest = entries.filter(({ scope }) => entries.every((other) => includes(scope, other.scope)))
    const unlimited = highest.find(({ limit }) => limit === undefined)
    return unlimited ? [unlimited] : [...new Map(highest.map((entry) => [limitKey(entry.limit), entry])).values()]
  }
}

function limitOf({ disabled, clientId }: UserTraits): string | undefined {
  if (disabled) return 'the user is disabled'
  return clientId === undefined ? undefined : 'the user is bound to a client ID'
}

function sorted(groups: readonly string[] = []): readonly string[] {
  return [...new Set(groups)].sort()
}
