import { statSync } from 'node:fs'
import type { Config } from '../../config/config.ts'
import { firstProblems, type Problem } from '../../config/problem.ts'
import { isReadableByOthers } from '../../platform/files/file-access.ts'
import { TlsContexts } from '../../platform/tls/contexts.ts'
import { checkNamedFiles } from '../config/check.ts'
import { ok, warning, type Finding } from './finding.ts'

const dayMs = 86_400_000
const warningDays = 21

/** Checks the configuration, the files that it names, and its certificates. */
export async function configurationFindings(config: Config): Promise<readonly Finding[]> {
  const { problems, warnings } = await checkNamedFiles(config)
  const findings: Finding[] = []
  if (problems.length > 0) findings.push(problemsFinding(problems))
  else findings.push(ok('configuration', 'it is valid'))
  if (warnings.length > 0)
    findings.push({
      ...problemsFinding(warnings),
      level: 'warning',
      advice: 'correct these places; the broker starts in spite of them',
    })
  const file = config.cluster?.joinToken === undefined ? undefined : config.file?.name
  if (file !== undefined && isReadableByOthers(statSync(file)))
    findings.push(
      warning('permissions', `other users can read ${file}, which may contain a join token`, `chmod 600 ${file}`),
    )
  for (const { url, tls } of config.listeners) {
    const contexts = tls && (await TlsContexts.open(tls, Date.now()).catch(() => undefined))
    if (contexts) findings.push(expiry(url, contexts.expiresMs))
  }
  return findings
}

/** The messages quote values, which may be secrets, so the support bundle gets only the positions. */
export function problemsFinding(problems: readonly Problem[]): Finding {
  const places = problems.map(({ line, column }) =>
    line === undefined ? 'a flag, variable or file' : `${line}:${column}`,
  )
  return {
    level: 'error',
    subject: 'configuration',
    message: firstProblems(problems).join('; '),
    advice: 'correct these places; godwit config check shows them, too',
    redacted: `mistakes at ${places.slice(0, 20).join(', ')}`,
  }
}

export function expiry(url: string, expiresMs: number): Finding {
  const days = Math.floor((expiresMs - Date.now()) / dayMs)
  const date = new Date(expiresMs).toISOString().slice(0, 10)
  const subject = 'certificate'
  if (days >= warningDays) return ok(subject, `that of ${url} expires on ${date}`)
  return {
    level: days < 0 ? 'error' : 'warning',
    subject,
    message: `that of ${url} ${days < 0 ? 'has expired' : 'expires'} on ${date}`,
    advice: 'replace the file, then run godwit config reload',
  }
}
