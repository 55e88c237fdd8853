import { writeFileSync } from 'node:fs'
import { loadConfig } from '../../config/config.ts'
import { faultText, type ReadFile } from '../../config/files.ts'
import { ConfigError, firstProblems, type Problem } from '../../config/problem.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { readTextFile } from '../read-file.ts'
import { escapeControls } from '../terminal.ts'
import { checkNamedFiles } from './check.ts'
import { type Conversion, convertLines } from './mosquitto/conversion.ts'
import { type ConfLine, readConf, results } from './mosquitto/lines.ts'

export interface ConvertFlags {
  readonly output?: string
  readonly json?: true
}

/** `godwit config convert`. @throws ConfigError, CliError */
export async function convert(file: string, { output, json }: ConvertFlags, io: Io): Promise<void> {
  const lines = readConf(file)
  const conversion = convertLines(lines)
  const { config } = conversion
  const problems = config === undefined ? [] : await problemsOf(config)
  if (config !== undefined && output !== undefined) create(output, config)
  if (json) printRecord(io, { ...conversion, lines: lines.map(recordOf), problems })
  else {
    report(lines, conversion, io)
    if (output === undefined) io.stdout.write(config ?? '')
  }
  if (config === undefined)
    throw new CliError(Exit.config, 'no listener can be converted, so no configuration was written')
  if (problems.length > 0)
    throw new CliError(
      Exit.config,
      ['the configuration was written, but cannot be used yet:', ...firstProblems(problems).map(escapeControls)].join(
        '\n',
      ),
    )
  if (lines.some(({ result }) => result === 'unsupported')) throw new CliError(Exit.failure, '')
}

function recordOf({ source, line, option, result, note }: ConfLine): object {
  return { source, line, option, result, note }
}

function report(lines: readonly ConfLine[], { warnings }: Conversion, io: Io): void {
  for (const line of lines) note(io, escapeControls(`${line.place}: ${line.option}: ${line.result}: ${line.note}`))
  for (const warning of warnings) note(io, `warning: ${escapeControls(warning)}`)
  note(io, results.map((name) => `${lines.filter(({ result }) => result === name).length} ${name}`).join(', '))
}

/** What `config check` would find. */
async function problemsOf(text: string): Promise<readonly Problem[]> {
  const config = 'output'
  const readFile: ReadFile = (path, secret) => (path === config ? text : readTextFile(path, secret))
  try {
    return (await checkNamedFiles(loadConfig({ flags: { config }, env: {}, readFile }))).problems
  } catch (fault) {
    if (fault instanceof ConfigError) return fault.problems
    throw fault
  }
}

function create(file: string, text: string): void {
  try {
    writeFileSync(file, text, { flag: 'wx' })
  } catch (fault) {
    const why = (fault as NodeJS.ErrnoException).code === 'EEXIST' ? 'it exists already' : faultText(fault)
    throw new CliError(Exit.config, `cannot create ${file}: ${why}`)
  }
}
