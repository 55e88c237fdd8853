import { z } from 'zod'
import { commandLimits } from '../../fleet/commands/states.ts'
import { attributeLimits } from '../../fleet/devices/states.ts'
import { failures } from './commands.ts'
import { desiredCounts, desiredReason, deviceSearch } from './devices.ts'
import { duration, int, wholeNumber } from './fields.ts'
import { pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const counted = int.min(0)
const { id, user, group, tenant, where } = deviceSearch
const conditions = { id, user, group, tenant, where }

const selection = z
  .strictObject({
    ...conditions,
    all: z.literal(true).optional().describe('Required to select all devices without a condition.'),
  })
  .refine((to) => JSON.stringify(to).length <= 4000, 'exceeds 4000 characters')
  .describe('The present and future devices that meet all conditions. An `id` without `*` names one device.')

const valueRule = `must be a string of 1 to ${attributeLimits.valueChars} characters, a number or a boolean`

const request = z.strictObject({
  to: selection,
  values: z
    .record(
      z.string(),
      z.union(
        [z.string().min(1, valueRule).max(attributeLimits.valueChars, valueRule), z.number(), z.boolean()],
        valueRule,
      ),
    )
    .describe(
      'By attribute. Values are stored as text, and compared with the reported value. Their JSON type here does not decide the type that a device gets.',
    ),
  stopAfterFailures: failures
    .optional()
    .describe(
      'The failure limit: a number of devices, or a percentage such as `5%`. The change runs in stages: the first has this many devices, and each later stage twice as many.',
    ),
  maxInProgress: wholeNumber(1, 10_000_000).optional().describe('Maximum number of devices in a stage.'),
  answerWithin: duration(1, commandLimits.expiresSeconds)
    .optional()
    .describe('In a staged change, a device also fails if it has not reported the values within this time.'),
  dryRun: z.boolean().optional().describe('Only check the request, and count the devices.'),
})

const warnings = z.array(z.string())

const acceptance = z.object({
  id: z.string().optional().describe('The ID of the change. Absent in a dry run.'),
  selection: z.string().describe('The selection for people, such as `site=north`.'),
  values: z.record(z.string(), z.string()),
  total: counted.describe('The devices that match now.'),
  drifted: counted.describe(
    'Those of them that report other values or none, or have not yet reported the values that they were last sent.',
  ),
  warnings,
})

const stages = z.object({
  state: z.enum(['running', 'stopped']).describe('`stopped`: it has reached its failure limit.'),
  failureLimit: counted.optional(),
  reached: counted.describe('The devices that have got their turn.'),
  inProgress: counted,
  succeeded: counted,
  failed: counted,
})

const change = z.object({
  id: z.string().describe('A later change has a greater ID.'),
  created: z.iso.datetime(),
  to: z.object(conditions),
  selection: acceptance.shape.selection,
  forDevice: z.boolean().describe('It names one device, and so beats every selection.'),
  values: z.record(z.string(), z.string()).describe('Without those that were removed or set again.'),
  readOnly: z
    .literal(true)
    .optional()
    .describe('Only for a limited caller: someone else has made the change, so its selection and stages are hidden.'),
  stages: stages.optional().describe('Only until a staged change has reached all devices that are not silent.'),
  counts: desiredCounts.describe('The devices for which it decides a value.'),
  reasons: z.partialRecord(desiredReason, counted).describe('Why the others are not in sync.'),
})

const removal = z.object({
  removed: z.array(change.pick({ id: true, selection: true, values: true })),
  warnings,
})

const settings = z.object({
  paused: z.boolean().describe('Nothing is sent, because the broker was restored from a backup.'),
  attributes: z.array(z.string()).describe('The attributes that can have a desired value.'),
})

const oneChange = { parameters: z.object({ id: z.string() }) }
const forOwnDevices = 'Shows only the changes for its devices, and counts only those.'
const ownChange = 'Only for a change that was made with the same limit.'

export const desiredContract = contractOf(paths.desired, () => ({
  list: {
    summary: 'Lists the desired values by change, the latest first, with how far each has converged',
    scope: 'read',
    limited: forOwnDevices,
    query: pageQuery,
    answer: pageSchema(change).extend(settings.shape),
  },
  settings: {
    summary: 'Shows which attributes can be set and whether sending is paused, without counting devices',
    scope: 'read',
    limited: 'The response says nothing about devices.',
    answer: settings,
  },
  show: {
    ...oneChange,
    summary: 'One change of desired values',
    scope: 'read',
    limited: forOwnDevices,
    answer: change,
  },
  set: {
    summary: 'Sets desired values for one device or a selection, and responds when they are durable',
    scope: 'command',
    limited: 'The values apply to a device only while it is within the limit.',
    slow: true,
    body: request,
    answer: acceptance,
  },
  delete: {
    ...oneChange,
    summary: 'Removes a change, so that earlier values apply again',
    scope: 'command',
    limited: ownChange,
    answer: removal,
  },
  unset: {
    summary: 'Removes the desired values that were set for exactly this device or selection',
    scope: 'command',
    limited: ownChange,
    body: z.strictObject({
      to: selection,
      attributes: z.array(z.string()).min(1, 'is empty').optional().describe('Default: all.'),
      dryRun: z.boolean().optional().describe('Only return what would be removed.'),
    }),
    answer: removal,
  },
  resume: {
    summary: 'Resumes sending desired values after a restore',
    scope: 'command',
    answer: z.object({ wasPaused: z.boolean(), warnings }),
  },
  resumeChange: {
    ...oneChange,
    summary: 'Continues a staged change with a new first stage. The devices in progress count as failed',
    scope: 'command',
    limited: ownChange,
    answer: z.object({ warnings }),
  },
}))

export type DesiredRequest = Infer<typeof request>
export type DesiredSelection = Infer<typeof selection>
export type DesiredAcceptance = Infer<typeof acceptance>
export type DesiredChange = Infer<typeof change>
export type DesiredRemoval = Infer<typeof removal>
