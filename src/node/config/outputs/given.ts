import type { OutputDefinition } from '../../../outputs/definition.ts'
import { type ParsedFile, parseFile } from '../file.ts'
import type { ReadFile } from '../files.ts'
import { filterMistakes } from '../filter-warnings.ts'
import { optionPrefix } from '../options.ts'
import { outputsOf } from '../outputs.ts'
import type { Problem } from '../problem.ts'
import { withConflictsChecked } from './conflicts.ts'
import type { OutputSections } from './sections.ts'

/** Reads sections that a program has given as if they were in a file. @param read gets no file if all are undefined */
export function readGiven<T>(
  sections: OutputSections,
  problems: Problem[],
  read: (file: ParsedFile | undefined, problems: Problem[]) => T,
): T {
  const found: Problem[] = []
  const text = JSON.stringify(sections)
  const given = read(text === '{}' ? undefined : parseFile('', text, found), found)
  for (const { key = '', message } of found) problems.push({ source: optionPrefix + key, message })
  return given
}

/** Adds the outputs of a program to those of the file, and replaces those with the same name. */
export function allOutputs(
  file: ParsedFile | undefined,
  { outputs, bridges }: OutputSections,
  readFile: ReadFile,
  problems: Problem[],
): readonly OutputDefinition[] {
  const read = (own: ParsedFile | undefined, found: Problem[]): OutputDefinition[] => {
    if (own === undefined) return []
    for (const [path, message] of filterMistakes({ ...(own.written as object), presence: file?.values.presence }))
      found.push({ ...own.where(path), message })
    return outputsOf(own, readFile, found)
  }
  const inFile = read(file, problems)
  const given = readGiven({ outputs, bridges }, problems, read)
  const byName = new Map([...inFile, ...given].map((output) => [output.name, output]))
  return withConflictsChecked([...byName.values()], problems)
}
