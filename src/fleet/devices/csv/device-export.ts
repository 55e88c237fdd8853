import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { itemsPerStep, type Steps } from '../../../base/util/steps.ts'
import { attributeLimits } from '../states.ts'
import { attributesOf, whyIgnored } from './attribute-columns.ts'
import { cellValue, type CsvRow } from './cells.ts'

// An export of the list of devices, as `godwit devices ls --csv` writes it. Its rows are devices, of which several can share
// a user or have none. Its own headings are in upper case, which tells them from attributes such as `address` or `user`.

const stateHeadings = [
  'STATE',
  'CONNECTED',
  'LAST MESSAGE',
  'WHY',
  'ADDRESS',
  'FIRST CONNECT',
  'LAST CONNECT',
  'LAST DISCONNECT',
  'LAST REFUSAL',
  'OLD PASSWORD UNTIL',
  'CERTIFICATE EXPIRES',
]
const ownHeadings = ['DEVICE', 'USER', 'TENANT', 'GROUPS', ...stateHeadings]

function headingsOf({ cells }: CsvRow): string[] {
  const headings = cells.map(({ text }) => cellValue(text.trim()))
  const upper = headings.map((heading) => heading.toUpperCase())
  // The first columns of an export identify it also after a change of the letter case.
  if (headings[0] === 'DEVICE' || !upper.join().startsWith('DEVICE,STATE,CONNECTED,LAST MESSAGE,WHY')) return headings
  return upper.map((heading, at) =>
    ownHeadings.includes(heading) && upper.indexOf(heading) === at ? heading : headings[at]!,
  )
}

/** Some columns may have been deleted in the spreadsheet. STATE and ADDRESS also occur in lists of customers. */
export function isExport(header: CsvRow): boolean {
  const headings = headingsOf(header)
  const found = stateHeadings.filter((heading) => heading !== 'ADDRESS' && headings.includes(heading))
  return headings.includes('DEVICE') && found.length >= 2
}

/** The positions of the columns that the export has written besides the attributes. */
export function ownPlaces(header: CsvRow): number[] {
  const headings = headingsOf(header)
  return isExport(header) ? ownHeadings.map((heading) => headings.indexOf(heading)).filter((at) => at >= 0) : []
}

/** The user or tenant is empty for none, and undefined if its column is missing. */
export interface CsvDevice {
  readonly line: number
  readonly id: string
  readonly user: string | undefined
  readonly tenant: string | undefined
  readonly attributes: Readonly<Record<string, string>>
}

interface CsvDevices {
  readonly devices: readonly CsvDevice[]
  readonly attributes: readonly string[]
}

/** @param rows those after the header */
export function* devicesOf(
  header: CsvRow,
  rows: readonly CsvRow[],
  faults: LineError[],
  warnings: LineError[],
): Steps<CsvDevices> {
  const headings = headingsOf(header)
  const places = yield* attributePlaces(header, rows, warnings)
  const lines = new Map<string, number>()
  const devices: CsvDevice[] = []
  for (const row of rows) {
    const { line } = row
    if (line % itemsPerStep === 0) yield
    const [id, user, tenant] = ['DEVICE', 'USER', 'TENANT'].map((heading) =>
      headings.includes(heading) ? textAt(row, headings.indexOf(heading)) : undefined,
    )
    const valueAt = (at: number): string => textAt(row, at).trim()
    const key = JSON.stringify([id, user, tenant])
    if (row.cells.length > headings.length)
      faults.push({ line, message: 'has more cells than the header: put a value with a separator in quotes' })
    else if (!id) faults.push({ line, message: 'the device is empty' })
    else if (lines.has(key)) faults.push({ line, message: `"${id}" is also on line ${lines.get(key)}` })
    else
      devices.push({
        line,
        id,
        user,
        tenant,
        attributes: Object.fromEntries(attributesOf(line, places, valueAt, warnings)),
      })
    lines.set(key, line)
  }
  if (rows.length === 0) faults.push({ line: header.line, message: 'no device follows the header' })
  return { devices, attributes: [...places.keys()] }
}

/** A heading is the exact name, because `godwit devices set` keeps the spelling of a name. */
function* attributePlaces(header: CsvRow, rows: readonly CsvRow[], warnings: LineError[]): Steps<Map<string, number>> {
  const { nameChars } = attributeLimits
  const own = ownPlaces(header)
  const places = new Map<string, number>()
  for (const [at, heading] of headingsOf(header).entries()) {
    if (heading === '' || own.includes(at)) continue
    const cells = rows.map((row) => [textAt(row, at), undefined] as const).filter(([value]) => value !== '')
    let why = whyIgnored({ heading, cells }, [])
    if (heading.length > nameChars) why = `its name has more than ${nameChars} characters`
    if (places.has(heading)) why = 'an earlier column has the same name'
    if (why === undefined) places.set(heading, at)
    else warnings.push({ line: header.line, message: `the column "${heading}" is ignored, as ${why}` })
    yield
  }
  return places
}

/** The export writes control characters as escapes. */
function textAt({ cells }: CsvRow, at: number): string {
  return cellValue(cells[at]?.text ?? '').replace(/\\u([0-9a-f]{4})/g, (escape, hex: string) => {
    const character = String.fromCharCode(parseInt(hex, 16))
    return /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/u.test(character) ? character : escape
  })
}
