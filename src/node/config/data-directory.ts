import { absolutePath } from '../../base/platform/files/absolute-path.ts'
import { expandHome } from '../../base/platform/files/home.ts'
import { shellWord } from '../../base/platform/files/shell-word.ts'
import { isSameDirectory } from '../../base/platform/files/same-path.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { ParsedFile } from './file.ts'
import { besideFile } from './files.ts'
import type { Environment } from './overrides.ts'
import type { Problem } from './problem.ts'

/** Whether a directory has a broker's data. */
export type ContainsStore = (directory: string) => boolean

/** Beside the configuration file, or else in the working directory. */
const defaultData = './godwit-data'

/** The data directory of a start without `--data` and GODWIT_DATA. */
export function dataOf(file: ParsedFile | undefined, env: Environment): string {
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
export function checkData(
  file: ParsedFile | undefined,
  env: Environment,
  containsStore: ContainsStore,
  problems: Problem[],
): string | undefined {
  if (file === undefined) return undefined
  const [used, inImage] = [dataOf(file, env), env['GODWIT_DEFAULT_DATA']]
  const isDefault = !file.values.data && !inImage
  if (isDefault && containsStore(defaultData) && !isSameDirectory(used, defaultData)) {
    const [old, beside] = [absolutePath(defaultData), absolutePath(used)]
    const message =
      `the default data directory is ${beside}, beside this file, but ${old} in the working directory has a broker's data. ` +
      `To use that data, add this line to ${file.source}: data: ${JSON.stringify(old)}. Otherwise add: data: godwit-data`
    if (containsStore(used)) return `${file.source}: ${message}`
    return void problems.push({ source: file.source, message })
  }
  // Images up to 0.8.0 stored their data there, whatever the file said.
  if (!inImage || !containsStore(inImage) || isSameDirectory(used, inImage)) return undefined
  const message =
    `the data directory is ${used}, but ${inImage} has a broker's data. To keep using that data, set GODWIT_DATA=${shellWord(inImage)} ` +
    `and make sure that ${inImage} is a named volume or a bind mount. To switch, move the contents of ${inImage} to ${used}`
  return void problems.push({ source: file.source, message })
}

/** Earlier releases kept using a directory named `~`. Adds a mistake to `problems` if the broker would leave its data there behind. */
export function checkHomeData(
  data: string,
  file: ParsedFile | undefined,
  containsStore: ContainsStore,
  problems: Problem[],
): void {
  // A container's user may have no home directory.
  const home = attempt(() => expandHome('~'))
  if (home === undefined || !data.startsWith(home)) return
  const literal = `./~${data.slice(home.length)}`
  const old = [...(file ? [besideFile(file.source, literal)] : []), literal].find((path) => containsStore(path))
  if (old === undefined) return
  const message =
    `the data directory is ${data}, because ~ stands for the home directory, but ${absolutePath(old)} has a broker's data. ` +
    'Move that directory, or use its full path as the data directory'
  problems.push({ source: file?.source ?? '--data', message })
}
