import { existsSync } from 'node:fs'
import { isSameDirectory } from '../../../base/platform/files/same-path.ts'
import { logInRefusal, type UserTraits } from '../../../clients/access/identity.ts'
import { parseAddress } from '../../../clients/access/rules/conditions.ts'
import { readAclFile } from '../../../clients/access/rules/acl-file.ts'
import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import {
  refinementText,
  whoText,
  type Policy,
  type Rule,
  type Who,
  type Statement,
  statementFields,
} from '../../../clients/access/rules/rules.ts'
import { unlessRefused } from '../../../admin/access/refused-log-in.ts'
import { rulesDigest } from '../../../admin/access/rules-digest.ts'
import { type AnswerOf, api, type ApiCall } from '../../../admin/api/index.ts'
import { type Config, loadConfig } from '../../../node/config/config.ts'
import { faultText } from '../../../node/config/files.ts'
import { policiesOf } from '../../../node/config/permissions.ts'
import { ConfigError } from '../../../node/config/problem.ts'
import { reservationsOf } from '../../../broker/publish/admission/permission-checks.ts'
import { answerOf, answerRecord, type Question } from '../../../broker/publish/admission/rule-test.ts'
import { tenantFault } from '../../../clients/limits/tenants.ts'
import type { AclFlags, AclListFlags, AclTestFlags } from '../acl.ts'
import { checkUsage } from '../../support/flags.ts'
import { note, usageError, type Io } from '../../support/io.ts'
import { jsonLines, rowsText, type Column } from '../../support/output.ts'
import { readTextFile } from '../../support/read-file.ts'
import { askRunning, storedItems } from '../../support/access/running.ts'
import { nodeOf } from '../../support/admin/apply.ts'
import { askBroker, type RuleVerdict, showAnswer } from './answer.ts'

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
  const inFiles = policies
    .flatMap(({ stages }) => stages)
    .flatMap(({ statements }) => statements)
    .flatMap((statement, at) => (isFound(statement) ? rowOf(statement, at < numbered ? at + 1 : null) : []))
    .slice(0, flags.limit)
  const stored = await askOwner(config, flags, io, (call) =>
    storedItems(
      (page) => call(api.access.rules, { ...page, search: flags.search, stored: true }),
      inFiles.length,
      flags,
      io,
    ),
  )
  const rules = [...inFiles, ...(stored ?? []).map(storedRowOf)]
  io.stdout.write(flags.json ? jsonLines([{ rules }]) : rowsText(rules, columns, flags, io))
  if (stored === undefined && mayHaveStored(config, flags, io)) note(io, `note: ${withoutStored}`)
  else if (policies.length === 0 && rules.length === 0 && search === undefined)
    note(io, 'there are no rules, so everything is allowed')
  for (const { externalSource } of policies)
    if (externalSource) note(io, `the rules from ${externalSource} are not listed`)
}

const withoutStored =
  'no broker with this configuration responded, so the users and rules in its built-in database are not included'

/** Asks the running broker that has this configuration. Undefined: there is none. */
async function askOwner<Answer>(
  config: Config | undefined,
  flags: AclFlags,
  io: Io,
  ask: (call: ApiCall, isLoaded: boolean) => Promise<Answer>,
): Promise<Answer | undefined> {
  const own = config?.file
  if (own === undefined) return undefined
  return askRunning(flags, io, async (call) => {
    const { file, digest } = await call(api.access.rules, { limit: 1 })
    const isLoaded = file === undefined || digest === rulesDigest(own.written)
    // A broker in a container has the file under another path. One in a host program names none.
    const isOwn = file === undefined || (existsSync(file) ? isSameDirectory(file, own.name) : isLoaded)
    return isOwn ? ask(call, isLoaded) : undefined
  })
}

/** A broker that has never started has no stored entries, unless it joins a cluster. */
function mayHaveStored(config: Config | undefined, flags: AclFlags, { env, containsStore }: Io): boolean {
  return config !== undefined && (config.cluster !== undefined || containsStore(nodeOf(flags, env).data))
}

type Row = Pick<Rule, 'effect' | 'who' | 'topics' | 'priority' | 'filters'> & {
  readonly number: number | null
  readonly id?: string | undefined
  readonly actions: readonly string[]
  readonly source: string
  readonly line?: number | undefined
}

function storedRowOf({
  id,
  effect,
  clients,
  actions,
  topics,
}: AnswerOf<typeof api.access.rules>['items'][number]): Row {
  return { number: null, id, effect, who: clients as Who, actions, topics, source: 'stored' }
}

/** @param number null for a line of an acl_file */
function rowOf(statement: Statement, number: number | null): Row {
  const { source, line } = statement.place!
  const { plain: _, ...who } = statement.who
  return { number, ...statementFields(statement), who, source, line }
}

const columns: readonly Column<Row>[] = [
  { head: 'RULE', plain: ({ id, number }) => id ?? number ?? '-' },
  { head: 'EFFECT', plain: (row) => row.effect + refinementText(row) },
  { head: 'WHO', plain: ({ who }) => whoText(who) },
  { head: 'ACTIONS', plain: ({ actions }) => actions.join(',') },
  { head: 'TOPICS', plain: ({ topics }) => topics.join(', ') },
  { head: 'SOURCE', plain: ({ source, line }) => (line === undefined ? source : `${source}:${line}`) },
]

/** Prints whether a client may do something, and which rule decides. @returns whether it is allowed */
export async function testAccess(question: Question, flags: AclTestFlags, io: Io): Promise<boolean> {
  const rules = readRules(flags, io)
  const ofFiles = answerOfFiles(rules, question, flags)
  const ofBroker = await askOwner(rules.config, flags, io, async (call, isLoaded) => {
    const answer = await askBroker(call, question, flags)
    if (!isLoaded)
      note(
        io,
        `note: the broker has not loaded the latest changes of the rules in ${rules.config!.file!.name}. By the files alone, this is ${ofFiles.allowed ? 'allowed' : 'denied'}`,
      )
    return answer
  })
  if (ofBroker === undefined && mayHaveStored(rules.config, flags, io)) note(io, `note: ${withoutStored}`)
  return showAnswer(ofBroker ?? ofFiles, flags, io)
}

function answerOfFiles({ policies, config }: Rules, question: Question, flags: AclTestFlags): RuleVerdict {
  const auth = config?.auth
  const isUnlisted = question.user !== '' && !auth?.mosquitto?.has(question.user)
  const unlisted: UserTraits = { groups: (isUnlisted && auth?.certificateGroups) || [] }
  const { groups = [], tenant, ...limits } = auth?.users?.users.get(question.user) ?? unlisted
  const subject = {
    user: question.user,
    groups: [...groups, ...(flags.group ?? [])],
    clientId: flags.client ?? '',
    address: parseAddress(flags.address ?? ''),
  }
  const { retain, will } = flags
  const byRules = checkUsage('', () =>
    answerOf(policies, subject, {
      ...question,
      retain,
      will,
      hasTenant: tenant !== undefined,
      reservations: config && reservationsOf(config),
      destinations: config?.destinations,
      rewrite: config?.rewrite,
    }),
  )
  const answer = unlessRefused(
    byRules,
    logInRefusal(limits, flags.client) ?? (config && tenantFault(config.tenants, tenant)),
  )
  return answerRecord(question, subject, answer)
}
