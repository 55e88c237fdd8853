import { SqlDatabase, UnavailableError } from '../../../clients/access/login/sql-database.ts'
import { ignoredColumns, userOf } from '../../../clients/access/login/sql-rows.ts'
import { isSqlName } from '../../../clients/access/login/sql.ts'
import type { Subject } from '../../../clients/access/rules/placeholders.ts'
import { compileRules, refinementText, type Rule, unusable } from '../../../clients/access/rules/rules.ts'
import { reviewContextOf } from '../../../node/config/rule-review/context.ts'
import { RuleReview } from '../../../node/config/rule-review/review.ts'
import { storedEntriesOf } from '../acl/review.ts'
import { silentLog } from '../../../admin/api/log-level.ts'
import { type Config, loadConfig } from '../../../node/config/config.ts'
import { tenantFault } from '../../../clients/limits/tenants.ts'
import { nodeHost } from '../../../base/platform/host.ts'
import { connectSql } from '../../../base/platform/sql/drivers.ts'
import { CliError, Exit, type Io, usageError, warn } from '../../support/io.ts'
import { readTextFile } from '../../support/read-file.ts'
import { escapeControls } from '../../support/text.ts'

export interface CheckFlags {
  readonly config?: string
  readonly clientId?: string
}

/** `godwit users check`: what the database of `auth.sql` answers for one user. @throws ConfigError, CliError */
export async function check(name: string, flags: CheckFlags, io: Io): Promise<void> {
  if (!isSqlName(name))
    throw usageError('a user name must have 1 to 256 characters, without control characters or a trailing space')
  const { config: file, clientId = name } = flags
  const config = loadConfig({ flags: file === undefined ? {} : { config: file }, env: io.env, readFile: readTextFile })
  const settings = config.auth?.sql
  if (!settings)
    throw new CliError(
      Exit.config,
      file ? `${file} has no auth.sql` : 'use --config to specify a configuration with auth.sql',
    )
  const database = new SqlDatabase(settings, connectSql, nodeHost(silentLog).clock)
  try {
    await show(name, clientId, database, config, io)
  } catch (error) {
    throw error instanceof UnavailableError ? failure(error.message) : error
  } finally {
    database.close()
  }
}

async function show(name: string, clientId: string, database: SqlDatabase, config: Config, io: Io): Promise<void> {
  const print = (label: string, text: string): void =>
    void io.stdout.write(`${label.padEnd(8)}${escapeControls(text)}\n`)

  const result = await database.userRows(name, clientId)
  const { hash } = database.settings
  const user = userOf(result, name, hash)
  if (user === undefined) {
    const why = result.rows.length > 0 ? ': the user column in the result is spelled differently' : ''
    throw new CliError(
      Exit.notFound,
      escapeControls(`auth.sql.query did not find the user ${JSON.stringify(name)}${why}`),
    )
  }
  if (typeof user === 'string') throw failure(user)
  print('user', name)
  print('hash', 'valid')
  print('groups', user.groups?.join(', ') || '(none)')
  print('tenant', user.tenant ?? '(none)')
  if (user.clientId !== undefined) print('client', user.clientId)
  const rules = await database.rules(name, clientId)
  if (typeof rules === 'string') throw failure(rules)
  for (const rule of rules ?? [])
    print('rule', `${rule.effect} ${rule.actions.join(', ')} on ${rule.topics.join(', ')}${refinementText(rule)}`)
  if (rules?.length === 0) print('rules', '(none)')

  const ignored = ignoredColumns(result.columns, hash)
  if (ignored.length > 0) warn(io, `these columns are ignored: ${ignored.join(', ')}`)
  const subject = { user: name, groups: user.groups ?? [], clientId }
  for (const mistake of await mistakesIn(rules ?? [], subject, config, io)) warn(io, mistake)
  const { auth, tenants } = config
  if (auth?.users?.users.has(name) || auth?.mosquitto?.has(name))
    warn(io, 'a file also defines this user; the first method in auth.order decides')
  const refusal = user.tenant === undefined ? undefined : tenantFault(tenants, user.tenant)
  if (refusal !== undefined) throw failure(refusal)
}

/** What `config check` would say about these rules, if the configuration file had them for this user. */
async function mistakesIn(
  rules: readonly Rule[],
  subject: Subject & { user: string },
  config: Config,
  { env }: Io,
): Promise<string[]> {
  const { user, groups } = subject
  const own = compileRules(rules.map((rule) => ({ ...rule, who: { users: [user] } })))
  const others = reviewContextOf(config, await storedEntriesOf(config, env))
  const review = new RuleReview({
    ...others,
    policies: [own, ...others.policies],
    hasOtherRules: false,
    users: [[user, groups]],
    userCoverage: 'all',
    groupCoverage: 'all',
  })
  const mistakes = review.mistakesIn(own).flatMap(([{ patterns, place }, , [key, message]]) => {
    const [field, at] = key.split('.')
    if (field === 'who') return []
    return [`${place!.source}: ${at === undefined ? '' : `topic ${patterns[Number(at)]!.text}: `}${message}`]
  })
  const skipped = unusable(own, subject).map(
    ([{ place }, { text }]) => `${place!.source}: topic ${text}: this user name or client ID cannot be inserted`,
  )
  return [...mistakes, ...skipped]
}

function failure(message: string): CliError {
  return new CliError(Exit.failure, escapeControls(message))
}
