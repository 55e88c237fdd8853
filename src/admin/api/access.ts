import { z } from 'zod'
import { parseAddress } from '../../clients/access/rules/conditions.ts'
import { isName } from '../../clients/access/identity.ts'
import { actions, checkTopic, expandedActions } from '../../clients/access/rules/rules.ts'
import { attributeValues } from './devices.ts'
import { cursorRule, int, pageLimit, parsedText } from './fields.ts'
import { keepOldRule, keepOldSeconds } from './keep-old.ts'
import { nameProofs } from './name-proofs.ts'
import { pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

export const userSources = ['users', 'mosquitto'] as const

const texts = z.array(z.string())
const effect = z.enum(['allow', 'deny'])
const place = { source: z.string().optional(), line: int.optional(), column: int.optional() }
const readOnly = z.boolean().describe('Defined in a file, so the API cannot change it.')
const unused = z
  .string()
  .optional()
  .describe("Why this node's configuration does not allow entries in the built-in database.")
const until = z.string().describe('A time, or `used`: until the new password is first used.')

export const certificate = z
  .boolean()
  .optional()
  .describe('The user authenticates with a client certificate, and needs no password.')

const page = z.object({
  limit: pageLimit.describe('Maximum number of items to return.'),
  cursor: z
    .string()
    .regex(/^\d{1,15}(:|$)/, cursorRule)
    .default('0')
    .describe('The `next` value from the previous page.'),
})
export type AccessRange = z.output<typeof page>

const search = page.extend({
  search: z.string().default('').describe('Case-insensitive substring of the name or rule.'),
})
const ruleSearch = search.extend({
  stored: z.stringbool().default(false).describe('Exclude entries defined in files.'),
})
export type RuleListQuery = z.output<typeof ruleSearch>
const userSearch = ruleSearch.extend({ group: z.string().optional().describe('Only the members of this group.') })
export type UserSearch = z.output<typeof userSearch>

const userPage = pageSchema(
  z.object({
    name: z.string(),
    password: z.string().nullable().describe('The hash algorithm.'),
    scram: z.boolean(),
    certificate,
    tenant: z.string().nullable(),
    groups: texts,
    clientId: z.string().optional().describe('The only client ID that the user may use (users file only).'),
    disabled: z.boolean().optional(),
    oldPassword: z
      .object({ until, valid: z.boolean() })
      .optional()
      .describe('The last password change kept the old password valid.'),
    source: z.enum([...userSources, 'stored']),
    readOnly,
  }),
).extend({
  methods: texts.describe('Authentication methods, in order.'),
  nameProofs: z
    .array(z.enum(nameProofs))
    .optional()
    .describe('The methods, on any listener, that authenticate a user by name regardless of its password.'),
  hasCertificateGroups: z.boolean().optional().describe('`auth.certificate.groups` is set, on any listener.'),
  scram: z.boolean().optional().describe('SCRAM authentication is enabled.'),
  file: z.string().optional().describe('Absolute path of the users file.'),
  unused,
})
export type UserPage = z.input<typeof userPage>

const groupPage = pageSchema(
  z.object({ name: z.string(), users: int, readOnlyUsers: int.describe('Members that are defined in a file.') }),
)
export type GroupPage = z.input<typeof groupPage>

export const name = z.string().refine(isName, 'must be 1 to 256 characters long, without control characters')
const newName = name.refine((text) => text.trim() !== '', 'must not consist only of spaces')
const names = z.array(z.string().min(1)).min(1, 'must not be empty if present').optional()
const yes = z.literal(true).optional()
const clients = z.strictObject({ everybody: yes, anonymous: yes, users: names, groups: names, clientIds: names })

const rulePage = pageSchema(
  z.object({
    number: int.nullable().describe('Null for a line of an acl_file, and for a stored rule.'),
    id: z.string().optional().describe('Only for a stored rule.'),
    clients: clients
      .extend({ address: names, userPattern: z.string().optional(), clientIdPattern: z.string().optional() })
      .describe('`who` as originally specified.'),
    priority: z.int().optional().describe('Only for a rule in `permissions`, if it is not 0.'),
    filters: z.enum(['exact', 'wildcard']).optional().describe('Only for a rule in `permissions`.'),
    effect,
    who: z.string(),
    actions: texts,
    topics: texts,
    ...place,
    readOnly,
  }),
).extend({
  file: z.string().optional().describe('Absolute path of the configuration file.'),
  digest: z.string().optional().describe('A hash of its `permissions`, as the node has loaded them.'),
  unused,
})
export type RulePage = z.input<typeof rulePage>

const newRule = z.strictObject({
  effect,
  who: clients
    .refine((who) => Object.keys(who).length > 0, 'must name users, groups, clientIds, anonymous or everybody')
    .describe('Clients that match at least one of these fields.'),
  actions: z
    .array(z.enum([...actions, 'read', 'write']))
    .min(1, 'must list an action')
    .describe('`read` is short for subscribe and receive, and `write` for publish, retain and will.')
    .transform(expandedActions),
  topics: z.array(parsedText('must be a topic filter', checkTopic)).min(1, 'must list a topic filter'),
})

export const password = z
  .string()
  .min(1, 'is empty')
  .refine((text) => Buffer.byteLength(text) <= 65_535, 'exceeds 65535 bytes')
export const keepOld = z
  .string()
  .refine((text) => keepOldSeconds(text) > 0, `must be ${keepOldRule}`)
  .optional()
  .describe(
    'Keeps a replaced password valid for a time such as `7d`, or `until-used`: until the new one is first used.',
  )
export const groups = z.array(name).max(1000)
const userWithHashes = z.strictObject({
  password: z.string().optional().describe('A password hash.'),
  scram: z.string().optional().describe('A SCRAM verifier.'),
  certificate,
  oldPassword: z.string().optional().describe('The hash of a replaced password that is still valid.'),
  oldPasswordUntil: until.optional(),
  tenant: z.string().optional(),
  groups: groups.optional(),
})

const entryChanges = z.strictObject({
  users: z
    .array(z.strictObject({ name, user: userWithHashes.optional().describe('Omit to remove the user.') }))
    .max(1000)
    .default([]),
  rules: z
    .array(z.strictObject({ id: name, rule: newRule.optional().describe('Omit to remove the rule.') }))
    .max(1000)
    .default([]),
})
export type EntryChanges = z.output<typeof entryChanges>

export const preview = z.object({
  disconnected: int.describe('Connected clients that must reauthenticate.'),
  clients: texts.describe('A sample of their client IDs.'),
  subscriptions: int.describe('Subscriptions that are no longer allowed.'),
  restricted: texts.describe("A sample of the affected sessions' client IDs."),
  queuedMessages: int.optional().describe('Messages in the sessions of removed users, which are deleted.'),
  delayedMessages: int.optional().describe('Delayed messages of a removed user, which become dead letters.'),
  lostLetters: int.optional().describe('Estimated number of these dead letters that would not fit.'),
  returningUsers: int.optional().describe('Users who were removed, and would be added again.'),
  returning: texts.optional().describe('A sample of their names.'),
  endsLogin: z.boolean().optional().describe("The change of the caller's own user ends its login."),
  unreachable: texts.optional().describe('Nodes that did not respond. Their clients are not included.'),
})
/** What a change of users or rules would do to the clients of all nodes. */
export type AccessPreview = z.output<typeof preview>

export const dryRun = z.boolean().default(false).describe('Return `preview` without changing anything.')
const changed = z.object({
  changed: int.describe('Users and rules.'),
  deletedMessages: int.optional().describe('Messages in the sessions of removed users.'),
  preview: preview.optional(),
})
const generated = z.string().optional().describe('The generated password. It is returned only once.')
const change = { scope: 'admin', answer: changed } as const
const bodyBytes = 4 * 1024 * 1024

export const ruleQuestion = z.object({
  action: z.enum(['pub', 'sub']),
  topic: z.string().describe('A topic name for `pub`, a filter for `sub`.'),
  user: z.string().default('').describe('Empty: an anonymous client.'),
  client: z.string().default('').describe('Client ID.'),
  address: z
    .string()
    .refine((text) => parseAddress(text) !== undefined, 'must be an IP address')
    .optional()
    .describe("The client's IP address, for rules with `address`."),
  groups: z.string().optional().describe("Groups in addition to the user's own, one per line."),
  retain: z.stringbool().default(false),
  will: z.stringbool().default(false),
})
const rule = z.object({ effect, text: z.string(), ...place })
export const ruleVerdict = z.object({
  user: z.string(),
  action: z.string(),
  topic: z.string(),
  rewrittenTo: texts
    .optional()
    .describe('What `rewrite` makes of the topic or filter. The ACL rules are applied to these.'),
  clientId: z.string(),
  groups: texts,
  allowed: z.boolean(),
  decisions: z.array(z.object({ action: z.string(), allowed: z.boolean(), why: z.string(), rule: rule.optional() })),
  receiving: z.object({ delivered: z.enum(['all', 'some', 'none']), why: z.string(), rules: z.array(rule) }).optional(),
  unknownUser: z.boolean().optional().describe('Neither a file nor the built-in database has this user.'),
  unusable: texts.describe('Rules that have no effect for this client.'),
  remedy: z.string().optional().describe('How to allow what the rules deny.'),
  session: z.string().optional().describe('The client whose rules were tested, with those from its authentication.'),
})

export const accessContract = contractOf(paths.access, () => ({
  users: {
    scope: 'admin',
    summary: 'Lists users from files, then users in the built-in database by name, without password hashes',
    query: userSearch,
    answer: userPage,
  },
  addUser: {
    scope: 'enrol',
    summary:
      'Creates a user in the built-in database; generates a password unless a password or `certificate` is given',
    body: z.strictObject({
      name: newName,
      password: password.optional(),
      certificate,
      generatePassword: z.boolean().optional().describe('Default: true, unless `password` or `certificate` is given.'),
      tenant: name.optional(),
      groups: groups.optional(),
    }),
    answer: z.object({ name: z.string(), password: generated }),
  },
  updateUser: {
    scope: 'admin',
    summary: 'Updates the given fields of a stored user',
    body: z.strictObject({
      name,
      password: password.nullable().optional().describe('Null removes the password, which requires `certificate`.'),
      certificate,
      generatePassword: z.boolean().default(false),
      generated: z
        .boolean()
        .optional()
        .describe('The caller has generated `password` at random, so it gets a fast hash.'),
      keepOld,
      endOld: z.boolean().optional().describe('Invalidates the old password that an earlier change kept.'),
      tenant: name.nullable().optional().describe('Null: none.'),
      groups: groups.optional().describe('Replaces all groups.'),
      addGroups: groups.optional().describe('Groups to join. The others are kept.'),
      removeGroups: groups.optional().describe('Groups to leave. The others are kept.'),
      dryRun,
    }),
    answer: changed.extend({ password: generated }),
  },
  deleteUser: {
    ...change,
    summary:
      'Removes a stored user with its sessions, wills and open transactions. Its delayed messages become dead letters',
    body: z.strictObject({ name, dryRun }),
  },
  importUsers: {
    ...change,
    summary: 'Imports up to 1,000 lines of a Mosquitto password_file, all or nothing, and sets user attributes',
    bodyBytes,
    body: z.strictObject({
      lines: texts.max(1000).default([]),
      firstLine: int.min(1).default(1).describe('Line number in the file, for error messages.'),
      replace: z.boolean().default(false).describe('Replace the passwords of existing users.'),
      keepOld,
      attributes: z
        .array(z.strictObject({ name, values: attributeValues }))
        .max(1000)
        .optional()
        .describe(
          'Attributes for all devices of these users, who may also be defined in a file. Their other attributes are unchanged.',
        ),
      dryRun,
    }),
    answer: changed.extend({ changedAttributes: texts.optional().describe('The users whose attributes differed.') }),
  },
  exportUsers: {
    scope: 'admin',
    summary: 'Returns a page of stored users with their password hashes, for `godwit defs export`',
    body: page.strict(),
    answer: pageSchema(z.object({ name: z.string(), user: userWithHashes })),
  },
  removedUsers: {
    scope: 'admin',
    summary: 'Returns those of the names whose user was removed, for `godwit users import`',
    bodyBytes,
    body: z.strictObject({ names: texts.max(1000) }),
    answer: z.object({ names: texts }),
  },
  authentication: {
    scope: 'admin',
    summary: 'Groups users by how their devices last authenticated, for `godwit users passwd --migrated`',
    slow: true,
    answer: z.object({
      certificate: texts.describe('All their devices used a certificate.'),
      password: texts.describe('One of their devices used a password.'),
      unknown: texts.describe(
        "One device's authentication method is unknown, or the registry cannot list all their clients.",
      ),
      other: texts.describe('One of their devices used another method.'),
      shared: texts
        .optional()
        .describe('A client without its own registry entry used their password in the last week.'),
      dashboard: texts.optional().describe('They can log in to the dashboard, which needs their password.'),
      incomplete: texts.describe('Why the device registry may be missing devices of any user.'),
    }),
  },
  groups: { scope: 'admin', summary: 'Lists groups that have members', query: search, answer: groupPage },
  updateGroup: {
    ...change,
    summary: 'Adds stored users to a group, or removes them from it',
    bodyBytes,
    body: z.strictObject({ name, add: groups.default([]), remove: groups.default([]), dryRun }),
  },
  deleteGroup: {
    ...change,
    summary: 'Removes all stored users from a group; rules that name it are kept',
    slow: true,
    body: z.strictObject({ name, dryRun }),
  },
  rules: {
    scope: 'admin',
    summary: 'Lists ACL rules from files, then stored rules; if there are none, everything is allowed',
    query: ruleSearch,
    answer: rulePage,
  },
  addRule: {
    scope: 'admin',
    summary: 'Adds an ACL rule to the built-in database; identical rules always get the same ID',
    body: newRule.extend({ replaces: name.optional().describe('ID of a stored rule to remove.'), dryRun }),
    answer: changed.extend({
      id: z.string(),
      warnings: texts.optional().describe('Only for a dry run: users and groups in `who` that are not known.'),
    }),
  },
  deleteRule: { ...change, summary: 'Removes a stored rule', body: z.strictObject({ id: name, dryRun }) },
  test: {
    scope: 'admin',
    summary: 'Checks whether a client may publish or subscribe, and which ACL rule decides',
    query: ruleQuestion,
    answer: ruleVerdict,
  },
  apply: {
    ...change,
    summary: 'Sets or removes up to 1,000 stored users and rules each, for `godwit defs import`',
    bodyBytes,
    body: entryChanges.extend({ dryRun }),
  },
  preview: {
    scope: 'admin',
    summary: 'Previews which clients such changes would disconnect or unsubscribe',
    nodes: 'all',
    combined: true,
    bodyBytes,
    body: entryChanges.extend({
      withoutGroup: name.optional().describe('Also remove all stored users from this group.'),
      dryRun: z.literal(true).default(true),
    }),
    answer: preview,
  },
}))
