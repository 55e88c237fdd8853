import { absolutePath } from '../../base/platform/files/absolute-path.ts'
import { containsStore } from '../../base/platform/files/data-location.ts'
import { shellWord } from '../../base/platform/files/remedy.ts'
import { isSameDirectory } from '../../base/platform/files/same-path.ts'
import type { ParsedFile } from './file.ts'
import { besideFile } from './files.ts'
import type { Environment } from './overrides.ts'
import type { Problem } from './problem.ts'

/** Beside the configuration file, or else in the working directory. */
const defaultData = './godwit-data'

/**
 * The data directory of a start without `--data` and GODWIT_DATA. Images up to 0.8.0 ignored the directory of the file, so a
 * store in GODWIT_DEFAULT_DATA still takes precedence. Otherwise an upgrade would start with an empty store.
 */
export function dataOf(file: ParsedFile | undefined, env: Environment): string {
  const byDefault = env['GODWIT_DEFAULT_DATA']
  return byDefault && containsStore(byDefault) ? byDefault : configuredDataOf(file, env)
}

/** The data directory that the file asks for, or the default. */
function configuredDataOf(file: ParsedFile | undefined, env: Environment): string {
  const byDefault = env['GODWIT_DEFAULT_DATA']
  if (byDefault && !namesData(file)) return byDefault
  return file ? besideFile(file.source, file.values.data ?? defaultData) : defaultData
}

export function namesData(file: ParsedFile | undefined): boolean {
  return Boolean(file?.values.data) && !file?.isDataImplied
}

/**
 * Checks `dataOf` for a start that uses it. Up to 0.9.0 the default was in the working directory even with a file, so a store
 * there may be this broker's. Adds a mistake to `problems` if the broker would start empty instead.
 * @returns a warning
 */
export function checkData(file: ParsedFile | undefined, env: Environment, problems: Problem[]): string | undefined {
  if (file === undefined) return undefined
  const [used, configured] = [dataOf(file, env), configuredDataOf(file, env)]
  const isDefault = !file.values.data && !env['GODWIT_DEFAULT_DATA']
  if (isDefault && containsStore(defaultData) && !isSameDirectory(used, defaultData)) {
    const [old, beside] = [absolutePath(defaultData), absolutePath(used)]
    const message =
      `the default data directory is ${beside}, beside this file, but ${old} in the working directory has a broker's data. ` +
      `To use that data, add this line to ${file.source}: data: ${JSON.stringify(old)}. Otherwise add: data: godwit-data`
    if (containsStore(used)) return `${file.source}: ${message}`
    return void problems.push({ source: file.source, message })
  }
  if (isSameDirectory(used, configured)) return undefined
  return (
    `${file.source} sets the data directory to ${configured}, but the broker uses ${used}, which already contains a store. ` +
    `Before you replace the container, make sure that ${used} is a named volume or a bind mount. ` +
    `To switch, stop the broker and move the contents of ${used} to ${configured}. ` +
    `To keep ${used} without this warning, set GODWIT_DATA=${shellWord(used)}`
  )
}
