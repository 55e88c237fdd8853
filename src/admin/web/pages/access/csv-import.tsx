import type { VNode } from 'preact'
import { affectsClients, lockOutLine, previewLines, sumOfPreviews } from '../../../api/access-changes.ts'
import { passwordsCsv } from '../../../api/csv-text.ts'
import { importDeviceRows, noInventory, readInventory } from '../../../api/device-import.ts'
import { api } from '../../../api/index.ts'
import type { CsvDeviceRow, CsvUserOutcome, CsvUserRow, LineProblem } from '../../../api/user-csv.ts'
import { call } from '../../api.ts'
import { Notices } from '../../components/display.tsx'
import type { Values } from '../../components/form.tsx'
import { download } from '../../download.ts'
import { plural } from '../../format.ts'
import { proofNotice } from './shared.tsx'

//   file ─▶ rows, read by the broker ─▶ dry run ─▶ preview ─▶ file of passwords ─▶ import of the changed rows

const maxFileBytes = 4 * 1024 * 1024
const batchRows = 100
const maxListed = 10

interface CheckedRow extends CsvUserRow {
  readonly change: CsvUserOutcome['change']
}

/** The changed rows of the preview that is shown, with their generated passwords. */
let previewed:
  | {
      readonly rows: readonly CheckedRow[]
      /** The rows of an export. */
      readonly devices?: readonly CsvDeviceRow[]
      readonly behindGateways?: readonly CsvDeviceRow[]
      isSaved?: true
    }
  | undefined
let previews = 0

/** Checks all rows, and changes nothing. @throws Error with the lines that cannot be used */
export async function preview({ file, replace, generate, rotate, keepOld }: Values): Promise<VNode> {
  const [turn, bar] = [++previews, progressBar()]
  bar.closest('dialog')!.onclose = () => (previewed = undefined)
  const read = await call(api.userCsv.read, { content: await base64Of(file as unknown as File) })
  refuse(read.faults)
  const guessed = 'The file is not in UTF-8 and was read as Windows-1252; save it as UTF-8 if that is wrong.'
  const warnings = (more: readonly LineProblem[] = []): VNode => (
    <Notices texts={[...(read.guessedEncoding ? [guessed] : []), ...linesText([...read.warnings, ...more])]} />
  )
  if (read.devices) {
    const tried = await importDeviceRows(call, read.devices, true)
    refuse(tried.faults)
    if (tried.unknownDevices === read.devices.length)
      throw new Error('The file is a device registry export, but none of its devices are in this registry.')
    if (turn === previews) previewed = { rows: [], devices: read.devices }
    const text = `Changes the attributes of ${plural(tried.changedDevices.length, 'device')}.`
    return (
      <>
        {warnings(tried.warnings)}
        <Notices tone="good" texts={['The file is a device registry export, so no user is changed.', text]} />
      </>
    )
  }
  const options = {
    replace: replace !== undefined,
    generate: generate !== undefined,
    ...(rotate !== undefined && { rotate: true }),
    keepOld,
    dryRun: true,
  }
  const rows: CheckedRow[] = []
  const given = read.users.map(({ line, name, user }) => ({ ...user, line, name, attributes: user.attributes ?? {} }))
  const inventory = read.attributes.length > 0 ? await readInventory(call, given, options.generate) : noInventory
  const userRows = read.users.filter(({ line }) => !inventory.takenLines.has(line))
  const faults = [...inventory.faults]
  let lockedOut = 0
  let effects = sumOfPreviews([])
  await inBatches(userRows, bar, async (users) => {
    if (turn !== previews || !bar.isConnected) throw new Error('The preview was cancelled.')
    const answer = await call(api.userCsv.import, { users, ...options })
    faults.push(...answer.faults)
    lockedOut += answer.users.filter(({ locksOut }) => locksOut).length
    effects = sumOfPreviews([effects, answer.preview])
    for (const outcome of answer.users)
      rows.push(
        checked(
          users.find(({ name }) => name === outcome.name)!,
          outcome,
        ),
      )
  })
  refuse(faults)
  if (turn === previews) previewed = { rows, behindGateways: inventory.devices }
  const generated = rows.filter(({ user }) => user.generated).length
  const names = rows.flatMap(({ name, change }) => (change === 'attributes' ? [] : name))
  const skipped = userRows.length - rows.length
  const ofDevices = `Changes the attributes of ${plural(inventory.changedDevices.length, 'device')} behind gateways.`
  return (
    <>
      {warnings(inventory.warnings)}
      {inventory.devices.length > 0 && <p class="notice good">{ofDevices}</p>}
      <Notices tone="good" texts={changeTexts(rows, skipped, read.attributes)} />
      {generated > 0 && (
        <p class="notice good">The import saves {plural(generated, 'generated password')} as a file.</p>
      )}
      {lockedOut > 0 && <p class="notice warn">{lockOutLine(lockedOut)}.</p>}
      {(affectsClients(effects) || lockedOut === 0) && (
        <Notices
          tone={affectsClients(effects) ? 'warn' : 'good'}
          texts={previewLines(effects).map((line) => `${line}.`)}
        />
      )}
      {await proofNotice('listed', names)}
    </>
  )
}

/** Makes the changes of the preview. After a failure, another call continues with the same passwords. */
export async function run({ replace, keepOld }: Values): Promise<string | VNode> {
  const plan = previewed!
  const { rows, devices, behindGateways = [] } = plan
  if (devices) {
    const { changedDevices } = await importDeviceRows(call, devices, false)
    return `Changed the attributes of ${plural(changedDevices.length, 'device')}.`
  }
  const { changedDevices } = await importDeviceRows(call, behindGateways, false, true)
  const ofDevices = `Changed the attributes of ${plural(changedDevices.length, 'device')} behind gateways.`
  const passwords = rows.flatMap(({ name, user }) =>
    user.generated ? [{ ...user, name, password: user.password! }] : [],
  )
  const lineEnd = navigator.userAgent.includes('Windows') ? '\r\n' : '\n'
  const save = (): void => download('passwords.csv', passwordsCsv(passwords, lineEnd))
  // First, so that no user is stored whose password nobody knows.
  if (passwords.length > 0 && !plan.isSaved) save()
  plan.isSaved = true
  let done = 0
  await inBatches(rows, progressBar(), async (batch) => {
    const users = batch.map(({ line, name, user }) => ({ line, name, user }))
    await call(api.userCsv.import, { users, replace: replace !== undefined, keepOld })
    done += users.length
  }).catch(({ message }: Error) => {
    const remedy =
      passwords.length > 0
        ? ', or later import passwords.csv with the same options, and then your file without generating passwords'
        : ''
    throw new Error(
      `The import stopped after ${plural(done, 'user')}: ${message.replace(/\.$/, '')}. Choose Import to continue${remedy}.`,
    )
  })
  const advice = ' If each user is one device without a fixed client ID, set devices.identifyBy: user.'
  const text = `${behindGateways.length > 0 ? `${ofDevices} ` : ''}Imported ${plural(rows.length, 'user')}.${rows.some(({ change }) => change === 'new') ? advice : ''}`
  if (passwords.length === 0) return text
  return (
    <>
      <p>
        {text} Check that your browser has saved passwords.csv: after you close this dialog, nobody can get the
        passwords again.
      </p>
      <button type="button" onClick={save}>
        Save passwords.csv again
      </button>
    </>
  )
}

function checked(row: CsvUserRow, { change, password }: CsvUserOutcome): CheckedRow {
  return { ...row, change, ...(password !== undefined && { user: { ...row.user, password, generated: true } }) }
}

function changeTexts(rows: readonly CheckedRow[], skipped: number, attributes: readonly string[]): string[] {
  const verbs = { new: 'Adds', changed: 'Changes', attributes: 'Changes only the attributes of' }
  const changes = Object.entries(verbs).flatMap(([kind, verb]) => {
    const names = rows.filter(({ change }) => change === kind).map(({ name }) => name)
    const listed = names.slice(0, maxListed).join(', ') + (names.length > maxListed ? ' …' : '.')
    return names.length === 0 ? [] : [`${verb} ${plural(names.length, 'user')}: ${listed}`]
  })
  return [
    ...changes,
    ...(skipped > 0 ? [`Skips ${plural(skipped, 'unchanged user')}.`] : []),
    ...(attributes.length > 0 ? [`Attributes in the file: ${attributes.join(', ')}.`] : []),
  ]
}

/** Lines whose problems differ only in a quoted name share one text. */
function linesText(problems: readonly LineProblem[]): string[] {
  const kinds = [...Map.groupBy(problems, ({ message }) => message.replace(/".*"/s, '')).values()]
  const texts = kinds.slice(0, maxListed).map(([first, ...others]) => {
    const text = `Line ${first!.line}: ${first!.message}.`
    const lines = others.slice(0, maxListed).map(({ line }) => line)
    const listed = lines.join(', ') + (others.length > maxListed ? ' …' : '.')
    return others.length === 0 ? text : `${text} The same applies to ${plural(others.length, 'other line')}: ${listed}`
  })
  return kinds.length > maxListed ? [...texts, `And ${kinds.slice(maxListed).flat().length} more.`] : texts
}

function refuse(faults: readonly LineProblem[]): void {
  const lines = plural(new Set(faults.map(({ line }) => line)).size, 'line')
  if (faults.length > 0)
    throw new Error([`Nothing was imported because ${lines} cannot be used.`, ...linesText(faults)].join(' '))
}

function progressBar(): HTMLProgressElement {
  return document.querySelector<HTMLProgressElement>('dialog progress')!
}

async function inBatches<Row>(rows: readonly Row[], bar: HTMLProgressElement, send: (batch: Row[]) => Promise<void>) {
  try {
    for (let at = 0; at < rows.length; at += batchRows) {
      Object.assign(bar, { value: at / rows.length, hidden: false })
      await send(rows.slice(at, at + batchRows))
    }
  } finally {
    bar.hidden = true
  }
}

async function base64Of(file: File): Promise<string> {
  if (file.size > maxFileBytes) throw new Error('The file is larger than 4 MiB. Import it with godwit users import.')
  const bytes = await file.arrayBuffer().catch(() => {
    throw new Error('The file cannot be read. If you have changed it, choose it again.')
  })
  return btoa(Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join(''))
}
