import { z } from 'zod'
import { int } from './fields.ts'
import { logComponents, logLevels } from './log-level.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const settingSchema = z.object({
  key: z.string().describe('Its key in the configuration file; list entries are numbered.'),
  value: z.unknown(),
  source: z.string().describe('`default`, a line of a file, a variable or a flag.'),
  description: z.string().optional().describe('Only with `descriptions=true`.'),
})
/** A setting, and where its value comes from. */
export type Setting = Readonly<z.output<typeof settingSchema>>

const changeSchema = z.object({
  key: z.string(),
  before: z.unknown().optional(),
  after: z.unknown().optional(),
})
/** A setting that differs between two configurations. */
export type ConfigChange = Readonly<z.output<typeof changeSchema>>

const removedSchema = z.object({
  users: int,
  names: z.array(z.string()).describe('A sample of their names.'),
  sessions: int.describe('Their sessions on this node.'),
  messages: int.optional().describe('The messages in these sessions.'),
})
export type RemovedUsers = Readonly<z.output<typeof removedSchema>>

const newUserSchema = z.strictObject({
  name: z.string(),
  hashes: z
    .array(z.string())
    .max(2)
    .describe('For each of its password hashes, the first 16 bytes of the SHA-256 in base64url.'),
})
/** Selects among the users that have disappeared from the files: one by its name, those that new users would replace, or all. */
export type MissingSelection = string | readonly Readonly<z.output<typeof newUserSchema>>[] | undefined

const deletionsSchema = removedSchema.extend({
  disabled: int
    .optional()
    .describe('How many of them are deleted only after a week. The others reappeared with a different password hash.'),
})
export type Deletions = Readonly<z.output<typeof deletionsSchema>>

const reloadSchema = z.object({
  changes: z.array(changeSchema).describe('Settings that the reload changes.'),
  restart: z.array(changeSchema).describe('Settings that have changed since startup, and require a restart.'),
  files: z.array(z.string()).optional().describe('Absolute paths of the files that the node reloaded.'),
  disconnected: int.describe('Connected clients that must reauthenticate.'),
  clients: z.array(z.string()).describe('A sample of their client IDs.'),
  warnings: z
    .array(z.string())
    .optional()
    .describe('Warnings about what does not take effect, what stops, and what is probably unintended.'),
  subscriptions: int.describe('Subscriptions that are no longer allowed.'),
  deleted: deletionsSchema.optional().describe('Users that are no longer in the files, or that new users replace.'),
})
/** What a reload of the configuration changes. */
export type ReloadReport = Readonly<z.output<typeof reloadSchema>>

/** Sections of the configuration that are the same for all nodes, and name no files. */
export const definitionSections = ['permissions', 'emqxAuthorization', 'tenants', 'queues', 'streams'] as const

const changedFile = z.string().describe('Absolute path. The node rejects the change unless it uses this file.')
const fileChangeSchema = z.discriminatedUnion('part', [
  z.strictObject({
    part: z.literal('users'),
    file: changedFile,
    names: z.array(z.string()).optional().describe('Users to reload. Default: all.'),
  }),
  z.strictObject({
    part: z.literal('definitions'),
    file: changedFile,
    sections: z.array(z.enum(definitionSections)).describe('`queues` and `streams` are always read together.'),
    before: z
      .string()
      .describe(
        'SHA-256 (hex) of a JSON array of these sections before the change. The node must currently be using them.',
      ),
  }),
])
/** A change that a command has made to a file of a node. */
export type FileChange = z.output<typeof fileChangeSchema>

/** The text whose digest is `before`. @param written the values of a configuration file */
export function sectionsText(written: unknown, sections: readonly string[]): string {
  return JSON.stringify(sections.map((section) => (written as Record<string, unknown>)[section]))
}

const appliedSchema = reloadSchema.pick({ disconnected: true, subscriptions: true }).extend({
  inCluster: z.boolean(),
  warnings: z
    .array(z.string())
    .optional()
    .describe('Users who cannot authenticate, because their tenant does not exist on the node.'),
})
export type AppliedChanges = z.output<typeof appliedSchema>

const levels = z.object({
  levels: z.array(
    z.object({
      component: z.enum(['all', ...logComponents]),
      level: z.enum(logLevels),
      until: z.string().optional().describe('When the configured level is restored.'),
    }),
  ),
})

const maxSeconds = 7 * 86_400

export const configContract = contractOf(paths.config, () => ({
  show: {
    summary: 'Lists all effective settings, and where each comes from; secrets are hidden',
    scope: 'admin',
    query: z.object({ descriptions: z.stringbool().optional().describe("Include each setting's description.") }),
    answer: z.object({ settings: z.array(settingSchema) }),
  },
  reload: {
    summary: 'Reloads the configuration, as SIGHUP does; an invalid configuration changes nothing',
    scope: 'admin',
    slow: true,
    body: z.strictObject({
      dryRun: z
        .boolean()
        .default(false)
        .describe('Only report what would change, including the effects on connected clients.'),
    }),
    answer: reloadSchema,
  },
  apply: {
    summary: 'Reloads only the named users or sections, and leaves other edits for a full reload',
    scope: 'admin',
    slow: true,
    body: z.strictObject({ changes: z.array(fileChangeSchema).min(1).max(2) }),
    answer: appliedSchema,
  },
  deleteMissingUsers: {
    summary: "Immediately deletes users who are no longer in this node's files, with their sessions on all nodes",
    scope: 'admin',
    slow: true,
    body: z.strictObject({
      name: z.string().optional().describe('Only this user. Default: all that are missing.'),
      replacedBy: z
        .array(newUserSchema)
        .max(1000)
        .optional()
        .describe('Instead of `name`: only those that these new users would replace. The answer has all their names.'),
      dryRun: z.boolean().default(false).describe('Only count the matches.'),
    }),
    answer: removedSchema,
  },
}))

export const logLevelContract = contractOf(paths.logLevel, () => ({
  show: {
    summary: 'Returns the log levels of the node and its components',
    scope: 'read',
    nodes: 'all',
    answer: levels,
  },
  set: {
    summary: 'Changes the log level of the node or of a component, until a restart or for a given time',
    scope: 'admin',
    nodes: 'all',
    body: z.strictObject({
      level: z.enum([...logLevels, 'configured']).describe('`configured` restores the configured level.'),
      component: z.enum(['all', ...logComponents]).default('all'),
      seconds: int.min(1).max(maxSeconds).optional().describe('Time after which the configured level is restored.'),
    }),
    answer: levels,
  },
}))

export type LevelReport = Infer<typeof levels>['levels'][number]
