import { isAlias, isMap, isScalar, isSeq, LineCounter, type Pair, type Document, visit, type YAMLMap } from 'yaml'
import type { z } from 'zod'
import { parseConf } from './mosquitto/file.ts'
import { isMosquittoConf } from './mosquitto/options.ts'
import { shown, type Problem } from './problem.ts'
import { keysAt, type FileConfig } from './schema.ts'
import { hidden, isPath, isSecretName, mayBeSecret, minSecretLength, yamlFault } from './secrets.ts'
import { unknownKeyHint } from './unknown-key.ts'
import { commentFault, typingFaults } from '../../base/platform/text/typed-yaml.ts'
import { finish, type Steps } from '../../base/util/steps.ts'
import { readDocument } from './yaml-document.ts'
import { ambiguousNumbers, checkValues, keepHeaderTexts, valueAt } from './readings.ts'

/** A valid configuration file with the positions of its values. */
export interface ParsedFile {
  readonly source: string
  readonly values: FileConfig
  /** The values as written. */
  readonly written: unknown
  /** Only for a mosquitto.conf: what godwit does not do as it says. */
  readonly notes?: readonly Problem[]
  /** Only for a mosquitto.conf: some of its listeners are left out. */
  readonly omitsListeners?: boolean
  /** Only for a mosquitto.conf: it names no directory, so `data` is in the working directory. */
  readonly isDataImplied?: boolean
  /** Only for a mosquitto.conf: the files of its `include_dir`s that have options. */
  readonly included?: readonly string[]
  where(path: readonly PropertyKey[]): ProblemPlace
}
export type ProblemPlace = Pick<Problem, 'source' | 'line' | 'column' | 'key'>

/** Parses a configuration file. Adds mistakes to `problems`, and returns undefined then. */
export function parseFile(source: string, text: string, problems: Problem[]): ParsedFile | undefined {
  return finish(parseFileInSteps(source, text, problems))
}

export function* parseFileInSteps(source: string, text: string, problems: Problem[]): Steps<ParsedFile | undefined> {
  return isMosquittoConf(source, text)
    ? parseConf(source, text, problems, (...converted) => finish(parseYaml(...converted)))
    : yield* parseYaml(source, text, problems)
}

function* parseYaml(source: string, text: string, problems: Problem[]): Steps<ParsedFile | undefined> {
  const lines = new LineCounter()
  const document = yield* readDocument(text, lines)
  const at = (offset: number): Pick<Problem, 'line' | 'column'> => {
    const { line, col } = lines.linePos(offset)
    return { line, column: col }
  }
  // Warnings too: an unknown tag changes what a value means.
  const faults = [...document.errors, ...document.warnings].map((error) => ({
    offset: error.pos[0],
    message: yamlFault(error),
  }))
  faults.unshift(...typingFaults(document, text).slice(0, 1000))
  for (const offset of repeatedKeys(document)) faults.push({ offset, message: 'YAML: Map keys must be unique' })
  if (faults.length > 0) {
    for (const { offset, message } of faults) problems.push({ source, ...at(offset), message })
    return undefined
  }

  const index: PairIndex = new Map()
  const where = (path: readonly PropertyKey[], keyOnly = false): ProblemPlace => ({
    source,
    ...at(locate(document, index, path, keyOnly).offset),
    ...(path.length > 0 && { key: path.map(shownKey).join('.') }),
  })
  let values: unknown
  try {
    values = document.toJS() ?? {}
  } catch (error) {
    // Unresolved or excessively nested aliases.
    problems.push({ source, line: 1, column: 1, message: yamlFault(error as Error) })
    return undefined
  }
  keepHeaderTexts(document, values)
  yield
  const result = checkValues(values, (path) => locate(document, index, path, false).node)
  const ambiguous = [...ambiguousNumbers(document, values)].map(([path, message]) => ({ ...where(path), message }))
  if (result.data && ambiguous.length === 0) return { source, values: result.data, written: values, where }
  const found = result.issues.flatMap((issue): Problem[] => {
    // For maps with free names, the name itself is invalid.
    if (issue.code === 'invalid_key') return [{ ...where(issue.path, true), message: issue.message }]
    if (issue.code !== 'unrecognized_keys') {
      const value = valueAt(values, issue.path)
      const { offset } = locate(document, index, issue.path, false)
      const hint = hintFor(value, text.slice(offset, offset + 80))
      return [{ ...where(issue.path), message: issueText(issue, value, takesSecret(issue.path, values)) + hint }]
    }
    return issue.keys.map((key) => {
      const path = [...issue.path, key]
      const hint = unknownKeyHint(issue.path, key)
      // In `{ … }`, a value without a key, or the rest of one after a comma, is a key without a value.
      const isValue = (valueAt(values, path) ?? null) === null && (hint === '' || /\W/.test(key))
      return {
        ...where(path, true),
        ...(isValue && { key: [...issue.path, hidden].join('.') }),
        message: `unknown key${hint}`,
      }
    })
  })
  for (const problem of [...ambiguous, ...found].sort((a, b) => a.line! - b.line! || a.column! - b.column!))
    problems.push(problem)
  return undefined
}

/** Message for an invalid value. @param isSecret its key takes a secret */
export function issueText(issue: z.core.$ZodIssue, value: unknown, isSecret = false): string {
  if (value === undefined) return `is missing: ${issue.message}`
  const text = shown(value, isSecret)
  return issue.code === 'custom' ? `${text}: ${issue.message}` : `${issue.message}, not ${text}`
}

/** The likely cause of an invalid value. @param written the text from the value on */
function hintFor(value: unknown, written: string): string {
  if (value === null && /^ *#(?! +\w)/.test(written)) return `; ${commentFault}`
  if (value === null && written.startsWith('~')) return '; for the home directory, write ~/'
  const hasSeparators = typeof value === 'string' && /^\d{1,3}([.,_'’\s]\d{3})+$/.test(value)
  return hasSeparators ? '; write the number without separators' : ''
}

/** Also the map around such a key, and the whole file: the value may be there without its key. */
function takesSecret(path: readonly PropertyKey[], values: unknown): boolean {
  // Here `key` is that of a message. In another kind of output, it may be a misplaced API key.
  if (path[0] === 'queues' || path[0] === 'streams') return false
  const to = path[0] === 'outputs' && path[2] === 'key' && valueAt(values, path.with(2, 'to'))
  if (typeof to === 'string' && /^kafkas?:/i.test(to)) return false
  const key = path.join('.')
  return key === '' || isSecretName(key) || keysAt(path).some(isSecretName)
}

function shownKey(key: PropertyKey): string {
  return mayBeSecret(String(key)) ? hidden : String(key)
}

/** Hides the name of an unreadable file if it may be the secret that belongs into the file. */
export function withoutPastedSecret(problem: Problem, file: ParsedFile | undefined): Problem {
  const { key = '', message } = problem
  const name = message.startsWith('cannot read ') ? valueAt(file?.written, key.split('.')) : undefined
  if (typeof name !== 'string' || name.length < minSecretLength) return problem
  if (!(isSecretName(key) ? !isPath(name) : mayBeSecret(name))) return problem
  // The file exists, so its name is no mistake.
  if (!/: (no such file$|E[A-Z]+: |The argument )/.test(message)) return problem
  return {
    ...problem,
    message: "cannot read the file: it does not exist. Specify a file name, not the file's contents",
  }
}

/** Cached pairs by key for each map. */
type PairIndex = Map<YAMLMap, ReadonlyMap<string, Pair>>

function pairsOf({ items }: YAMLMap): ReadonlyMap<string, Pair> {
  return new Map(items.flatMap((pair) => (isScalar(pair.key) ? [[String(pair.key.value), pair]] : [])))
}

/** Offsets of keys that are repeated in their map. */
function repeatedKeys(document: Document): readonly number[] {
  const offsets: number[] = []
  visit(document, {
    Map(_, { items }) {
      const seen = new Set<unknown>()
      for (const { key } of items) {
        if (!isScalar(key)) continue
        if (seen.has(key.value)) offsets.push(key.range?.[0] ?? 0)
        seen.add(key.value)
      }
    },
  })
  return offsets
}

// The value or its key. If it is not in the file, the offset is that of the innermost node around it.
function locate(
  document: Document,
  index: PairIndex,
  path: readonly PropertyKey[],
  keyOnly: boolean,
): { node: unknown; offset: number } {
  let node: unknown = document.contents
  let offset = document.contents?.range?.[0] ?? 0
  for (const [depth, key] of path.entries()) {
    const inside = isAlias(node) ? node.resolve(document) : node
    const pair = isMap(inside) ? index.getOrInsertComputed(inside, pairsOf).get(key as string) : undefined
    node = isSeq(inside) ? inside.items[key as number] : (pair?.value ?? pair?.key)
    if (keyOnly && depth === path.length - 1) node = pair?.key
    const range = (node as { range?: readonly number[] | null } | undefined)?.range
    if (!range) break
    offset = range[0]!
  }
  return { node: isAlias(node) ? node.resolve(document) : node, offset }
}
