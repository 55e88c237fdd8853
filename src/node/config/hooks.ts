import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { ParsedFile, ProblemPlace } from './file.ts'
import { besideFile, type ReadFile, tryRead } from './files.ts'
import type { Problem } from './problem.ts'

/** The module that the key `hooks` names. It is loaded when a node starts. */
export interface HooksConfig {
  readonly file: string
  /** Of its text, without the modules that it imports. */
  readonly digest: string
  readonly place: ProblemPlace
  /** The listeners that are open to other machines, unless the module exports `authenticate`. */
  readonly withoutLogIn: readonly Problem[]
  /** The listeners that are open to other machines and have no rules, unless the module exports a hook that authorizes. */
  readonly withoutRules: readonly Problem[]
}

/** @param withoutLogIn added to `problems` if there is no module */
export function hooksOf(
  file: ParsedFile | undefined,
  readFile: ReadFile,
  withoutLogIn: readonly Problem[],
  problems: Problem[],
): Omit<HooksConfig, 'withoutRules'> | undefined {
  if (file?.values.hooks === undefined) return void problems.push(...withoutLogIn)
  const place = file.where(['hooks'])
  const path = besideFile(file.source, file.values.hooks)
  const text = tryRead(readFile, path, false, (message) => problems.push({ ...place, message }))
  if (text === undefined) return undefined
  return { file: path, digest: fingerprint(text.replaceAll('\r\n', '\n')), place, withoutLogIn }
}
