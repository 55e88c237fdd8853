import { hasConditions } from '../../../clients/access/rules/conditions.ts'
import { ruleText } from '../../../clients/access/rules/rules.ts'
import type { RulePage } from '../../../admin/api/access.ts'
import { api } from '../../../admin/api/index.ts'
import type { Question } from '../../../broker/publish/admission/rule-test.ts'
import { isLocal } from '../../support/access/running.ts'
import { located, previewed, storeCalls } from '../../support/access/store.ts'
import type { AclFlags, AclListFlags, AclSetFlags, AclTestFlags } from '../acl.ts'
import { showList } from '../../support/admin/list.ts'
import { type Io, note, usageError } from '../../support/io.ts'
import type { Column } from '../../support/output.ts'
import { parseRule, type RuleArguments, whoOf } from './change.ts'
import { askBroker, showAnswer } from './answer.ts'
import { warnOfStoredRule } from './review.ts'

// The commands of `godwit acl` for the store of a running broker.

const columns: readonly Column<RulePage['items'][number]>[] = [
  { head: 'RULE', plain: ({ id, number }) => id ?? number ?? '-' },
  'effect',
  'who',
  { head: 'ACTIONS', plain: ({ actions }) => actions.join(',') },
  { head: 'TOPICS', plain: ({ topics }) => topics.join(', ') },
  { head: 'SOURCE', plain: ({ readOnly, source, line }) => (readOnly ? `${source}:${line}, read-only` : 'stored') },
]

export async function listRules(flags: AclListFlags, io: Io): Promise<void> {
  await showList(api.access.rules, { search: flags.search }, columns, await located(flags, io.env), io)
}

export async function setRule(given: RuleArguments, flags: AclSetFlags, io: Io): Promise<void> {
  const rule = parseRule({ ...given, who: whoOf(flags) })
  if (hasConditions(rule.who))
    throw usageError('a stored rule cannot have an address or a pattern: add the rule to a file with --config')
  const replaces = flags.rule === undefined ? undefined : storedId(flags.rule)
  const call = await storeCalls(flags, io)
  await warnOfStoredRule(rule, replaces, call, io)
  const change = (dryRun: boolean) => call(api.access.addRule, { ...rule, replaces, dryRun })
  const question = replaces === undefined ? 'Add the rule?' : `Replace rule ${replaces}?`
  const done = await previewed(change, { question, asks: replaces === undefined ? 'if-affected' : 'always' }, flags, io)
  if (done?.changed === 0) note(io, `rule ${done.id} is identical, so nothing was changed`)
  else if (done) note(io, `stored rule ${done.id} (${ruleText(rule)})`)
}

export async function removeRule(rule: number | string, flags: AclFlags, io: Io): Promise<void> {
  const id = storedId(rule)
  const call = await storeCalls(flags, io)
  const found = (await call(api.access.rules, { search: id, stored: true })).items.find((one) => one.id === id)
  const text =
    found && `rule ${id} (${found.effect} ${found.actions.join(', ')} on ${found.topics.join(', ')} for ${found.who})`
  const change = (dryRun: boolean) => call(api.access.deleteRule, { id, dryRun })
  if (await previewed(change, { question: `Remove ${text ?? id}?`, asks: 'always' }, flags, io))
    note(io, `removed ${text ?? id}`)
}

export async function testAccess(question: Question, flags: AclTestFlags, io: Io): Promise<boolean> {
  return showAnswer(await askBroker(await storeCalls(flags, io), question, flags), flags, io)
}

/** The configuration file of a broker on this machine. */
export async function configFileOf(flags: AclFlags, io: Io): Promise<string | undefined> {
  if (!isLocal(flags, io)) return undefined
  const { file } = await (await storeCalls(flags, io))(api.access.rules, { limit: 1 })
  if (file !== undefined) note(io, `using ${file}`)
  return file
}

function storedId(rule: number | string): string {
  if (typeof rule === 'string') return rule
  throw usageError(`rule ${rule} is in a configuration file: specify that file with --config, and omit --stored`)
}
