import { batchLength } from '../../../admin/api/access-changes.ts'
import { api, type ApiCall } from '../../../admin/api/index.ts'
import type { CsvUser } from '../../../fleet/devices/csv/reader.ts'
import { CliError } from '../../support/io.ts'

/** The broker parses a request in one step, while its clients wait. */
const batchChars = 200_000

/** Attributes are in the store of a broker, also those of the users of a file. */
export interface AttributeTarget {
  /** @throws CliError when no broker can be found */
  connect(): Promise<ApiCall>
  /** A users file is imported also while its broker is stopped. */
  readonly isOptional: boolean
}

export interface AttributeImport {
  /** The users whose attributes differ from those of their rows. */
  readonly changed: ReadonlySet<string>
  /** Why the attributes cannot be stored. */
  readonly obstacle?: string
}

/** Stores the attributes of the rows, or only compares them. @throws CliError */
export async function importAttributes(
  rows: readonly CsvUser[],
  target: AttributeTarget,
  dryRun: boolean,
): Promise<AttributeImport> {
  const changed = new Set<string>()
  let call: ApiCall | undefined
  try {
    for (const attributes of batchesOf(rows)) {
      call ??= await target.connect()
      const { changedAttributes = [] } = await call(api.access.importUsers, { attributes, dryRun })
      for (const name of changedAttributes) changed.add(name)
    }
    return { changed }
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    if (target.isOptional) return { changed, obstacle: error.message }
    if (!dryRun) error.message += '; the users are imported, but not all attributes: import the file again'
    throw error
  }
}

function* batchesOf(rows: readonly CsvUser[]): Generator<{ name: string; values: Record<string, string> }[]> {
  let batch = []
  let chars = 0
  for (const { name, attributes } of rows) {
    if (attributes.size === 0) continue
    const entry = { name, values: Object.fromEntries(attributes) }
    chars += JSON.stringify(entry).length
    if (batch.push(entry) < batchLength && chars < batchChars) continue
    yield batch
    batch = []
    chars = 0
  }
  if (batch.length > 0) yield batch
}
