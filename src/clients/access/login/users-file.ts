import { type Document, isMap, isNode, isScalar, LineCounter, parseDocument, Scalar, visit, type YAMLMap } from 'yaml'
import { isTenantName, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { isName, type Affiliation, type LogInLimits } from '../identity.ts'
import type { NewHash } from './rehashing.ts'
import { ShardedMap } from '../../../base/util/sharded-map.ts'
import type { LineError } from './mosquitto-passwords.ts'
import { hasCredentials, noCredentials } from './no-password.ts'
import { isUntil, oldPasswordFault, untilRule } from './old-password.ts'
import { parseHash, type PasswordHash } from './password-hash.ts'
import { parseVerifier, type ScramVerifier } from './scram.ts'
import { finish, itemsPerStep, type Steps } from '../../../base/util/steps.ts'
import { type EntryFields, type Layout, layoutOf, readEntry, writeEntry } from './users-entries.ts'
import { numberText, typingFaults, yamlText } from '../../../base/platform/text/typed-yaml.ts'

// The users file, which both people and the broker edit:
//
//   users:
//     anna:
//       password: "$argon2id$v=19$m=19456,t=2,p=1$…"
//       scram: "SCRAM-SHA-256$4096:…"         for v5 clients that do not send their password
//       oldPassword: "$argon2id$…"            see old-password.ts
//       oldPasswordUntil: "2030-01-31T12:00:00Z"
//       tenant: north
//       groups: [operators]
//       clientId: panel-1                     the only one that she may use
//       disabled: true
//     lamp:
//       certificate: true                     needs no password, see no-password.ts

export interface FileUser extends Affiliation, LogInLimits {
  /** Undefined: the user can only log in with SCRAM or a certificate. */
  readonly password: PasswordHash | undefined
  readonly scram: ScramVerifier | undefined
  readonly certificate?: boolean
  readonly oldPassword?: PasswordHash
  readonly oldPasswordUntil?: string
}

type ParsedUserFields = { -readonly [Key in keyof FileUser]?: FileUser[Key] }

/** The fields of a new user, or the fields to change. */
export interface UserFields extends LogInLimits {
  /** Null removes them. */
  readonly tenant?: string | null
  readonly groups?: readonly string[] | null
  /** Null removes it. */
  readonly password?: string | null
  readonly certificate?: boolean | null
  /** Null removes it, as it belongs to the old password. */
  readonly scram?: string | null
  /** Null removes them. */
  readonly oldPassword?: string | null
  readonly oldPasswordUntil?: string | null
}

/** Parses a users file. The messages in `faults` do not contain values of the file. */
export function parseUsers(text: string, faults: LineError[]): ReadonlyMap<string, FileUser> {
  return finish(readUsersFile([text], faults))
}

/** As `parseUsers`, in steps. */
export function* readUsersFile(pieces: readonly string[], faults: LineError[]): Steps<ReadonlyMap<string, FileUser>> {
  return (yield* openUsers(pieces.join(''), faults)).users
}

/**
 * Parses a users file in order to change it.
 * @param faults receives errors; if there are any, the text must not be changed
 */
export function* openUsers(text: string, faults: LineError[]): Steps<UsersText> {
  const ended = text === '' || text.endsWith('\n') ? text : `${text}\n`
  const layout = yield* layoutOf(ended)
  const entries = layout && (yield* readEntries(ended, layout, faults))
  return entries ?? new UsersDocument(text, faults)
}

/** A users file that can be read and changed. Comments are kept. */
export interface UsersText {
  readonly users: ReadonlyMap<string, FileUser>
  /** Adds a user, or changes the given fields. */
  set(name: string, fields: UserFields): void
  remove(name: string): void
  toString(): string
}

/** @returns undefined when entries refer to each other or the YAML is invalid, so that the whole file must be parsed */
function* readEntries(text: string, layout: Layout, faults: LineError[]): Steps<UsersText | undefined> {
  const { starts } = layout
  const users = new ShardedMap<FileUser>()
  const texts = new ShardedMap<string | undefined>()
  const found: LineError[] = []
  let line = text.slice(0, starts[0]).split('\n').length
  for (const [at, start] of starts.entries()) {
    if (at % itemsPerStep === 0) yield
    const entry = text.slice(start, starts[at + 1])
    const known = readEntry(entry)
    const user = known && isName(known.name) ? userOf(known.fields) : undefined
    if (known && user) {
      if (users.has(known.name)) found.push({ line, column: layout.indent + 1, message: listedTwice(known.name) })
      users.set(known.name, user)
      texts.set(known.name, entry)
    } else {
      if (/(^|[\s[{,])[&*]/.test(entry)) return undefined
      const wrong: LineError[] = []
      const document = new UsersDocument(`users:\n${entry}`, wrong)
      if (document.isBroken) return undefined
      for (const error of wrong) found.push({ ...error, line: line + error.line - 2 })
      for (const [name, one] of document.users) {
        if (users.has(name)) found.push({ line, column: layout.indent + 1, message: listedTwice(name) })
        users.set(name, one)
        texts.set(name, entry)
      }
    }
    line += entry.split('\n').length - 1
  }
  for (const error of found) faults.push(error)
  return usersEntries(layout, users, texts)
}

function userOf(fields: EntryFields): FileUser | undefined {
  const found: ParsedUserFields = {}
  for (const [key, value] of Object.entries(fields)) if (addField(found, key, value) !== undefined) return undefined
  if (oldPasswordFault(found) !== undefined) return undefined
  return hasCredentials(found) ? { ...found, password: found.password, scram: found.scram } : undefined
}

/**
 * A file in the usual layout. Only changed entries are written again.
 * @param texts the entry of each user; undefined: it is removed
 */
function usersEntries(
  { head, indent }: Layout,
  users: UsersText['users'],
  texts: ShardedMap<string | undefined>,
): UsersText {
  function set(name: string, fields: UserFields): void {
    const text = texts.get(name)
    // `writeEntry` writes no comments, so entries with comments are changed by the YAML library.
    const known = text === undefined ? { fields: {} } : /^ *#/m.test(text) ? undefined : readEntry(text)
    if (known) {
      const next = Object.entries({ ...known.fields, ...fields }).filter(([, value]) => value != null)
      const blank = /\n(\n*)$/.exec(text ?? '')?.[1] ?? ''
      texts.set(name, writeEntry(name, Object.fromEntries(next) as EntryFields, indent) + blank)
    } else {
      const document = new UsersDocument(`users:\n${text}`, [])
      document.set(name, fields)
      texts.set(name, document.toString(indent).replace('users:\n', ''))
    }
  }

  function remove(name: string): void {
    if (texts.has(name)) texts.set(name, undefined)
  }

  return { users, set, remove, toString: () => head + [...texts.values()].join('') }
}

/** A file in any valid YAML layout. */
class UsersDocument implements UsersText {
  readonly users: ReadonlyMap<string, FileUser>
  /** The text is not valid YAML. */
  readonly isBroken: boolean
  readonly #document: Document

  constructor(text: string, faults: LineError[]) {
    const lines = new LineCounter()
    // The library compares each key with all others, which is slow. `readUsers` finds duplicates instead.
    const options = { lineCounter: lines, prettyErrors: false, stringKeys: true, uniqueKeys: false }
    this.#document = parseDocument(text, options)
    const error = (offset: number, message: string): void => {
      const { line, col } = lines.linePos(offset)
      faults.push({ line: Math.max(line, 1), column: Math.max(col, 1), message })
    }
    const mistyped = typingFaults(this.#document, text)
    for (const { offset, message } of mistyped) error(offset, message)
    // A group or tenant `007` is a name.
    visit(this.#document, {
      Pair: (_, { key, value }) =>
        isScalar(key) && key.value === 'password' && !isMap(value) ? visit.SKIP : undefined,
      Scalar: (_, node) => void (node.value = numberText(node) ?? node.value),
    })
    const broken = [...this.#document.errors, ...this.#document.warnings]
    // The messages of the library quote the text, which may contain hashes.
    for (const { pos, code } of broken) error(pos[0], `YAML: ${code.toLowerCase().replaceAll('_', ' ')}`)
    this.isBroken = broken.length + mistyped.length > 0
    this.users = this.isBroken ? new Map() : readUsers(this.#document, error)
  }

  set(name: string, fields: UserFields): void {
    const document = this.#document
    if (!isMap(document.contents)) document.contents = document.createNode({})
    if (!isMap(document.get('users', true))) document.set('users', document.createNode({}))
    for (const [key, value] of Object.entries(fields) as [keyof UserFields, UserFields[keyof UserFields]][]) {
      const path = ['users', name, key]
      // `deleteIn` throws for a new user, who has no map yet.
      if (value === null && document.hasIn(path)) document.deleteIn(path)
      else if (value !== null && value !== undefined) document.setIn(path, nodeOf(document, value))
    }
  }

  remove(name: string): void {
    this.#document.deleteIn(['users', name])
  }

  toString(indent = 2): string {
    return yamlText(this.#document, { lineWidth: 0, indent })
  }
}

/**
 * Replaces password hashes that are still in the file. The old passwords of these users have ended, and are removed.
 * @returns undefined when nothing was changed
 */
export function* withHashes(text: string, hashes: ReadonlyMap<string, NewHash>): Steps<string | undefined> {
  const faults: LineError[] = []
  const file = yield* openUsers(text, faults)
  if (faults.length > 0) return undefined
  const due = [...hashes].filter(([name, { old }]) => file.users.get(name)?.password?.text === old)
  for (const [name, hash] of due) file.set(name, { password: hash.new, oldPassword: null, oldPasswordUntil: null })
  return due.length > 0 ? file.toString() : undefined
}

function nodeOf(document: Document, value: EntryFields[string]): unknown {
  if (typeof value !== 'string') return document.createNode(value, { flow: true })
  const node = new Scalar(value)
  node.type = 'QUOTE_DOUBLE'
  return node
}

type ReportError = (offset: number, message: string) => void

function readUsers(document: Document, error: ReportError): ReadonlyMap<string, FileUser> {
  const users = new Map<string, FileUser>()
  const top = document.contents
  if (top === null || (isScalar(top) && top.value === null)) return users
  if (!isMap(top)) {
    error(top.range?.[0] ?? 0, 'must be a map with users')
    return users
  }
  const seen = new Set<unknown>()
  for (const { key, value } of top.items) {
    if (!isScalar(key) || key.value !== 'users') error(offsetOf(key), 'unknown key: only "users" is allowed here')
    else if (seen.size === seen.add(key.value).size) error(offsetOf(key), listedTwice('users'))
    else if (isMap(value)) readUserMaps(document, value, users, error)
    else if (jsOf(value, document) !== null) error(offsetOf(value), 'users: must be a map of users')
  }
  return users
}

function readUserMaps(document: Document, entries: YAMLMap, users: Map<string, FileUser>, error: ReportError): void {
  const seen = new Set<string>()
  for (const { key, value } of entries.items) {
    const name = isScalar(key) ? key.value : undefined
    if (!isName(name)) error(offsetOf(key), 'the user name is missing, or not allowed by MQTT')
    else if (seen.has(name)) error(offsetOf(key), listedTwice(name))
    else if (!isMap(value)) error(offsetOf(value ?? key), `users.${name}: must be a map, written out`)
    else {
      const user = readUser(document, value, (offset, message) => error(offset, `users.${name}${message}`))
      if (user) users.set(name, user)
    }
    if (isName(name)) seen.add(name)
  }
}

function listedTwice(name: string): string {
  return `"${name}" is listed twice`
}

function readUser(document: Document, map: YAMLMap, error: ReportError): FileUser | undefined {
  const found: ParsedUserFields = {}
  let isValid = true
  const wrong = (node: unknown, message: string): void => {
    isValid = false
    error(offsetOf(node), message)
  }
  const seen = new Set<unknown>()
  for (const { key, value: node } of map.items) {
    const name = isScalar(key) ? key.value : undefined
    if (seen.has(name)) wrong(key, `: ${listedTwice(String(name))}`)
    seen.add(name)
    const message = addField(found, name, jsOf(node, document))
    if (message !== undefined) wrong(message === unknownKey ? key : (node ?? key), message)
  }
  const fault = isValid ? oldPasswordFault(found) : undefined
  if (fault !== undefined) wrong(map, `.${fault}`)
  if (!isValid) return undefined
  if (hasCredentials(found)) return { ...found, password: found.password, scram: found.scram }
  wrong(map, `: ${noCredentials}`)
  return undefined
}

const unknownKey =
  ': unknown key: password, oldPassword, oldPasswordUntil, scram, certificate, tenant, groups, clientId and disabled are known'

/** Checks a field of a user and adds it to `found`. @returns an error text */
function addField(found: ParsedUserFields, name: unknown, value: unknown): string | undefined {
  if (name === 'password' || name === 'oldPassword' || name === 'scram') {
    const read =
      typeof value !== 'string' ? 'must be a string' : name === 'scram' ? parseVerifier(value) : parseHash(value)
    if (typeof read === 'string') return `.${name}: ${read}`
    Object.assign(found, { [name]: read })
  } else if (name === 'oldPasswordUntil') {
    if (!isUntil(value)) return `.oldPasswordUntil: ${untilRule}`
    found.oldPasswordUntil = value
  } else if (name === 'tenant') {
    if (!isTenantName(value)) return `.tenant: must be ${tenantNameRule}`
    found.tenant = value
  } else if (name === 'groups') {
    if (!Array.isArray(value) || !value.every(isName)) return '.groups: must be a list of names'
    found.groups = value
  } else if (name === 'clientId') {
    if (!isName(value)) return '.clientId: must be a string of 1 to 256 characters'
    found.clientId = value
  } else if (name === 'disabled' || name === 'certificate') {
    if (typeof value !== 'boolean') return `.${name}: must be true or false`
    found[name] = value
  } else return unknownKey
  return undefined
}

function jsOf(node: unknown, document: Document): unknown {
  // It throws for an alias without an anchor, such as a password that begins with "*". The error would quote it.
  return isNode(node) ? attempt((): unknown => node.toJS(document)) : null
}

function offsetOf(node: unknown): number {
  return (node as { range?: readonly number[] | null } | null)?.range?.[0] ?? 0
}
