import { containsStore } from '../../base/platform/files/data-location.ts'
import { shellWord } from '../../base/platform/files/remedy.ts'
import { isSameDirectory } from '../../base/platform/files/same-path.ts'
import type { ParsedFile } from './file.ts'
import { besideFile } from './files.ts'
import type { Environment } from './overrides.ts'

/**
 * The data directory of a start without `--data` and GODWIT_DATA. Images up to 0.8.0 ignored the directory of the file, so a
 * store in GODWIT_DEFAULT_DATA still takes precedence. Otherwise an upgrade would start with an empty store.
 */
export function dataOf(file: ParsedFile | undefined, env: Environment): string {
  const byDefault = env['GODWIT_DEFAULT_DATA']
  return byDefault && containsStore(byDefault) ? byDefault : configuredDataOf(file, env)
}

/** The data directory that the file asks for, or the default. */
export function configuredDataOf(file: ParsedFile | undefined, env: Environment): string {
  const byDefault = env['GODWIT_DEFAULT_DATA']
  if (byDefault && !namesData(file)) return byDefault
  return file?.values.data ? besideFile(file.source, file.values.data) : './godwit-data'
}

export function namesData(file: ParsedFile | undefined): boolean {
  return Boolean(file?.values.data) && !file?.isDataImplied
}

/** The warning for a start whose `dataOf` is not the directory of the file. */
export function dataWarningOf(file: ParsedFile | undefined, env: Environment): string | undefined {
  const [used, configured] = [dataOf(file, env), configuredDataOf(file, env)]
  if (file === undefined || isSameDirectory(used, configured)) return undefined
  return (
    `${file.source} sets the data directory to ${configured}, but the broker uses ${used}, which already contains a store. ` +
    `Before you replace the container, make sure that ${used} is a named volume or a bind mount. ` +
    `To switch, stop the broker and move the contents of ${used} to ${configured}. ` +
    `To keep ${used} without this warning, set GODWIT_DATA=${shellWord(used)}`
  )
}
