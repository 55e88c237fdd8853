import { ConfigError } from '../../../node/config/problem.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { AdminClient } from '../../support/admin/client.ts'
import { dataDirectory } from '../../support/flags.ts'
import { type Column, jsonLines, rowsText } from '../../support/output.ts'
import { loadWithPaths } from '../config/load.ts'
import { unreadableFiles } from '../config/unreadable-files.ts'
import type { DoctorFlags } from '../doctor.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { writeBundle } from './bundle.ts'
import {
  configurationFindings,
  machineFindings,
  nodeFindings,
  ok,
  problemsFinding,
  warning,
  type Finding,
} from './checks.ts'

/** `godwit doctor`. @throws CliError with exit code 1 when there is an error */
export async function runDoctor(flags: DoctorFlags, io: Io): Promise<void> {
  const findings: Finding[] = []
  let config
  try {
    const loaded = loadWithPaths(flags, io)
    config = loaded.config
    for (const { file, message, advice } of unreadableFiles(config, loaded.paths))
      findings.push(warning('permissions', `${file}: ${message}`, advice))
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error
    findings.push(problemsFinding(error.problems))
  }
  const data = config?.data ?? dataDirectory(flags.data, io.env)
  const tokenFile = config?.admin?.tokenFile
  const client = await AdminClient.of(definedOnly({ data, tokenFile }), io.env).catch((error: unknown) => {
    if (error instanceof CliError) return undefined
    throw error
  })
  if (config) findings.push(...(await configurationFindings(config)))
  findings.push(...(await machineFindings(config, data, client !== undefined)))
  if (client) findings.push(...(await nodeFindings(client)))
  else if (config) findings.push(ok('node', 'no broker with the REST API enabled is using this data directory'))
  io.stdout.write(flags.json ? jsonLines(findings.map(shown)) : rowsText(findings, columns, flags, io))
  if (flags.bundle !== undefined) {
    const key = await writeBundle(flags.bundle, { findings, config, client, flags, env: io.env })
    note(io, `${flags.bundle} was written. Its hash key is ${key}; do not send it`)
  }
  if (findings.some(({ level }) => level === 'error')) throw new CliError(Exit.failure, '')
}

function shown({ level, subject, message, advice }: Finding): object {
  return { level, subject, message, advice }
}

const columns: readonly Column<Finding>[] = [
  'level',
  'subject',
  { head: 'FINDING', plain: ({ message }) => message },
  { head: 'WHAT TO DO', plain: ({ advice = '' }) => advice },
]
