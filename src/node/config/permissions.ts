import { z } from 'zod'
import { compileNamePattern } from '../../clients/access/rules/conditions.ts'
import { parseNetwork } from '../../clients/connections/address.ts'
import { deniesOnlyFilters, filterDenialsOf } from '../../clients/access/rules/filter-denials.ts'
import { hasPlaceholder } from '../../clients/access/rules/placeholders.ts'
import {
  type Action,
  actions,
  checkTopic,
  compileRules,
  expandedActions,
  type Policy,
  refinementsOf,
  type Rule,
  statementOf,
  type Who,
} from '../../clients/access/rules/rules.ts'
import { parsedText } from '../../admin/api/fields.ts'
import type { Config } from './config.ts'
import type { ParsedFile } from './file.ts'
import type { Problem } from './problem.ts'
import { denialMistakes } from './rule-review/denials.ts'
import { spellingMistakes } from './rule-review/spelling.ts'
import { aclAt, configuresRules, externalRuleSourcesAt, uncoveredWarnings } from './rule-sources.ts'
import { nonEmptyText, object } from './schema-parts.ts'
import { didYouMean } from './suggest.ts'

const whoIs =
  'everybody, anonymous, or a map with users, groups, clientIds, anonymous, address, userPattern or clientIdPattern'

/** A list of names, compared exactly. */
const names = z.array(nonEmptyText, 'must be a list').min(1, 'must list at least one entry, or be omitted').optional()

const yes = z.literal(true, 'must be true, or be omitted').optional()

const range = parsedText('must be an address or a CIDR range', (text) => {
  if (parseNetwork(text) && !text.includes('%')) return text
  throw new Error('must be an IP address or a CIDR range, such as 10.0.0.0/8 or 2001:db8::/32')
})

const namePattern = parsedText('must be a regular expression', (text) => {
  if (text === '') throw new Error('must not be empty')
  compileNamePattern(text)
  return text
}).optional()

const who = object(
  {
    everybody: yes.describe('Every client. `who: everybody` is short for it.'),
    anonymous: yes.describe('Clients without a user name. `who: anonymous` is short for it.'),
    users: names.describe('User names.'),
    groups: names.describe('User groups.'),
    clientIds: names.describe('Client ids.'),
    address: z
      .preprocess(
        (given) => (typeof given === 'string' ? [given] : given),
        z
          .array(range, 'must be an address, a CIDR range or a list of them')
          .min(1, 'must list at least one entry, or be omitted'),
      )
      .optional()
      .describe(
        'Only clients that connect from one of these IP addresses or CIDR ranges. A single value does not ' +
          'have to be in a list.',
      ),
    userPattern: namePattern.describe('Only clients whose user name contains a match of this RE2 pattern.'),
    clientIdPattern: namePattern.describe('Only clients whose client ID contains a match of this RE2 pattern.'),
  },
  whoIs,
).refine((value) => Object.keys(value).length > 0, {
  error: 'must name a client',
  // Not reported together with a misspelt key.
  when: ({ issues }) => issues.length === 0,
})

export const whoSchema = z.preprocess(
  (given) => (given === 'everybody' || given === 'anonymous' ? { [given]: true } : given),
  who,
)

const actionNames = [...actions, 'read', 'write'] as const

// The list replaces the short forms.
const action = parsedText('must be an action', (text) => {
  if ((actionNames as readonly string[]).includes(text)) return text as Action
  throw new Error(`is not one of ${actionNames.join(', ')}${didYouMean(text, actionNames)}`)
})

const topic = parsedText('must be a topic filter', checkTopic)

const rule = object(
  {
    effect: z
      .enum(['allow', 'deny'], 'must be allow or deny')
      .describe('A deny rule overrides all allow rules, unless they have a higher `priority`.'),
    who: whoSchema.describe(
      'Clients that the rule applies to. A client must match one of `everybody`, `anonymous`, `users`, ' +
        '`groups` and `clientIds` (default: all clients), and each of the other keys.',
    ),
    actions: z
      .array(action, 'must be a list of actions')
      .min(1, 'must list an action')
      .describe(
        `Actions that the rule applies to: ${actions.map((name) => `\`${name}\``).join(', ')}. ` +
          '`read` is short for `subscribe` and `receive`, and `write` for `publish`, `retain` and `will`.',
      )
      .overwrite(expandedActions),
    topics: z
      .array(topic, 'must be a list of topic filters')
      .min(1, 'must list a topic filter')
      .describe(
        'Topic filters. `%c` stands for the client ID and `%u` for the user name; each must fill a whole level.',
      ),
    priority: z
      .int('must be a whole number')
      .optional()
      .describe('Among the matching rules in `permissions`, only those with the highest priority apply. Default: 0.'),
    filters: z
      .enum(['exact', 'wildcard'], 'must be exact or wildcard')
      .optional()
      .describe(
        'Narrows a rule for `subscribe` or `shared`: `exact` to filters that equal one of `topics`, `wildcard` to filters with `+` or `#`.',
      ),
  },
  'a map with effect, who, actions and topics',
)
  .refine(({ filters, actions }) => !filters || actions.every((one) => one === 'subscribe' || one === 'shared'), {
    path: ['filters'],
    error: 'applies only to the subscribe and shared actions',
    when: ({ issues }) => issues.length === 0,
  })
  .refine(({ filters, topics }) => filters !== 'exact' || !topics.some(hasPlaceholder), {
    path: ['filters'],
    error: 'exact cannot be used with %c or %u',
    when: ({ issues }) => issues.length === 0,
  })

/**
 * Permission rules. An empty list is refused, because it is ambiguous: everything or nothing could be allowed.
 */
export const permissionsSchema = z
  .array(rule, 'must be a list of rules, allow-all or stored')
  .min(1, 'must list a rule, or be omitted')

const modes = ['allow-all', 'stored'] as const
export type PermissionsMode = (typeof modes)[number]
export const permissionsMode = z.enum(modes, 'must be allow-all or stored')

/** The key `permissions`. A union would hide which rule has a mistake, so a mode counts as no list, and `permissionsModeOf` reads it. */
export const permissionsSection = z.preprocess(
  (given) => (permissionsMode.safeParse(given).success ? undefined : given),
  permissionsSchema.optional(),
)

/** The keys of a configuration that its rules depend on. The variable never replaces rules. */
export function authorizationOf(
  file: ParsedFile | undefined,
  variable: PermissionsMode | undefined,
  auths: Pick<Config, 'auth' | 'listenerAuth'>,
): Pick<Config, 'permissions' | 'allowsAll' | 'emqxAuthorization'> {
  const permissions = permissionsOf(file)
  const emqxAuthorization = file?.values.emqxAuthorization
  if (permissions) return { permissions, allowsAll: false, emqxAuthorization }
  // A mosquitto.conf without any rules does not say that stored rules should stop restricting its clients.
  const isImplied = file?.notes !== undefined && !configuresRules({ ...auths, permissions })
  const mode = variable ?? (isImplied ? undefined : permissionsModeOf(file))
  return { permissions: mode === 'stored' ? [] : undefined, allowsAll: mode === 'allow-all', emqxAuthorization }
}

/** Undefined: the file lists rules, or lacks the key. */
export function permissionsModeOf(file: Pick<ParsedFile, 'written'> | undefined): PermissionsMode | undefined {
  return permissionsMode.safeParse((file?.written as { permissions?: unknown } | undefined)?.permissions).data
}

/** The rules of a file with their places; undefined without rules. */
export function permissionsOf(file: ParsedFile | undefined): readonly Rule[] | undefined {
  return file?.values.permissions?.map((written, at): Rule => {
    const { effect, who, actions, topics, ...optional } = written
    const { source, line, column } = file.where(['permissions', at])
    const place = { source, ...(line !== undefined && { line }), ...(column !== undefined && { column }) }
    const one = { effect, who: who as Who, actions, topics, place, ...refinementsOf(optional) }
    return deniesOnlyFilters(written as Rule) ? { ...one, isFilterDenial: true } : one
  })
}

/** Adds the mistakes in the deny rules of a file to `problems`. The schema accepts them, so that `godwit acl rm` can remove such a rule. */
export function checkDenials(file: ParsedFile | undefined, problems: Problem[]): void {
  const rules = (file?.values.permissions ?? []) as readonly Rule[]
  for (const [at, one] of rules.entries())
    for (const [key, message] of denialMistakes(one, () => rules)) {
      const path = key.split('.').map((part) => (/^\d+$/.test(part) ? Number(part) : part))
      problems.push({ ...file!.where(['permissions', at, ...path]), message })
    }
}

/** The warnings that a running broker finds without delay. `reviewRules` also compares rules and names. */
export function ruleWarnings(config: Config): Problem[] {
  const misspelt = (config.permissions ?? []).flatMap((one, at) =>
    spellingMistakes(statementOf(one), false).map(([key, message]) => ({
      source: 'permissions',
      ...one.place,
      key: `permissions.${at}.${key}`,
      message,
    })),
  )
  const unused =
    config.emqxAuthorization && !config.permissions
      ? [{ source: 'emqxAuthorization', message: 'has no effect without rules in permissions' }]
      : []
  return [...uncoveredWarnings(config), ...misspelt, ...unused]
}

/**
 * The policies of a configuration; empty when everything is allowed.
 * @param own the authentication settings of a listener
 */
export function policiesOf(
  config: Pick<Config, 'permissions' | 'allowsAll' | 'emqxAuthorization' | 'auth'>,
  own = config.auth,
): readonly Policy[] {
  const { permissions, emqxAuthorization } = config
  const configured = permissions && {
    ...compileRules(permissions),
    filterDenials: filterDenialsOf(permissions),
    ...(emqxAuthorization && { isOfEmqx: true }),
  }
  // These allow nothing, so a client that gets no rules from such a source is denied.
  const external = externalRuleSourcesAt(config, own).map((externalSource): Policy => ({
    stages: [],
    always: 0,
    externalSource,
  }))
  return [configured, aclAt(config, own), ...external].filter((policy) => policy !== undefined)
}
