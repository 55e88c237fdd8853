import { logInRefusal } from '../../../clients/access/identity.ts'
import { parseAddress } from '../../../clients/access/rules/conditions.ts'
import { readAclFile } from '../../../clients/access/rules/acl-file.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import {
  refinementText,
  whoText,
  type Policy,
  type Statement,
  statementFields,
} from '../../../clients/access/rules/rules.ts'
import { unlessRefused } from '../../../admin/access/refused-log-in.ts'
import type { AnswerOf, api } from '../../../admin/api/index.ts'
import { type Config, loadConfig } from '../../../node/config/config.ts'
import { faultText } from '../../../node/config/files.ts'
import { policiesOf } from '../../../node/config/permissions.ts'
import { ConfigError } from '../../../node/config/problem.ts'
import { reservationsOf } from '../../../broker/publish/admission/permission-checks.ts'
import { answerOf, answerRecord, type Question, type RuleAnswer } from '../../../broker/publish/admission/rule-test.ts'
import { tenantFault } from '../../../clients/limits/tenants.ts'
import type { AclFlags, AclListFlags, AclTestFlags } from '../acl.ts'
import { checkUsage } from '../../support/flags.ts'
import { note, usageError, type Io } from '../../support/io.ts'
import { jsonLines, printRecord, rowsText, type Column } from '../../support/output.ts'
import { readTextFile } from '../../support/read-file.ts'
import { escapeControls } from '../../support/terminal.ts'
import { hasStoredRules } from './review.ts'

interface Rules {
  /** The policy of `permissions` comes before that of an acl_file. */
  readonly policies: readonly Policy[]
  readonly config?: Config
}

/** Reads the rules that the flags name. @throws ConfigError, or CliError when they name none */
function readRules({ config: name, aclFile }: AclFlags, { env }: Io): Rules {
  if (aclFile === undefined) {
    if (name === undefined && !env['GODWIT_CONFIG'])
      throw usageError('specify the rules: --config FILE or --acl-file FILE')
    const config = loadConfig({ flags: { config: name }, env, readFile: readTextFile })
    return { policies: policiesOf(config), config }
  }
  if (name !== undefined) throw usageError('use either --config or --acl-file')
  const problems: LineError[] = []
  let policy: Policy | undefined
  try {
    policy = readAclFile(aclFile, readTextFile(aclFile), problems)
  } catch (error) {
    throw new ConfigError([{ source: '--acl-file', message: `cannot read ${aclFile}: ${faultText(error)}` }])
  }
  if (policy) return { policies: [policy] }
  throw new ConfigError(problems.map((problem) => ({ source: aclFile, column: 1, ...problem })))
}

/** `godwit acl ls`. */
export async function listRules(flags: AclListFlags, io: Io): Promise<void> {
  const { policies, config } = readRules(flags, io)
  const numbered = config?.permissions?.length ?? 0
  const search = flags.search?.toLowerCase()
  const isFound = ({ text }: Statement): boolean => search === undefined || text.toLowerCase().includes(search)
  const rules = policies
    .flatMap(({ stages }) => stages)
    .flatMap(({ statements }) => statements)
    .flatMap((statement, at) => (isFound(statement) ? rowOf(statement, at < numbered ? at + 1 : null) : []))
    .slice(0, flags.limit)
  io.stdout.write(flags.json ? jsonLines([{ rules }]) : rowsText(rules, columns, flags, io))
  if (config && (await hasStoredRules(config, flags, io)))
    note(io, 'the broker also has stored rules: --stored lists them too')
  else if (policies.length === 0) note(io, 'there are no rules, so everything is allowed')
  for (const { externalSource } of policies)
    if (externalSource) note(io, `the rules from ${externalSource} are not listed`)
}

/** @param number null for a line of an acl_file */
function rowOf(statement: Statement, number: number | null) {
  const { source, line } = statement.place!
  const { plain: _, ...who } = statement.who
  return { number, ...statementFields(statement), who, source, line }
}

const columns: readonly Column<ReturnType<typeof rowOf>>[] = [
  { head: 'RULE', plain: ({ number }) => number ?? '-' },
  { head: 'EFFECT', plain: (row) => row.effect + refinementText(row) },
  { head: 'WHO', plain: ({ who }) => whoText(who) },
  { head: 'ACTIONS', plain: ({ actions }) => actions.join(',') },
  { head: 'TOPICS', plain: ({ topics }) => topics.join(', ') },
  { head: 'SOURCE', plain: ({ source, line }) => `${source}:${line}` },
]

/** Prints whether a client may do something, and which rule decides. @returns whether it is allowed */
export async function testAccess(question: Question, flags: AclTestFlags, io: Io): Promise<boolean> {
  const { policies, config } = readRules(flags, io)
  const { groups = [], tenant, ...limits } = config?.auth?.users?.users.get(question.user) ?? {}
  const subject = {
    user: question.user,
    groups: [...groups, ...(flags.group ?? [])],
    clientId: flags.client ?? '',
    address: parseAddress(flags.address ?? ''),
  }
  const { retain, will } = flags
  if (question.action === 'sub' && (retain || will)) throw usageError('--retain and --will need pub')
  const byRules = checkUsage('', () =>
    answerOf(policies, subject, {
      ...question,
      retain,
      will,
      hasTenant: tenant !== undefined,
      reservations: config && reservationsOf(config),
      destinations: config?.destinations,
    }),
  )
  const answer = unlessRefused(
    byRules,
    logInRefusal(limits, flags.client) ?? (config && tenantFault(config.tenants, tenant)),
  )
  if (flags.json) printRecord(io, { ...answerRecord(question, subject, answer) })
  else showAnswer(question, answer, io)
  if (mayBeStored(question.user, config))
    note(
      io,
      `note: this result is based on the files only. If ${escapeControls(question.user)} is in the built-in database, add --stored to include its groups and the stored rules`,
    )
  else if (config && (await hasStoredRules(config, flags, io)))
    note(
      io,
      'note: this result is based on the files only. The broker also has stored rules: add --stored to include them',
    )
  return answer.allowed
}

function mayBeStored(user: string, config: Config | undefined): boolean {
  const auth = config?.auth
  return user !== '' && auth?.stored === true && !auth.users?.users.has(user) && !auth.mosquitto?.has(user)
}

export function showAnswer(
  { user, action, topic }: Question,
  answer: RuleAnswer | AnswerOf<typeof api.access.test>,
  io: Io,
): void {
  const { allowed, decisions, receiving, unusable } = answer
  const who = user === '' ? 'an anonymous client' : user
  const may = `${allowed ? 'may' : 'may not'} ${action === 'pub' ? 'publish' : 'subscribe'} to ${topic}`
  const lines = [
    `${allowed ? 'allowed' : 'denied'}: ${who} ${may}`,
    ...decisions.map(({ action, why }) => `  ${action}: ${why}`),
    ...(receiving ? [`  receive: ${receiving.delivered} of the messages: ${receiving.why}`] : []),
  ]
  io.stdout.write(lines.map((line) => `${escapeControls(line)}\n`).join(''))
  for (const line of unusable) note(io, `note: ${escapeControls(line)}`)
}
