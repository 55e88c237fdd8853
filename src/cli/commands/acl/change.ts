import { externalRuleSources } from '../../../node/config/rule-sources.ts'
import { chmodSync, readFileSync, statSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { refinementsOf, type Rule, ruleText } from '../../../clients/access/rules/rules.ts'
import { issueText, parseFile } from '../../../node/config/file.ts'
import { allowAllLine } from '../../../node/config/open-access.ts'
import { permissionsModeOf, permissionsSchema } from '../../../node/config/permissions.ts'
import { denialMistakes } from '../../../node/config/rule-review/denials.ts'
import { RuleReview } from '../../../node/config/rule-review/review.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { changeOwned } from '../../../base/platform/files/owned-file.ts'
import type { AclFlags, AclSetFlags } from '../acl.ts'
import { applyChanges, definitionsChange } from '../../support/admin/apply.ts'
import { type ConfigFile, checkEditable, readConfigFile } from '../config/load.ts'
import { canAsk, confirm } from '../../support/confirm.ts'
import { CliError, Exit, note, usageError, type Io, warn } from '../../support/io.ts'
import { escapeControls } from '../../support/text.ts'
import { notesOf, rankingOf } from './priority.ts'
import { fileContextOf, warnOfRule } from './review.ts'
import { withRule } from './rules-text.ts'

interface RulesFile extends ConfigFile {
  readonly rules: readonly Rule[]
}

export interface RuleArguments {
  readonly effect: string
  readonly actions: readonly string[]
  readonly topics: readonly string[]
}

/** `godwit acl set`. @throws CliError, ConfigError; the file is unchanged then */
export async function setRule({ effect, ...rest }: RuleArguments, flags: AclSetFlags, io: Io): Promise<void> {
  const written = { effect, who: whoOf(flags), ...rest }
  const given = parseRule(written)
  const file = readRulesFile(flags, io)
  const replaced = flags.rule as number | undefined
  const old = replaced === undefined ? undefined : describeRule(file, replaced)
  const at = replaced === undefined ? file.rules.length : replaced - 1
  const contextOf = await fileContextOf(file.source, flags.data, io)
  const ranking = rankingOf(given, file.rules, at, new RuleReview(contextOf([])))
  const { priority } = ranking
  const rule = { ...given, ...refinementsOf({ priority }) }
  const same = file.rules.findIndex((other) => isDeepStrictEqual(other, rule) || isDeepStrictEqual(other, given))
  if (same >= 0 && replaced === undefined) return note(io, `rule ${same + 1} is identical, so nothing was changed`)
  const text = withRule(file.text, at, { ...written, ...refinementsOf({ priority }) })
  const rules = file.rules.toSpliced(at, 1, rule)
  verify(file, text, rules)
  checkNewDenials(file.rules, rules)
  for (const line of notesOf(ranking)) note(io, line)
  warnOfRule(contextOf(rules), at, io)
  const mode = permissionsModeOf(file)
  const isFirst = mode === undefined ? file.rules.length === 0 && !hasOtherRules(file) : mode === 'allow-all'
  if (isFirst) warn(io, 'this is the first ACL rule: anything that no rule allows will be denied')
  if (flags.dryRun) return void io.stdout.write(text)
  // Scripts that set up a broker add their first rule without --yes.
  if (isFirst && canAsk(io)) await confirm(io, 'Add the rule, and deny everything else to all clients?', flags.yes)
  await save(file, text)
  if (old) note(io, `removed ${old}`)
  note(io, `added rule ${at + 1} (${ruleText(rule)})`)
  await applyChanges([definitionsChange(file, ['permissions'])], flags, io)
}

/** `godwit acl rm`. @throws CliError, ConfigError; the file is unchanged then */
export async function removeRule(number: number, flags: AclFlags, io: Io): Promise<void> {
  const file = readRulesFile(flags, io)
  const old = describeRule(file, number)
  if (file.rules.length === 1 && !hasOtherRules(file))
    throw new CliError(
      Exit.refused,
      'this is the last rule, and without rules everything is allowed: add another rule first. ' +
        `To allow everything, replace the rules in ${file.source} with this line: ${allowAllLine}`,
    )
  const text = withRule(file.text, number - 1, undefined)
  const rules = file.rules.toSpliced(number - 1, 1)
  verify(file, text, rules)
  checkNewDenials(file.rules, rules)
  if (flags.dryRun) return void io.stdout.write(text)
  await confirm(io, `Remove ${old}?`, flags.yes)
  await save(file, text)
  note(io, `removed ${old}`)
  await applyChanges([definitionsChange(file, ['permissions'])], flags, io)
}

export function whoOf(flags: AclSetFlags): string | object {
  const { everybody, anonymous, user, group, client, address, userPattern, clientPattern } = flags
  const conditions = definedOnly({ address, userPattern, clientIdPattern: clientPattern })
  const who = definedOnly({ anonymous, users: user, groups: group, clientIds: client })
  const isNamed = Object.keys(who).length > 0
  if (Object.keys(conditions).length > 0 && !(isNamed && everybody)) return { ...who, ...conditions }
  if (isNamed === (everybody ?? false))
    throw usageError('specify the clients: either --everybody, or any of --user, --group, --client and --anonymous')
  return isNamed ? who : 'everybody'
}

export function parseRule(written: object): Rule {
  const { data, error } = permissionsSchema.element.safeParse(written, { reportInput: true })
  if (data) return data as Rule
  const issue = error.issues[0]!
  throw usageError(
    escapeControls(
      `${issue.path.filter((key) => typeof key === 'string').join('.')}: ${issueText(issue, issue.input)}`,
    ),
  )
}

function readRulesFile({ config }: AclFlags, { env }: Io): RulesFile {
  const source = config ?? env['GODWIT_CONFIG']
  if (!source) throw usageError('specify the configuration: --config FILE')
  const file = readConfigFile(source)
  checkEditable(file)
  return { ...file, rules: (file.values.permissions ?? []) as Rule[] }
}

function hasOtherRules({ values }: RulesFile): boolean {
  return values.auth?.mosquitto?.acl_file !== undefined || externalRuleSources(values.auth).length > 0
}

function describeRule({ rules, source }: RulesFile, number: number): string {
  const rule = rules[number - 1]
  if (!rule) throw new CliError(Exit.notFound, `${source} has no rule ${number}; godwit acl ls shows the numbers`)
  return `rule ${number} (${ruleText(rule)})`
}

/** Checks that the new text has these rules, and all other settings as before. */
function verify({ source, written }: RulesFile, text: string, rules: readonly Rule[]): void {
  const after = parseFile(source, text, [])
  const found = after && { ...(after.written as object), permissions: after.values.permissions ?? [] }
  if (!isDeepStrictEqual(found, { ...(written as object), permissions: rules }))
    throw new CliError(
      Exit.config,
      `this would change other settings, for example through a YAML anchor in the rule: edit ${source} by hand`,
    )
}

/** The broker would reject the file. Earlier mistakes do not count, so that they can be corrected one by one. */
function checkNewDenials(before: readonly Rule[], after: readonly Rule[]): void {
  const mistakesIn = (rules: readonly Rule[]): Set<string> =>
    new Set(rules.flatMap((rule) => denialMistakes(rule, () => rules).map(([, why]) => `${ruleText(rule)}: ${why}`)))
  const [mistake] = mistakesIn(after).difference(mistakesIn(before))
  if (mistake !== undefined) throw usageError(escapeControls(mistake))
}

async function save({ source, text: before }: RulesFile, text: string): Promise<void> {
  const { mode } = statSync(source)
  await changeOwned(source, (current) => {
    if (current !== before) throw new CliError(Exit.failure, `another process has changed ${source}: try again`)
    return readFileSync(source).includes('\r\n') ? text.replaceAll('\n', '\r\n') : text
  })

  // `changeOwned` makes the file unreadable for other users, and the broker may be one of them.
  if (statSync(source).mode !== mode) chmodSync(source, mode)
}
