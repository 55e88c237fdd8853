// Users and rules from the results of queries. Any invalid value refuses the log-in: ignoring it could ignore a restriction.
// No message quotes a value, because the columns may be mixed up with that of the hash.

import { parseFilter } from '../../../base/message/topic.ts'
import type { SqlResult } from '../../../base/platform/sql/connection.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import type { Affiliation, LogInLimits } from '../identity.ts'
import { hasPlaceholder } from '../rules/placeholders.ts'
import { Act, actions, actionsOf, everyAction, type Rule } from '../rules/rules.ts'
import { openDenialFault } from '../rules/topic-spelling.ts'
import { identityOf } from './claims.ts'
import { emqxTopicOf, hasEmqxSyntax } from './emqx-acl.ts'
import { emqxHash } from './emqx-hashes.ts'
import { type EmqxScheme, superuserFlagOf, superusersGroup, usesSalt } from './emqx-scheme.ts'
import { parseHash, type PasswordHash } from './password-hash.ts'

/** `clientId` is the column `clientid_override` of EMQX. */
export type SqlAffiliation = Affiliation & Pick<LogInLimits, 'clientId'>

export interface SqlUser extends SqlAffiliation {
  readonly password: PasswordHash
}

export interface UserRows extends SqlResult {
  /** The query finds the same rows for another spelling of the name, and does not say which one is stored. */
  readonly isAmbiguous?: true
}

const userColumns = ['hash', 'user', 'groups', 'tenant', 'clientid_override']
/** With `auth.sql.hash`. */
const emqxColumns = [...userColumns, 'salt', 'is_superuser']
const ruleColumns = ['topic', 'actions', 'rw', 'effect']
/** The rules are compiled at each log-in. */
export const maxRuleRows = 10_000

/** What is wrong with the columns of `query`; undefined: nothing. */
export function userColumnsFault(
  columns: readonly string[],
  scheme?: EmqxScheme,
  needsTenant = false,
): string | undefined {
  const names = userNamesOf(columns, scheme)
  if (!names.includes('hash') && names.includes('password_hash') && names.includes('salt'))
    return 'it returns no column hash, but password_hash and salt: for an EMQX table, set auth.sql.hash'
  if (!names.includes('hash')) return `it returns no column hash, but ${listText(columns)}: write "… as hash"`
  // Other columns are ignored, unless they seem to be meant as a restriction.
  for (const meant of ['groups', 'tenant']) {
    const similar = names.find((name) => name.startsWith(meant.replace(/s$/, '')))
    if (similar !== undefined && !names.includes(meant)) return `it returns the column ${similar}: name it ${meant}`
  }
  if (needsTenant && !names.includes('tenant'))
    return `it returns no column tenant, although tenants are configured: add it, or write "'' as tenant" if its users have none`
  if (scheme && usesSalt(scheme) && !names.includes('salt'))
    return 'it returns no column salt, which auth.sql.hash needs: add it, or set saltPosition: disable'
  return repeatedFault(names, scheme ? emqxColumns : userColumns)
}

export function ignoredColumns(columns: readonly string[], scheme?: EmqxScheme): string[] {
  const names = userNamesOf(columns, scheme)
  return columns.filter((_, at) => !(scheme ? emqxColumns : userColumns).includes(names[at]!))
}

export function hasUserColumn(columns: readonly string[]): boolean {
  return namesOf(columns, 'hash').includes('user')
}

function userNamesOf(columns: readonly string[], scheme: EmqxScheme | undefined): readonly string[] {
  return namesOf(columns, 'hash').map((name) => (scheme && name === 'password_hash' ? 'hash' : name))
}

/** As `userColumnsFault`, for `rulesQuery`. An unknown column could be meant to limit a rule. */
export function ruleColumnsFault(columns: readonly string[]): string | undefined {
  const names = namesOf(columns, 'topic')
  if (!names.includes('topic')) return `it returns no column topic, but ${listText(columns)}: write "… as topic"`
  const unknown = names.find((name) => !ruleColumns.includes(name))
  if (unknown !== undefined) return `it returns the column ${unknown}, which is not one of ${ruleColumns.join(', ')}`
  if (names.includes('actions') && names.includes('rw')) return 'it returns both actions and rw: leave one out'
  return repeatedFault(names, ruleColumns)
}

/** @returns undefined if there is no such user, and a text if the row cannot be used */
export function userOf(result: UserRows, name: string, scheme?: EmqxScheme): SqlUser | string | undefined {
  const row = rowOf(result, name, scheme)
  if (typeof row !== 'object') return row
  const text = textOf(row.hash)?.trim()
  if (!text) return 'the column hash is NULL, empty or not text'
  if (!scheme && /^[\da-f]{32,}$/i.test(text))
    return 'the column hash is not a password hash: for a digest in hexadecimal, set auth.sql.hash'
  const password = scheme ? saltedHashIn(row, text, scheme) : parseHash(text)
  if (typeof password === 'string') return `the column hash ${password}`
  const affiliation = affiliationIn(row, name)
  return typeof affiliation === 'string' ? affiliation : { password, ...affiliation }
}

/** Spaces are part of a salt, and of a plain password. */
function saltedHashIn({ hash, salt }: UserRow, text: string, scheme: EmqxScheme): PasswordHash | string {
  const bytes = salt instanceof Uint8Array ? salt : Buffer.from(typeof salt === 'string' ? salt : (textOf(salt) ?? ''))
  return emqxHash(scheme, typeof hash === 'string' ? hash : text, bytes)
}

/** As `userOf`, for a log-in that needs no password. */
export function affiliationOf(
  result: UserRows,
  name: string,
  scheme?: EmqxScheme,
): SqlAffiliation | string | undefined {
  const row = rowOf(result, name, scheme)
  return typeof row === 'object' ? affiliationIn(row, name) : row
}

type UserRow = Record<'hash' | 'groups' | 'tenant' | 'clientId' | 'salt' | 'superuser', unknown>

function rowOf(
  { columns, rows, isAmbiguous }: UserRows,
  name: string,
  scheme?: EmqxScheme,
): UserRow | string | undefined {
  if (isAmbiguous)
    return 'the query also finds this row for other spellings of the name: return the stored name as the column user'
  const names = userNamesOf(columns, scheme)
  // The database may have compared the name without case or accents, and rules and sessions belong to the exact name.
  const own = names.includes('user') ? rows.filter((row) => textOf(row[names.indexOf('user')]) === name) : rows
  if (own.length !== 1) return own.length === 0 ? undefined : `the query returns ${own.length} rows instead of one`
  const [hash, , groups, tenant, clientId, salt, superuser] = emqxColumns.map(
    (column) => own[0]![names.indexOf(column)],
  )
  return { hash, groups, tenant, clientId, salt, superuser: scheme && superuser }
}

function affiliationIn({ groups, tenant, clientId, superuser }: UserRow, name: string): SqlAffiliation | string {
  const flag = typeof superuser === 'boolean' ? String(superuser) : isEmpty(superuser) ? '' : (textOf(superuser) ?? '?')
  // MySQL's TRUE is 1, which EMQX accepts from a database.
  const isMember = flag === '1' || superuserFlagOf(flag)
  if (isMember === undefined) return 'the column is_superuser must be true, false, 1 or 0'
  // An outer join that finds nothing must not move a user out of its tenant.
  if (tenant === null)
    return "the column tenant is NULL: for a user without a tenant, return '', as in coalesce(tenant, '')"
  const claimed = {
    user: name,
    groups: listOf(groups),
    tenant: isEmpty(tenant) ? undefined : (textOf(tenant) ?? tenant),
    clientid_override: textOf(clientId) ?? clientId,
  }
  const identity = identityOf(claimed, 'sql', 'auth.sql.query')
  if (typeof identity === 'string') return identity
  const all = isMember === true ? [...new Set([...(identity.groups ?? []), superusersGroup])] : identity.groups
  return definedOnly({ groups: all, tenant: identity.tenant, clientId: identity.clientId })
}

/** @returns a text if a row cannot be used */
export function rulesOf({ columns, rows }: SqlResult, user?: string): readonly Rule[] | string {
  if (rows.length > maxRuleRows) return `rulesQuery returns more than ${maxRuleRows} rows`
  const names = namesOf(columns, 'topic')
  const rules = new RuleList('auth.sql.rulesQuery')
  for (const [at, row] of rows.entries()) {
    const fault = addRule(rules, (column) => row[names.indexOf(column)], user)
    if (fault !== undefined) return `row ${at + 1} of rulesQuery: ${fault}`
  }
  return rules.all()
}

/** @param valueOf gives undefined for a column that the query lacks @returns the fault */
function addRule(rules: RuleList, valueOf: (column: string) => unknown, user: string | undefined): string | undefined {
  const effect = valueOf('effect') === undefined ? 'allow' : textOf(valueOf('effect'))?.toLowerCase()
  // An outer join gives a row without a topic to a user without rules.
  if (isEmpty(valueOf('topic')) && effect !== 'deny') return undefined
  if (effect !== 'allow' && effect !== 'deny') return 'effect must be allow or deny'
  const written = textOf(valueOf('topic')) ?? ''
  const { topic, isExact } = emqxTopicOf(written)
  if (!isRuleTopic(topic)) return 'topic must be a topic filter without $share/'
  // A row that allows then grants nothing, and `users check` reports it.
  if (effect === 'deny' && hasEmqxSyntax(topic))
    return 'topic has a placeholder that is not replaced: use %u, %c, ${username} or ${clientid}, and none after eq'
  const fault = effect === 'deny' && !written.startsWith('eq ') ? openDenialFault(topic, user) : undefined
  if (fault !== undefined) return `topic would stay open: ${fault}`
  if (isExact && hasPlaceholder(topic)) return 'topic cannot have a placeholder after eq'
  const bits = valueOf('rw') === undefined ? bitsOfActions(valueOf('actions')) : bitsOfRw(valueOf('rw'))
  if (typeof bits === 'string') return bits
  // Only a subscription can have wildcards. If it is denied, other filters may still deliver its messages.
  if (isExact) rules.add(effect, bits & (Act.subscribe | Act.shared), topic, 'exact')
  if (!isExact || effect === 'allow') rules.add(effect, isExact ? bits & Act.receive : bits, topic)
  return undefined
}

function bitsOfActions(value: unknown): number | string {
  if (value === undefined) return everyAction
  const list = listOf(value)
  const given: unknown[] = Array.isArray(list) ? list : []
  const known = given.flatMap((one) => actions.find((action) => action === textOf(one)?.toLowerCase()) ?? [])
  if (known.length === 0 || known.length < given.length) return `actions must list some of ${actions.join(', ')}`
  return known.reduce((bits, action) => bits | Act[action], 0)
}

export const writeActions = Act.publish | Act.retain | Act.will

/** The access numbers of Mosquitto: 1 read, 2 write, 4 subscribe. Reading is of no use without subscribing. */
function bitsOfRw(value: unknown): number | string {
  const text = textOf(value) ?? ''
  if (!/^[0-7]$/.test(text)) return 'rw must be a number from 0 to 7'
  const rw = Number(text)
  return (rw & 1 ? Act.receive : 0) | (rw & 2 ? writeActions : 0) | (rw & 5 ? Act.subscribe | Act.shared : 0)
}

/** As in an `acl_file`, %u and %c may be a part of a level. */
export function isRuleTopic(text: string): boolean {
  return !text.startsWith('$share/') && attempt(() => parseFilter(text)) !== undefined
}

interface OpenRule extends Rule {
  readonly topics: string[]
}

/** Joins the rows with the same effect and actions into one rule. */
export class RuleList {
  readonly #source: string
  readonly #rules = new Map<string, OpenRule>()

  /** @param source names the query in explanations */
  constructor(source: string) {
    this.#source = source
  }

  add(effect: Rule['effect'], bits: number, topic: string, filters?: 'exact'): void {
    if (bits === 0) return
    const key = `${effect} ${bits} ${filters}`
    const place = { source: this.#source }
    const rule: OpenRule = this.#rules.get(key) ?? {
      effect,
      who: { everybody: true },
      actions: actionsOf(bits),
      topics: [],
      ...(filters && { filters }),
      place,
    }
    rule.topics.push(topic)
    this.#rules.set(key, rule)
  }

  all(): readonly Rule[] {
    return [...this.#rules.values()]
  }
}

/** A text, binary string or number as text, without the padding of `char(n)` and `binary(n)`. */
export function textOf(value: unknown): string | undefined {
  if (typeof value === 'number') return String(value)
  const text = value instanceof Uint8Array ? attempt(() => utf8.decode(value)) : value
  if (typeof text !== 'string') return undefined
  let end = text.length
  while (text[end - 1] === ' ' || text[end - 1] === '\0') end--
  return text.slice(0, end)
}

const utf8 = new TextDecoder('utf-8', { fatal: true })

function isEmpty(value: unknown): boolean {
  return value === undefined || value === null || textOf(value) === ''
}

/** An array, a JSON array or a text with commas as an array. Other values stay as they are, for the caller to refuse. */
function listOf(value: unknown): unknown {
  if (isEmpty(value)) return undefined
  const text = textOf(value)?.trim()
  const list = text === undefined ? value : splitList(text)
  if (!Array.isArray(list)) return list
  return list.filter((item) => !isEmpty(item)).map((item: unknown) => textOf(item)?.trim() ?? item)
}

function splitList(text: string): unknown {
  if (text.startsWith('[') || text === 'null') return attempt((): unknown => JSON.parse(text) ?? []) ?? text
  if (!text.startsWith('{')) return text.split(',')
  // The driver of PostgreSQL leaves an array of an enum as text.
  const items = /^\{([^"{}]*)\}$/.exec(text)?.[1]?.split(',')
  return items?.filter((item) => item !== 'NULL') ?? text
}

/** @param only the meaning of a single column, whatever its name */
function namesOf(columns: readonly string[], only: string): readonly string[] {
  return columns.length === 1 ? [only] : columns.map((name) => name.toLowerCase())
}

function repeatedFault(names: readonly string[], known: readonly string[]): string | undefined {
  const repeated = known.find((name) => names.indexOf(name) !== names.lastIndexOf(name))
  return repeated && `it returns the column ${repeated} twice`
}

function listText(columns: readonly string[]): string {
  return columns.join(', ') || 'none at all'
}
