import { CsvError, type Info, parse } from 'csv-parse/sync'
import { isName } from '../../../clients/access/identity.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { hasHasherPrefix, parseHash } from '../../../clients/access/login/password-hash.ts'
import { isTenantName, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { closest } from '../../../base/platform/text/spelling.ts'
import { finish, itemsPerStep, type Steps } from '../../../base/util/steps.ts'
import { attributeName, attributesOf, whyIgnored } from './attribute-columns.ts'
import { cellValue, type CsvCell, type CsvRow, damageOf, missingValue, withoutTextFormula } from './cells.ts'
import { type CsvDevice, devicesOf, isExport, ownPlaces } from './device-export.ts'
import { CsvLimitError, type CsvLimits } from './limits.ts'

// A list of users as a spreadsheet saves it. No message quotes a password, or a line that may contain one.

/** Longest password in CONNECT. */
const maxPasswordBytes = 65_535

/** Empty cells are undefined. */
export interface CsvUser {
  readonly line: number
  readonly name: string
  /** As clients send it, or its hash. */
  readonly password: string | undefined
  /** The user needs no password. */
  readonly certificate?: boolean | undefined
  readonly tenant: string | undefined
  readonly groups: readonly string[] | undefined
  /** From the further columns. */
  readonly attributes: ReadonlyMap<string, string>
}

export interface CsvUsers {
  readonly users: readonly CsvUser[]
  /** In place of `users`, if the file is an export of the list of devices. */
  readonly devices?: readonly CsvDevice[]
  /** The names of the attributes that further columns give. */
  readonly attributes: readonly string[]
  readonly faults: readonly LineError[]
  readonly warnings: readonly LineError[]
}

type UserRow = Omit<CsvUser, 'attributes'> & CsvRow

interface CsvHeader extends CsvRow {
  readonly delimiter: string
}

/** The first of these groups that a header has names the users. */
const nameHeadings = [
  ['username', 'user', 'userid', 'login'],
  ['name', 'device', 'deviceid', 'devicename', 'clientid', 'id'],
  ['serial', 'serialnumber', 'imei', 'deveui', 'mac'],
]
const otherHeadings = {
  password: ['password', 'passwords', 'passwd', 'pass', 'pwd', 'pw', 'secret', 'passwordhash'],
  tenant: ['tenant'],
  groups: ['groups', 'group'],
}
const knownHeadings = new Set([...nameHeadings, ...Object.values(otherHeadings)].flat())

/** Positions in a row; -1 for a column that is missing. */
type CsvColumns = Record<'name' | 'certificate' | keyof typeof otherHeadings, number>

type CellLimits = Pick<CsvLimits, 'columns' | 'cells'>
const unlimited: CellLimits = { columns: Infinity, cells: Infinity }

const delimiters = [',', ';', '\t', '|']
const separatorLine = /^"?sep=(.)"?[,;\t]*$/im
const markdownFences = /^```\w*$/gm
const unclosedQuote = 'a quote is not closed at the end of its cell; write a quote within a cell as ""'
/** With such a column, the passwords are hashes. */
const hashHeading =
  /(^|[^a-z]|password)salt\b|hash.?(alg|type|method)|(pass|pw|secret).*(hash|sha-?\d|md5|crypt|digest)/i
/** Formats of crypt, LDAP, Django, PostgreSQL and plugins of Mosquitto. */
const foreignHash =
  /^(\$(1|apr1|g?y|scrypt|pbkdf2[\w-]*)\$.*\$|\{(s?sha\d*|s?md5|crypt)\}.{13}|(pbkdf2\w*|scram-sha-\d+)[$:].*\$)/i
const disabledWords = 'disabled|blocked|inactive|revoked|deactivated|suspended|banned|deleted'
/** `HEADING=CELL` of a user who must not log in. */
const disabledMark = new RegExp(
  `^(is)?((${disabledWords})=(?!(f|false|no?|0|off|null)?$)|(enabled|active)=(f|false|no?|0|off)$)|^(account|user|device)?(status|state)=(${disabledWords})$`,
)
const yesWords = /^(true|yes|1)$/i
const noWords = /^(false|no|0)$/i
/** A title may come before the header. */
const maxHeaderLine = 20

export const needsHashFlags =
  'this is an EMQX user list: run godwit users import with --hash and --salt-position, as in its password_hash_algorithm, or with --hash plain if the passwords are not hashed'

export function hasCsvHeader(text: string): boolean {
  return headerOf(text, unlimited) !== undefined
}

/**
 * @param text with LF as the line end
 * @param needsUsers an export of the list of devices gives users too, as it does if it has a column of passwords
 */
export function parseCsvUsers(text: string, needsUsers = false): CsvUsers {
  return finish(readCsvUsers(text, needsUsers))
}

/** `parseCsvUsers` for a broker, whose clients are served between the steps. @throws CsvLimitError */
export function* readCsvUsers(text: string, needsUsers = false, limits = unlimited): Steps<CsvUsers> {
  const faults: LineError[] = []
  const warnings: LineError[] = []
  const header = headerOf(text, limits)
  if (!header) {
    const message = 'no column is named "name" or "username": add a first line such as name,password,tenant,groups'
    return { users: [], attributes: [], faults: [{ line: 1, message }], warnings }
  }
  const has = (...headings: string[]): boolean => placesOf(header, headings).length > 0
  if (has('userid') && has('salt', 'issuperuser'))
    return { users: [], attributes: [], faults: [{ line: header.line, message: needsHashFlags }], warnings }
  const hasUsers = needsUsers || !isExport(header) || placesOf(header, otherHeadings.password).length > 0
  const named = hasUsers ? columnsOf(header, faults) : undefined
  if (faults.length > 0) return { users: [], attributes: [], faults, warnings }
  const body = yield* bodyOf(text, header, limits, faults, warnings)
  if (named === undefined) return { users: [], ...(yield* devicesOf(header, body, faults, warnings)), faults, warnings }
  const columns = { ...named, certificate: certificateColumn(header, body) }
  if (furtherPlaces(header, columns).length > 0)
    warnings.unshift({
      line: header.line,
      message: `note: the user names are read from the column "${header.cells[columns.name]!.text.trim()}"`,
    })
  const hasHashes = header.cells.some(({ text }) => hashHeading.test(text))
  const users = new Map<string, UserRow>()
  for (const row of body) {
    const { line, cells } = row
    if (line % itemsPerStep === 0) yield
    if (cells.some((cell, at) => at !== columns.groups && containsRow(cell, header)))
      warnings.push({ line, message: 'a cell in quotes includes a line that looks like a user, which is not imported' })
    const user = userOf(row, header, columns, hasHashes)
    if (typeof user === 'string') faults.push({ line, message: user })
    else if (!users.has(user.name)) users.set(user.name, { ...user, cells })
    else faults.push({ line, message: `"${user.name}" is also on line ${users.get(user.name)!.line}` })
  }
  if (users.size + faults.length === 0) faults.push({ line: header.line, message: 'no user follows the header' })
  const found = [...users.values()]
  const further = yield* attributeColumns(header, columns, found, warnings)
  warnings.push(...roundedNames(found))
  const complete: CsvUser[] = []
  for (const { cells, ...user } of found) {
    // A row that a quote has swallowed contains a password.
    const valueAt = (at: number): string | undefined =>
      cells[at] && !containsRow(cells[at], header) ? nameIn(cells[at])?.replace(/\p{Cc}+/gu, ' ') : undefined
    const attributes = attributesOf(user.line, further, valueAt, warnings)
    if (complete.push({ ...user, attributes }) % itemsPerStep === 0) yield
  }
  return {
    users: complete,
    attributes: [...further.keys()],
    faults: faults.sort((a, b) => a.line - b.line),
    warnings,
  }
}

/** The cells of a list of users whose columns the caller interprets. @returns undefined if it has no header */
export function parseCsvTable(
  text: string,
  faults: LineError[],
  warnings: LineError[],
): { header: CsvRow; rows: CsvRow[] } | undefined {
  const header = headerOf(text, unlimited)
  return header && { header, rows: finish(bodyOf(text, header, unlimited, faults, warnings)) }
}

function* bodyOf(
  text: string,
  header: CsvHeader,
  limits: CellLimits,
  faults: LineError[],
  warnings: LineError[],
): Steps<CsvRow[]> {
  // Who types a space after each comma does so in the header, too.
  const isPadded = header.cells.slice(1).some(({ text }) => text.startsWith(' '))
  const unread: LineError[] = []
  const rows = yield* rowsOf(text, header.delimiter, isPadded, unread, limits)
  faults.push(...unread.filter(({ line }) => line >= header.line))
  const found: CsvRow[] = []
  for (const row of rows) {
    const { line, cells } = row
    if (line % itemsPerStep === 0) yield
    if (line < header.line) warnings.push({ line, message: 'this line is before the header, and is ignored' })
    // Files that were joined have the header several times.
    if (line > header.line && cells.some((cell, at) => headingOf(cell) !== headingOf(header.cells[at]))) found.push(row)
  }
  return found
}

/** The positions of the further columns that become attributes, by name. */
function* attributeColumns(
  header: CsvHeader,
  columns: CsvColumns,
  rows: readonly UserRow[],
  warnings: LineError[],
): Steps<Map<string, number>> {
  const found = new Map<string, number>()
  const { line } = header
  for (const at of furtherPlaces(header, columns)) {
    const heading = header.cells[at]!.text.trim()
    const cells = rows.flatMap((row) => {
      const value = nameIn(row.cells[at])
      return value === undefined ? [] : [[value, row.password] as const]
    })
    const why = whyIgnored({ heading, cells }, [...found.keys()])
    if (why === undefined) found.set(attributeName(heading), at)
    else warnings.push({ line, message: `the column "${heading}" is ignored, as ${why}` })
    yield
  }
  return found
}

function furtherPlaces(header: CsvRow, columns: CsvColumns): number[] {
  const taken = [...Object.values(columns), ...ownPlaces(header)]
  return [...header.cells.keys()].filter((at) => !taken.includes(at) && headingOf(header.cells[at]) !== '')
}

function containsRow({ text }: CsvCell, { delimiter, cells }: CsvHeader): boolean {
  const [, ...further] = text.split('\n')
  return cells.length > 1 && further.some((line) => line.split(delimiter).length === cells.length)
}

/** The first row with the most known headings, for any delimiter. */
function headerOf(text: string, limits: CellLimits): CsvHeader | undefined {
  const start = text.split('\n', maxHeaderLine).join('\n')
  const named = separatorLine.exec(start)?.[1]
  const known = ({ cells }: CsvRow): number => cells.filter((cell) => knownHeadings.has(headingOf(cell))).length
  return (named === undefined ? delimiters : [named])
    .flatMap((delimiter) => finish(rowsOf(start, delimiter, false, [], limits)).map((row) => ({ ...row, delimiter })))
    .filter((row) => placesOf(row, nameHeadings.flat()).length > 0)
    .sort((a, b) => known(b) - known(a) || a.line - b.line)[0]
}

/** The rows that are not empty, up to the first error of syntax. Each ends with its last value. */
function* rowsOf(
  text: string,
  delimiter: string,
  trim: boolean,
  faults: LineError[],
  limits: CellLimits,
): Steps<CsvRow[]> {
  const rows: CsvRow[] = []
  const content = text.replace(separatorLine, '').replace(markdownFences, '')
  const written = content.split('\n')
  let line = 1
  let cellCount = 0
  // The parser cannot pause, so each step gives it the rest of the file, and lets it stop after some rows.
  let rest = Buffer.from(content)
  let [linesBefore, parsedBytes] = [0, 0]
  const add = (record: unknown, info: Pick<Info, 'lines' | 'bytes'>): null => {
    const lines = linesBefore + info.lines
    parsedBytes = info.bytes
    const cells = record as CsvCell[]
    const source = written.slice(line - 1, lines).join('\n')
    // `relax_quotes` is for quotes in a cell without them. It also accepts a cell that continues after its closing quote.
    const isBroken = cells.some(({ text, isQuoted }) => isQuoted && !source.includes(`"${text.replaceAll('"', '""')}"`))
    while (cells.at(-1)?.text.trim() === '') cells.pop()
    cellCount += cells.length
    if (cellCount > limits.cells) throw new CsvLimitError(`the file has more than ${limits.cells} cells`)
    if (isBroken) faults.push({ line, message: unclosedQuote })
    else if (cells.length > 0) rows.push({ line, cells })
    line = lines + 1
    return null
  }
  try {
    while (rest.length > 0) {
      linesBefore = line - 1
      parsedBytes = rest.length
      parse(rest, {
        delimiter,
        trim,
        to: itemsPerStep,
        record_delimiter: '\n',
        relax_column_count: true,
        relax_quotes: true,
        cast(text, { quoting, index }): CsvCell {
          if (index >= limits.columns) throw new CsvLimitError(`line ${line} has more than ${limits.columns} columns`)
          return { text, isQuoted: quoting }
        },
        on_record: add,
      })
      rest = rest.subarray(parsedBytes)
      yield
    }
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    faults.push({ line, message: unclosedQuote })
  }
  return rows
}

/** `MQTT User-Name (required)` is `username`. */
export function headingOf(cell: CsvCell | undefined): string {
  return (cell?.text ?? '')
    .toLowerCase()
    .replace(/\(.*\)|[^\p{L}\p{N}]/gu, '')
    .replace(/^mqtt/, '')
}

function placesOf({ cells }: CsvRow, headings: readonly string[]): number[] {
  return cells.flatMap((cell, at) => (headings.includes(headingOf(cell)) ? [at] : []))
}

/** A column with this heading may also be an attribute, such as the name of a file or a serial number. */
function certificateColumn(header: CsvRow, rows: readonly CsvRow[]): number {
  const [at = -1] = placesOf(header, ['certificate'])
  const values = at < 0 ? [] : rows.flatMap(({ cells }) => nameIn(cells[at]) ?? [])
  const isFlag =
    values.some((value) => /^(true|false|yes|no)$/i.test(value)) || values.every((value) => /^[01]$/.test(value))
  return isFlag ? at : -1
}

function columnsOf(header: CsvRow, faults: LineError[]): CsvColumns {
  const { line, cells } = header
  const listed = (places: readonly number[]): string => places.map((at) => `"${cells[at]!.text.trim()}"`).join(', ')
  const only = (column: string, places: readonly number[]): number => {
    if (places.length > 1)
      faults.push({
        line,
        message: `each of ${listed(places)} could be the ${column}: rename one of them to "${column}"`,
      })
    return places[0] ?? -1
  }
  const names = nameHeadings.map((headings) => placesOf(header, headings)).find(({ length }) => length > 0)!
  const exported = ownPlaces(header)
  const columns = { name: only('username', names), password: -1, certificate: -1, tenant: -1, groups: -1 }
  for (const column of ['password', 'tenant', 'groups'] as const) {
    columns[column] = only(column, placesOf(header, otherHeadings[column]))
    // If it were ignored, users would get other passwords or rights than the file says.
    const similar = cells.findIndex(
      (cell, at) =>
        !exported.includes(at) &&
        (headingOf(cell).includes(column) || closest(headingOf(cell), [column]) !== undefined),
    )
    if (columns[column] < 0 && similar >= 0)
      faults.push({ line, message: `name the column ${listed([similar])} "${column}", or remove it` })
  }
  const further = furtherPlaces(header, columns)
  // The key of the users file. Other spellings are common in lists that only describe devices.
  if (further.some((at) => cells[at]!.text.trim() === 'clientId'))
    faults.push({ line, message: 'an import cannot bind a user to a client ID: move "clientId" to the users file' })
  return columns
}

function userOf(
  { line, cells }: CsvRow,
  header: CsvHeader,
  columns: CsvColumns,
  hasHashes: boolean,
): Omit<CsvUser, 'attributes'> | string {
  if (cells.length > header.cells.length)
    return `has more cells than the header: put a value that contains ${JSON.stringify(header.delimiter)} in quotes`
  // The whole line, with its password, would become the name.
  if (cells.length === 1 && header.cells.length > 1 && !cells[0]!.isQuoted && /[,;\t]/.test(cells[0]!.text))
    return `does not separate its cells by ${JSON.stringify(header.delimiter)}, as the header does`
  const [name, tenant, groupList] = [columns.name, columns.tenant, columns.groups].map((at) => nameIn(cells[at]))
  const groups = groupList?.split(/[,;|\n]/).flatMap((group) => group.trim() || [])
  if (name === undefined) return 'the name is empty'
  if (/^".*"$/.test(name) && !cells[columns.name]!.isQuoted) return 'the name has a space before its quote: remove it'
  for (const [what, text] of [['name', name], ...(groups ?? []).map((group) => ['group', group])] as const) {
    if (!isName(text)) return `the ${what} must have 1 to 256 characters, and no control characters`
    const damage = damageOf(text)
    if (damage !== undefined) return `the ${what} "${text}" ${damage}`
  }
  if (cells.some((cell, at) => disabledMark.test(`${headingOf(header.cells[at])}=${headingOf(cell)}`)))
    return `"${name}" is marked as disabled, but could authenticate after an import: remove the row`
  if (tenant?.toLowerCase() === 'null') return `the tenant of "${name}" ${missingValue}`
  if (tenant !== undefined && !isTenantName(tenant)) return `the tenant of "${name}" must be ${tenantNameRule}`
  const flag = nameIn(cells[columns.certificate])
  if (flag !== undefined && !yesWords.test(flag) && !noWords.test(flag))
    return `"certificate" of "${name}" must be true, false or empty`
  const certificate = flag !== undefined && { certificate: yesWords.test(flag) }
  const cell = cells[columns.password]
  const password = cell?.text.trim() ? withoutTextFormula(cell.text) : undefined
  const fault = password === undefined ? undefined : passwordFault(password, cell!.isQuoted)
  if (fault !== undefined) return `the password of "${name}" ${fault}`
  const isHash = password !== undefined && (hasHashes || foreignHash.test(password) || hasHasherPrefix(password))
  if (isHash && typeof parseHash(password) === 'string')
    return `the password of "${name}" is not a hash that godwit can verify: put plain-text passwords in a "password" column, without a salt. For an EMQX file, use godwit users import with --hash and --salt-position`
  return { line, name, password, ...certificate, tenant, groups: groups?.length ? [...new Set(groups)] : undefined }
}

/** Without invisible characters around it, and without the apostrophe that `csvRecord` puts before a formula. */
export function nameIn(cell: CsvCell | undefined): string | undefined {
  const text = (cell?.text ?? '').replace(/\u200b/g, '').trim()
  return cellValue(text) || undefined
}

export function passwordFault(password: string, isQuoted: boolean): string | undefined {
  if (password.includes('\n')) return 'must be one line'
  if (Buffer.byteLength(password) > maxPasswordBytes) return `has more than ${maxPasswordBytes} bytes`
  if (!isQuoted && password !== password.trim()) return 'begins or ends with a space: remove it, or use quotes'
  if (/^(none|nil|nan|<?n\/?a>?|undefined|-)$/i.test(password)) return missingValue
  const hash = /^\$(argon2\w+|2[aby]|[567])\$.*\$/.test(password) ? parseHash(password) : undefined
  return typeof hash === 'string' ? hash : damageOf(password)
}

/** Spreadsheets keep 15 digits of a number, and fill the others with zeros. True ids may end so too. */
function roundedNames(users: readonly UserRow[]): LineError[] {
  const long = users.filter(({ name }) => /^[1-9]\d{15,}$/.test(name))
  if (!long.every(({ name }) => /^\d{15}0+$/.test(name))) return []
  return long.map(({ line, name }) => ({ line, message: `a spreadsheet may have rounded "${name}" to 15 digits` }))
}
