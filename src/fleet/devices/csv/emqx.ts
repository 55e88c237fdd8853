import { attempt } from '../../../base/util/attempt.ts'
import { partitionPoint } from '../../../base/util/search.ts'
import { isName } from '../../../clients/access/identity.ts'
import { emqxHash } from '../../../clients/access/login/emqx-hashes.ts'
import { type EmqxScheme, superuserFlagOf, usesSalt } from '../../../clients/access/login/emqx-scheme.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { parseHash } from '../../../clients/access/login/password-hash.ts'
import { type CsvRow, damageOf, withoutTextFormula } from './cells.ts'
import { headingOf, nameIn, parseCsvTable, passwordFault } from './reader.ts'

// The files that EMQX imports into its built-in database: CSV, or a JSON array of objects with the same fields.
// No message quotes a password, a hash or a salt.

export interface EmqxUser {
  readonly line: number
  readonly name: string
  /** A hash, or with the algorithm `plain` the password itself. */
  readonly password: string
  /** Undefined: the file does not say. */
  readonly isSuperuser: boolean | undefined
}

const fieldNames = ['user_id', 'password_hash', 'password', 'salt', 'is_superuser', 'namespace'] as const
type Field = (typeof fieldNames)[number]
type Entry = { readonly line: number } & Partial<Record<Field, string>>

/** @param text with LF as the line end */
export function parseEmqxUsers(
  text: string,
  scheme: EmqxScheme,
  faults: LineError[],
  warnings: LineError[],
): EmqxUser[] {
  const entries = /^\s*[[{]/.test(text) ? jsonEntries(text, faults) : csvEntries(text, faults, warnings)
  const users = new Map<string, EmqxUser>()
  for (const entry of entries) {
    const { line } = entry
    const user = userOf(entry, scheme)
    if (superuserFlagOf(entry.is_superuser ?? '') === 'seemingly')
      warnings.push({
        line,
        message: `is_superuser is ${entry.is_superuser}, but only true makes a superuser, as in EMQX`,
      })
    if (typeof user === 'string') faults.push({ line, message: user })
    else if (!users.has(user.name)) users.set(user.name, user)
    else faults.push({ line, message: `"${user.name}" is also on line ${users.get(user.name)!.line}` })
  }
  if (users.size + faults.length === 0) faults.push({ line: 1, message: 'the file has no users' })
  faults.sort((a, b) => a.line - b.line)
  return [...users.values()]
}

function userOf(entry: Entry, scheme: EmqxScheme): EmqxUser | string {
  const { line, user_id: name, is_superuser: flag } = entry
  if (!isName(name)) return 'user_id must have 1 to 256 characters, and no control characters'
  if (entry.namespace)
    return `"${name}" has a namespace, which is not supported: empty the field, and assign a tenant after the import`
  const superuser = flag === undefined ? undefined : superuserFlagOf(flag)
  if (flag !== undefined && superuser === undefined) return `is_superuser of "${name}" must be true or false`
  const secret = secretOf(entry, scheme)
  if (typeof secret === 'string') return `"${name}": ${secret}`
  return { line, name, password: secret.text, isSuperuser: superuser === 'seemingly' ? false : superuser }
}

function secretOf({ password, password_hash: stored, salt }: Entry, scheme: EmqxScheme): { text: string } | string {
  const isPlain = scheme.algorithm === 'plain'
  if (password && stored) return 'there is both a password and a password_hash: remove one'
  if (password) return isPlain ? plainOf(password) : 'the field password is not hashed: use --hash plain'
  if (!stored) return 'password_hash is missing or empty'
  if (usesSalt(scheme) && salt === undefined) return 'the field salt is missing; leave it empty if there is no salt'
  // With bcrypt, EMQX copies the hash into the salt.
  if (salt && !usesSalt(scheme) && scheme.algorithm !== 'bcrypt')
    return 'its salt would be ignored: check --hash and --salt-position, or empty the field'
  if (!isPlain) {
    const hash = emqxHash(scheme, stored, Buffer.from(salt ?? ''))
    return typeof hash === 'string' ? `password_hash ${hash}; check --hash` : hash
  }
  if (!salt) return plainOf(stored)
  const isPrefix = scheme.saltPosition === 'prefix'
  if (stored === salt || !(isPrefix ? stored.startsWith(salt) : stored.endsWith(salt)))
    return 'password_hash is not a plain password with its salt: check --hash and --salt-position'
  return plainOf(isPrefix ? stored.slice(salt.length) : stored.slice(0, -salt.length))
}

function plainOf(text: string): { text: string } | string {
  return typeof parseHash(text) === 'string' ? { text } : 'the password is a hash: check --hash'
}

function csvEntries(text: string, faults: LineError[], warnings: LineError[]): Entry[] {
  const table = parseCsvTable(text, faults, warnings)
  const fields = table?.header.cells.map((cell) => fieldNames.find((name) => name.replace('_', '') === headingOf(cell)))
  if (!table || !fields?.includes('user_id')) {
    const message = 'no column is named user_id: add a header such as user_id,password_hash,salt,is_superuser'
    faults.push({ line: table?.header.line ?? 1, message })
    return []
  }
  const { header, rows } = table
  // An unknown column could be meant to restrict its users.
  const wrong = fields.findIndex((field, at) =>
    field ? fields.indexOf(field) < at : headingOf(header.cells[at]) !== '',
  )
  if (wrong >= 0) {
    const why = fields[wrong] ? 'is repeated' : `is not one of ${fieldNames.join(', ')}`
    faults.push({ line: header.line, message: `the column "${header.cells[wrong]!.text.trim()}" ${why}: remove it` })
    return []
  }
  return rows.flatMap((row) => {
    const entry = csvEntry(row, fields)
    if (typeof entry === 'string') faults.push({ line: row.line, message: entry })
    return typeof entry === 'string' ? [] : entry
  })
}

function csvEntry({ line, cells }: CsvRow, fields: readonly (Field | undefined)[]): Entry | string {
  if (cells.length > fields.length) return 'has more cells than the header: put a value with a separator in quotes'
  // The whole line, with its password, would become the name.
  if (cells.length === 1) return 'has only one cell: it needs a user_id and a password_hash, separated as in the header'
  const values: Partial<Record<Field, string>> = {}
  for (const [at, field] of fields.entries()) {
    if (field === undefined) continue
    const cell = cells[at] ?? { text: '', isQuoted: false }
    const isSecret = cell.text.trim() !== '' && (field === 'salt' || field.startsWith('password'))
    const value = isSecret ? withoutTextFormula(cell.text) : (nameIn(cell) ?? '')
    const fault = isSecret ? passwordFault(value, cell.isQuoted) : damageOf(value)
    if (fault !== undefined) return `${field} ${fault}`
    values[field] = value
  }
  return { line, ...values }
}

function jsonEntries(text: string, faults: LineError[]): Entry[] {
  const items = attempt((): unknown => JSON.parse(text))
  if (!Array.isArray(items)) {
    const message = 'must be a JSON array of objects with user_id, password_hash and salt'
    faults.push(items === undefined ? { line: brokenLine(text), message: 'is not valid JSON' } : { line: 1, message })
    return []
  }
  const lines = itemLines(text)
  return items.flatMap((item: unknown, at) => {
    const entry = jsonEntry(item, lines[at]!)
    if (typeof entry === 'string') faults.push({ line: lines[at]!, message: entry })
    return typeof entry === 'string' ? [] : entry
  })
}

function jsonEntry(item: unknown, line: number): Entry | string {
  if (typeof item !== 'object' || item === null || Array.isArray(item)) return 'a user must be a JSON object'
  const values: Partial<Record<Field, string>> = {}
  for (const [key, value] of Object.entries(item) as [string, unknown][]) {
    const field = fieldNames.find((name) => name === key)
    if (!field) return `the field "${key.slice(0, 40)}" is not one of ${fieldNames.join(', ')}: remove it`
    if (value === null || typeof value === 'string') values[field] = value ?? ''
    else if (field === 'is_superuser') values[field] = JSON.stringify(value)
    else return `${field} must be a string`
  }
  return { line, ...values }
}

/** The line on which each item of a valid JSON array begins. */
function itemLines(text: string): number[] {
  const lines: number[] = []
  let [line, depth, isNext] = [1, 0, false]
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[^ \t\r]/g)) {
    if (token === '\n') {
      line++
      continue
    }
    if (isNext) lines.push(line)
    if (token === '[' || token === '{') depth++
    if (token === ']' || token === '}') depth--
    isNext = depth === 1 && (token === '[' || token === ',')
  }
  return lines
}

/** Not every error of `JSON.parse` has a position, so this searches the first line that no continuation can repair. */
function brokenLine(text: string): number {
  const lines = text.trimEnd().split('\n')
  return 1 + partitionPoint(lines.length - 1, (at) => isJsonPrefix(`${lines.slice(0, at + 1).join('\n')}\n`))
}

function isJsonPrefix(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch (error) {
    const { message } = error as Error
    return message.startsWith('Unexpected end') || Number(/ at position (\d+)/.exec(message)?.[1]) >= text.length
  }
}
