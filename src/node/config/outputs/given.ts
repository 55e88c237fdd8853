import type { FormatRule } from '../../../payloads/formats/formats.ts'
import type { OutputDefinition } from '../../../outputs/definition.ts'
import { type Connector, connectorsOf } from '../connectors.ts'
import { type DevicesConfig, devicesOf } from '../devices.ts'
import { type ParsedFile, parseFile } from '../file.ts'
import type { ReadFile } from '../files.ts'
import { optionPrefix } from '../options.ts'
import { outputsOf } from '../outputs.ts'
import type { Problem } from '../problem.ts'
import { withConflictsChecked } from './conflicts.ts'
import type { OutputSections } from './sections.ts'

/** Adds the outputs of a program to those of the file, and replaces those with the same name. */
export function withGivenOutputs(
  inFile: readonly OutputDefinition[],
  sections: OutputSections | undefined,
  readFile: ReadFile,
  problems: Problem[],
): readonly OutputDefinition[] {
  if (sections?.outputs === undefined && sections?.bridges === undefined) return withConflictsChecked(inFile, problems)
  const given = readGiven({ outputs: sections.outputs, bridges: sections.bridges }, outputsOf, readFile, problems)
  return withConflictsChecked(
    [...new Map([...inFile, ...given].map((output) => [output.name, output])).values()],
    problems,
  )
}

export function givenConnectors(
  sections: OutputSections | undefined,
  readFile: ReadFile,
  problems: Problem[],
): Connector[] {
  return sections?.connectors ? readGiven({ connectors: sections.connectors }, connectorsOf, readFile, problems) : []
}

export function givenDevices(
  sections: OutputSections | undefined,
  formats: readonly FormatRule[] | undefined,
  readFile: ReadFile,
  problems: Problem[],
): DevicesConfig | undefined {
  if (!sections?.devices) return undefined
  const { devices } = sections
  return readGiven({ devices }, (file, _, found) => devicesOf(file, formats, found), readFile, problems)
}

function readGiven<T>(
  sections: OutputSections,
  read: (file: ParsedFile | undefined, readFile: ReadFile, problems: Problem[]) => T,
  readFile: ReadFile,
  problems: Problem[],
): T {
  const found: Problem[] = []
  const given = read(parseFile('', JSON.stringify(sections), found), readFile, found)
  for (const { key = '', message } of found) problems.push({ source: optionPrefix + key, message })
  return given
}
