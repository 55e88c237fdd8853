import { setLatest } from '../../clients/access/login/counts.ts'
import type { Scope } from '../api/scopes.ts'
import { json } from '../../coordination/port/wire/fields.ts'
import { boolean, number, object, optional, type Shape, string } from '../../coordination/port/wire/shapes.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { ReplicatedTables } from '../../coordination/tables/tables.ts'
import { type CallerHost, type Grant, personShape, tokenMarkShape } from '../callers/caller.ts'
import { limitShape } from '../callers/limit.ts'

/** A row of the table, under the fingerprint of its cookie. Times are Unix times, so that the sleep of a computer counts. */
export interface StoredLogIn extends Omit<Grant, 'bounds'> {
  /** The node that has checked the token or password. */
  readonly node: string
  readonly createdMs: number
  readonly expiresMs: number
  /** The row stays, so that a node that has missed the end cannot bring the log-in back. */
  readonly isEnded: boolean
}

/** A log-in code, or the value of a cookie. */
interface Credential {
  readonly secret: string
  readonly expiresMs: number
}

const logInShape = object<StoredLogIn>({
  // A scope of a later release includes nothing here.
  scope: string as Shape<Scope>,
  limit: optional(limitShape),
  token: optional(tokenMarkShape),
  person: optional(personShape),
  node: string,
  createdMs: number,
  expiresMs: number,
  isEnded: boolean,
})

/** 0.9.0 ignores `limit`, so the row of a limited log-in has a scope that it does not know. */
const limitedPrefix = 'limited:'

function withPlainScope(row: StoredLogIn): StoredLogIn {
  return row.limit ? { ...row, scope: row.scope.slice(limitedPrefix.length) as Scope } : row
}

const maxRehashed = 1000
const codeMs = 10 * 60_000
const cookieMs = 12 * 3_600_000
/** `ofOne` applies to each person and token, so that nobody can log the others out. */
export const maxLogIns = { ofOne: 64, total: 4096 }

/** Who is logged in to the dashboard. All nodes store the log-ins. A code for a link exists only in the memory of its node. */
export class DashboardLogIns {
  readonly #host: CallerHost
  readonly #node: string
  readonly #rows: ReplicatedTable<StoredLogIn>
  /** By fingerprint, the oldest first. */
  readonly #codes = new Map<string, { readonly grant: Grant; readonly expiresMs: number }>()
  /** The latest arguments of `rehashed`, by each fingerprint. A weak hash can be replaced before its log-in is stored. */
  readonly #rehashed = new Map<string, readonly string[]>()

  /** Call it before the cluster starts. */
  constructor(host: CallerHost, tables: Pick<ReplicatedTables, 'open'>, node: string) {
    this.#host = host
    this.#node = node
    this.#rows = tables.open({ name: 'dashboard-log-ins', isStored: true, codec: json(logInShape), merge: joined })
    this.#rows.onChange(({ row, before }) => {
      if (row && !before) this.#trim(holderOf(row))
    })
  }

  createCode(grant: Grant): Credential {
    const others = [...this.#codes].filter(([, code]) => holderOf(code.grant) === holderOf(grant))
    if (others.length >= maxLogIns.ofOne) this.#codes.delete(others[0]![0])
    const [secret, expiresMs] = [this.#newSecret(), this.#host.clock.wall() + codeMs]
    this.#codes.set(fingerprint(secret), { grant, expiresMs })
    return { secret, expiresMs }
  }

  /** The grant of a valid code, which cannot be used again. */
  redeem(secret: string): Grant | undefined {
    const code = this.#codes.get(fingerprint(secret))
    this.#codes.delete(fingerprint(secret))
    return code && this.#host.clock.wall() < code.expiresMs ? code.grant : undefined
  }

  create({ limit, token, person, ...grant }: Grant): Credential {
    const scope = limit ? ((limitedPrefix + grant.scope) as Scope) : grant.scope
    const [secret, createdMs] = [this.#newSecret(), this.#host.clock.wall()]
    const expiresMs = Math.min(createdMs + cookieMs, person?.untilMs ?? token?.expiresMs ?? Infinity)
    const row = { scope, limit, token, person, node: this.#node, createdMs, expiresMs, isEnded: false }
    this.#rows.merge(fingerprint(secret), row)
    for (const hash of person?.hashes ?? []) this.#addHashes(this.#rehashed.get(hash) ?? [])
    return { secret, expiresMs }
  }

  /** The log-in of a cookie, unless it has ended or expired. */
  find(secret: string): readonly [key: string, logIn: StoredLogIn] | undefined {
    const key = fingerprint(secret)
    const row = this.#rows.get(key)
    return row && this.#isOpen(row) ? [key, withPlainScope(row)] : undefined
  }

  all(): readonly (readonly [key: string, logIn: StoredLogIn])[] {
    return this.#openRows().map(([key, row]) => [key, withPlainScope(row)])
  }

  end(key: string): void {
    const row = this.#rows.get(key)
    if (row) this.#rows.merge(key, { ...row, isEnded: true })
  }

  /** @param hashes fingerprints of hashes of one password. A log-in that has one of them gets the others too */
  rehashed(hashes: readonly string[]): void {
    for (const hash of hashes) setLatest(this.#rehashed, hash, hashes, maxRehashed)
    this.#addHashes(hashes)
  }

  #addHashes(hashes: readonly string[]): void {
    for (const [key, { person, ...row }] of this.#openRows())
      if (person?.hashes.some((one) => hashes.includes(one)))
        this.#rows.merge(key, { ...row, person: { ...person, hashes } })
  }

  #openRows(): (readonly [key: string, row: StoredLogIn])[] {
    return [...this.#rows].filter(([, row]) => this.#isOpen(row))
  }

  #isOpen({ isEnded, expiresMs }: StoredLogIn): boolean {
    return !isEnded && this.#host.clock.wall() < expiresMs
  }

  #newSecret(): string {
    return Buffer.from(this.#host.random.bytes(24)).toString('base64url')
  }

  /** All nodes forget the oldest rows, so a row that returns from another node is forgotten again. */
  #trim(holder: string): void {
    const oldestMs = this.#host.clock.wall() - cookieMs
    for (const [key, { createdMs }] of [...this.#rows]) if (createdMs <= oldestMs) this.#rows.forget(key)
    const ofHolder = [...this.#rows].filter(([, row]) => holderOf(row) === holder)
    this.#keepNewest(ofHolder, maxLogIns.ofOne)
    this.#keepNewest([...this.#rows], maxLogIns.total)
  }

  #keepNewest(rows: [key: string, row: StoredLogIn][], count: number): void {
    if (rows.length <= count) return
    rows.sort(([key, row], [otherKey, other]) => other.createdMs - row.createdMs || (key < otherKey ? -1 : 1))
    for (const [key] of rows.slice(count)) this.#rows.forget(key)
  }
}

function holderOf({ person, token }: Grant): string {
  return person ? `person ${person.user}` : `token ${token?.fingerprint}`
}

function joined(known: StoredLogIn, other: StoredLogIn): StoredLogIn {
  const { person } = known
  const added = other.person?.hashes.filter((one) => !person?.hashes.includes(one)) ?? []
  if (added.length === 0 && (known.isEnded || !other.isEnded)) return known
  const hashes = [...(person?.hashes ?? []), ...added].sort()
  return { ...known, isEnded: known.isEnded || other.isEnded, person: person && { ...person, hashes } }
}
