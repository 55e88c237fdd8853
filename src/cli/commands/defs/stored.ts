import { z } from 'zod'
import { blankField, fieldWithStar, parseFingerprint } from '../../../clients/access/bans/bans.ts'
import { hasConditions } from '../../../clients/access/rules/conditions.ts'
import { type Rule, ruleText } from '../../../clients/access/rules/rules.ts'
import { ruleId, type StoredUser } from '../../../clients/access/stored-access.ts'
import { batchLength, sumOfPreviews } from '../../../admin/api/access-changes.ts'
import type { AccessPreview } from '../../../admin/api/access.ts'
import { banContract } from '../../../admin/api/bans.ts'
import { queueDeclaration } from '../../../admin/api/declared-queues.ts'
import { bindingDefinition, exchangeDefinition } from '../../../admin/api/exchanges.ts'
import { allOf, api, type ApiCall, type InputOf } from '../../../admin/api/index.ts'
import { storedDefinition } from '../../../admin/api/stored-definition.ts'
import { permissionsSchema } from '../../../node/config/permissions.ts'
import type { Problem } from '../../../node/config/problem.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { CliError, Exit, type Io } from '../../support/io.ts'
import { Progress } from '../../support/progress.ts'
import { countText, escapeControls } from '../../support/text.ts'
import type { DefinitionChange, DefinitionsFile } from './definitions.ts'
import { namedExchanges, readExchanges } from './exchanges.ts'
import { changeOutputs, readOutputs } from './outputs.ts'

// The definitions in the store of a running broker.

type ExportedBan = InputOf<typeof api.bans.add>

export async function readStored(call: ApiCall): Promise<DefinitionsFile> {
  const users = await allOf((page) => call(api.access.exportUsers, page))
  const rules = await allOf((page) => call(api.access.rules, { ...page, stored: true }))
  const bans = await allOf((page) => call(api.bans.list, page))
  return {
    storedUsers: Object.fromEntries(users.map(({ name, user }) => [name, user])),
    storedRules: Object.fromEntries(
      rules.map(({ id, effect, clients, actions, topics }) => [id!, { effect, who: clients, actions, topics }]),
    ),
    bans: byTarget(
      bans
        .filter(({ automatic }) => !automatic)
        .map(({ client, user, address, tenant, fingerprint, reason, expiresAt }) => {
          const literal = (fieldWithStar({ client, user }) ?? blankField({ client, user })) && true
          return definedOnly({ client, user, address, tenant, fingerprint, reason, expiresAt, literal })
        }),
    ),
    ...(await readOutputs(call)),
    ...(await readExchanges(call)),
  }
}

function targetOf({ client, user, address, tenant, fingerprint }: ExportedBan) {
  return definedOnly({ client, user, address, tenant, fingerprint })
}

function byTarget(bans: readonly ExportedBan[]): Record<string, ExportedBan> {
  const nameOf = (ban: ExportedBan): string =>
    Object.entries(targetOf(ban))
      .map(([field, value]) => `${field} ${JSON.stringify(value)}`)
      .join(', ')
  return Object.fromEntries(bans.map((ban) => [nameOf(ban), ban]))
}

export function storedProblems(source: string, file: DefinitionsFile): Problem[] {
  const mapOf = (entry: z.ZodType) => z.record(z.string(), entry, 'must be a map').optional()
  const schema = z.object({
    storedRules: mapOf(permissionsSchema.element),
    bans: mapOf(banContract.add.body.refine(({ dryRun }) => dryRun === undefined, 'must not have the key dryRun')),
    storedOutputs: mapOf(storedDefinition),
    exchanges: z.array(exchangeDefinition, 'must be a list').optional(),
    declaredQueues: z.array(queueDeclaration, 'must be a list').optional(),
    bindings: z.array(bindingDefinition, 'must be a list').optional(),
  })
  const issues = schema.safeParse(file).error?.issues ?? []
  return issues.map(({ path, message }) => ({ source, key: path.join('.'), message }))
}

/**
 * The stored sections of a checked file, as the broker would list them. Expired bans are left out.
 * @param takesAll the broker has no files, so `users` and `permissions` are stored too
 */
export function storedIn(file: DefinitionsFile, takesAll: boolean): DefinitionsFile {
  const { users, permissions }: DefinitionsFile = takesAll ? file : {}
  const { storedUsers, storedRules, bans } = file as Record<string, object | undefined>
  const rules = [...((permissions ?? []) as unknown[]), ...Object.values<unknown>({ ...storedRules })].map(
    (rule) => permissionsSchema.element.parse(rule) as Rule,
  )
  const narrowed = rules.find(({ who }) => hasConditions(who))
  if (narrowed)
    throw new CliError(
      Exit.config,
      `${escapeControls(ruleText(narrowed))}: a stored rule cannot have an address or a pattern; put it under permissions, and import it with --config`,
    )
  const isCurrent = ({ expiresAt }: ExportedBan): boolean =>
    expiresAt === undefined || Date.parse(expiresAt) > Date.now()
  const asListed = (ban: ExportedBan): ExportedBan =>
    ban.fingerprint === undefined ? ban : { ...ban, fingerprint: parseFingerprint(ban.fingerprint) }
  return definedOnly({
    storedUsers: (users ?? storedUsers) && { ...(users as object), ...storedUsers },
    storedRules: (permissions ?? storedRules) && Object.fromEntries(rules.map((rule) => [ruleId(rule), rule])),
    bans:
      bans &&
      byTarget(
        Object.values<ExportedBan>({ ...bans })
          .filter(isCurrent)
          .map(asListed),
      ),
    storedOutputs: file.storedOutputs,
    ...namedExchanges(file),
  })
}

/** Makes the changes, or only checks those of users, rules and outputs. */
export async function changeStored(
  call: ApiCall,
  changes: readonly DefinitionChange[],
  dryRun: boolean,
  io: Io,
): Promise<AccessPreview> {
  const of = (section: DefinitionChange['section']) => changes.filter((change) => change.section === section)
  const users = of('storedUsers').map(({ name, after }) => ({ name: name!, user: after as StoredUser | undefined }))
  const rules = of('storedRules').map(({ name, after }) => ({ id: name!, rule: after as Rule | undefined }))
  // Between two batches, no denial is missing that either the old or the new rules have.
  const rank = (rule: Rule | undefined): number => (rule ? Number(rule.effect === 'allow') : 2)
  rules.sort((a, b) => rank(a.rule) - rank(b.rule))
  const preview = await changeAccess(call, { users, rules, dryRun }, io)
  for (const { before, after } of dryRun ? [] : of('bans'))
    if (after) await call(api.bans.add, { reason: '', ...(after as ExportedBan), force: true })
    else await call(api.bans.delete, { ...targetOf(before as ExportedBan), exact: true })
  await changeOutputs(call, of('storedOutputs'), dryRun, io)
  return preview
}

/** Changes users and rules in batches, or only checks the changes. */
export async function changeAccess(
  call: ApiCall,
  { users = [], rules = [], dryRun }: InputOf<typeof api.access.apply>,
  io: Io,
): Promise<AccessPreview> {
  const count = Math.max(users.length, rules.length)
  let preview = sumOfPreviews([])
  using progress = new Progress(io)
  for (let at = 0; at < count; at += batchLength) {
    const batch = { users: users.slice(at, at + batchLength), rules: rules.slice(at, at + batchLength), dryRun }
    preview = sumOfPreviews([preview, (await call(api.access.apply, batch)).preview])
    progress.show(() => `${dryRun ? 'check' : 'import'}: ${countText(at)} of ${countText(count)}`)
  }
  return preview
}
