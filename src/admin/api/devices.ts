import { z } from 'zod'
import { type DesiredReason, desiredReasons, desiredStates } from '../../fleet/devices/desired-status.ts'
import { attributeLimits, authenticationMethods, deviceStates } from '../../fleet/devices/states.ts'
import { parseFingerprint } from '../../clients/access/bans/bans.ts'
import { int, missingExpiryField, parsedText } from './fields.ts'
import { naturalQuery, pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

export const deviceOrders = ['id', 'lastMessage', 'lastConnect'] as const

const wildcard = '`*` matches any characters.'
const seconds = z.coerce.number().int().min(0).optional()
const time = z.iso.datetime().nullable()
const counted = int.min(0)

const filterFields = {
  state: z.enum(deviceStates).optional(),
  connected: z.stringbool().optional(),
  id: z.string().optional().describe(`Device ID. ${wildcard}`),
  search: z
    .string()
    .min(1, 'is empty')
    .max(500, 'exceeds 500 characters')
    .optional()
    .describe(
      'Case-insensitive substring of the device ID or an attribute value. With `*`, a pattern for the whole ID or value.',
    ),
  user: z.string().optional().describe(`User name. ${wildcard}`),
  group: z.string().optional().describe('Empty: the devices without a group.'),
  tenant: z.string().optional().describe('The exact name. Empty: the devices without a tenant.'),
  silentSeconds: seconds.describe(
    'No message for at least this long, counted from the first connection at the earliest.',
  ),
  reportedSeconds: seconds.describe('Sent a message within this time.'),
  authentication: z.enum(authenticationMethods).optional().describe('How its last connection was authenticated.'),
  oldPassword: z.stringbool().optional().describe('Whether the device has `oldPasswordUntil`.'),
  certificateExpiring: z.stringbool().optional().describe('Whether the device has `certificateExpiring`.'),
  certificateExpiresSeconds: seconds.describe('Its `certificateExpires` is within this time, or has passed.'),
  drifted: z.stringbool().optional().describe('Whether the device has a desired value that it has not reported.'),
  desired: z.enum(desiredStates).optional().describe('The state of its desired values.'),
  change: z.string().optional().describe('The ID of a change that decides one of its desired values.'),
  where: z
    .string()
    .optional()
    .describe(
      'Attributes that must all match, such as `firmware=1.2,site!=north`. `*` in a value matches any characters, ' +
        'an empty value for a missing attribute, and `\\,` for a comma. `<`, `<=`, `>` and `>=` compare whole numbers, ' +
        'versions (`v3.5`) or decimal numbers (`+3.5`, in a URL `%2B3.5`). A plain `3.5` is rejected as ambiguous. ' +
        'A value may have a decimal comma.',
    ),
}

/** The filter in a JSON body. Its values are not converted, because null would become 0 seconds, and match every device. */
export const deviceSearch = {
  ...filterFields,
  connected: z.boolean().optional(),
  drifted: z.boolean().optional().describe(filterFields.drifted.description!),
  oldPassword: z.boolean().optional().describe(filterFields.oldPassword.description!),
  certificateExpiring: z.boolean().optional().describe(filterFields.certificateExpiring.description!),
  certificateExpiresSeconds: counted.optional().describe(filterFields.certificateExpiresSeconds.description!),
  silentSeconds: counted.optional().describe(filterFields.silentSeconds.description!),
  reportedSeconds: counted.optional().describe(filterFields.reportedSeconds.description!),
}

const ending = { at: z.iso.datetime(), address: z.string(), reason: z.string() }

export const desiredReason = z.enum(Object.keys(desiredReasons) as [DesiredReason, ...DesiredReason[]])
export const desiredCounts = z.object({ total: counted, 'in-sync': counted, pending: counted, stuck: counted })

const desired = z.object({
  state: z.enum(desiredStates).describe('`in-sync`: it has reported all its desired values.'),
  reason: desiredReason.optional().describe('Why it is not in sync.'),
  why: z.string().optional().describe('The reason as a sentence.'),
  since: z.iso.datetime().describe('Since when it has been in sync, or has drifted.'),
  attempts: counted.describe('How often the values were sent without effect.'),
  values: z.record(
    z.string(),
    z.object({
      desired: z.string(),
      reported: z.string().nullable(),
      inSync: z.boolean(),
      desiredSince: z.iso.datetime(),
      reportedSince: time,
      change: z.string().describe('The ID of the change that has set the value.'),
      forDevice: z.boolean().describe('It was set for this device, and not for a selection.'),
    }),
  ),
})

const device = z.object({
  id: z
    .string()
    .describe(
      "The client ID, or the name in the topic. The user name if devices are identified by user, or if none of the user's client IDs is known.",
    ),
  user: z.string().optional(),
  tenant: z.string().optional(),
  nameless: z
    .literal(true)
    .optional()
    .describe('Its client ID is generated or empty, so it is listed only while it is connected.'),
  groups: z.array(z.string()),
  state: z.enum(deviceStates),
  connected: z.boolean(),
  gateway: z
    .object({
      client: z.string(),
      connected: z.boolean(),
      kind: z
        .enum(['mqtt', 'bridge', 'other'])
        .describe('An MQTT client, a bridge of this broker, or a client of another protocol.'),
    })
    .optional()
    .describe(
      'Only for a device identified by topic: the gateway that reports for it. The connection fields describe the gateway.',
    ),
  topics: z
    .array(z.string())
    .optional()
    .describe('Only for a device identified by topic: the topic filters for its reports.'),
  client: z
    .string()
    .optional()
    .describe('Client ID of the last connection, or of the last report for a device identified by topic.'),
  node: z.string().optional().describe('Node of the last connection.'),
  address: z.string().nullable().describe('Address and port of the last connection.'),
  firstConnect: time,
  lastConnect: time,
  lastMessage: time.describe('Can be up to a minute behind while the device is connected.'),
  unknownUntil: z.iso
    .datetime()
    .optional()
    .describe(
      'Only if a node has stopped or is not responding: messages and connections up to this time may be missing.',
    ),
  lastDisconnect: z.object(ending).nullable(),
  lastRefusal: z.object({ ...ending, remedy: z.string().optional() }).nullable(),
  missingExpiry: missingExpiryField,
  authentication: z
    .enum(authenticationMethods)
    .optional()
    .describe(
      'The method that accepted its last connection. `other`: a JWT, an HTTP service, a hook, or anonymous access. ' +
        'Absent: it has never connected, is behind a gateway, or the method is not recorded.',
    ),
  certificateFingerprint: z
    .string()
    .optional()
    .describe(
      'SHA-256 fingerprint of the last verified certificate that it presented, even if it has since connected without one: 64 lowercase hexadecimal digits.',
    ),
  oldPasswordUntil: z
    .string()
    .optional()
    .describe(
      'Only if its user has a valid old password, and the device has not switched to the new one: a time, or `used`.',
    ),
  certificateExpires: z.iso
    .datetime()
    .optional()
    .describe(
      'When the verified certificate from its last connection expires. Absent for a device identified by topic.',
    ),
  certificateExpiring: z.literal(true).optional().describe('The device counts toward the `device-certificates` alarm.'),
  attributes: z.record(z.string(), z.string()),
  userAttributes: z
    .record(z.string(), z.string())
    .optional()
    .describe(
      'Imported values, which apply to all devices of its user unless they have their own. Omitted from lists.',
    ),
  desired: desired.optional().describe('Only if it has desired values.'),
})

const counts = z.object({
  total: counted,
  connected: counted,
  states: z.record(z.enum(deviceStates), counted),
  desired: desiredCounts.optional().describe('The devices that have desired values, if there are any.'),
})

const incomplete = z
  .array(z.string())
  .optional()
  .describe(
    'Explains which devices may be missing: clients with a generated or empty client ID, devices with a value that `where` cannot interpret, or devices whose last message is unknown.',
  )

const summary = counts.extend({
  incomplete,
  by: z
    .array(counts.extend({ value: z.string().nullable().describe('Null: the devices without one.') }))
    .optional()
    .describe('The counts for the 100 most frequent values.'),
  otherValues: counted.optional().describe('Values that `by` omits.'),
})

export type AttributeValues = Readonly<Record<string, string | null>>

const { nameChars, valueChars } = attributeLimits

/** `z.record` would drop an attribute with the name `__proto__`. */
export const attributeValues = z
  .custom<AttributeValues>(
    (given) => typeof given === 'object' && given !== null && !Array.isArray(given),
    'must be an object of names and values',
  )
  .superRefine((values, context) => {
    for (const [name, value] of Object.entries<unknown>(values)) {
      if (name === '' || name.length > nameChars)
        return context.addIssue(`a name must have 1 to ${nameChars} characters`)
      if (value === null || (typeof value === 'string' && value.length <= valueChars)) continue
      const message = `must be a string of at most ${valueChars} characters, or null`
      return context.addIssue({ code: 'custom', path: [name], message })
    }
  })
  .meta({
    description: 'Null or an empty string removes an attribute.',
    type: 'object',
    propertyNames: { type: 'string', minLength: 1, maxLength: nameChars },
    additionalProperties: { anyOf: [{ type: 'string', maxLength: valueChars }, { type: 'null' }] },
  })

export const oneDevice = {
  parameters: z.object({ id: z.string() }),
  query: z.object({
    user: z.string().optional().describe('Required only if several users have a device with this ID. Empty: no user.'),
    tenant: z
      .string()
      .optional()
      .describe('Required only if several tenants have a device with this ID. Empty: no tenant.'),
  }),
  answer: device,
}

export const onlyOwnDevice = 'Finds only its devices.'

const revocationRequest = z.strictObject({
  reason: z.string().max(500, 'exceeds 500 characters').optional().describe('Shown in the ban list.'),
  fingerprint: parsedText('must be the SHA-256 fingerprint of a certificate', parseFingerprint)
    .optional()
    .describe("Which of the device's certificates to revoke. Required if it may be using several."),
  dryRun: z.boolean().optional().describe('Only return the fingerprint and the warnings.'),
})

const revocation = z.object({
  fingerprint: z.string().describe('To lift the revocation, remove the ban on this fingerprint.'),
  nodes: z.array(z.string()).describe('The nodes that have confirmed it. Empty without a cluster, and in a dry run.'),
  warnings: z.array(z.string()).describe('How the device can still connect, and which other devices are affected.'),
})

export const deviceContract = contractOf(paths.devices, () => ({
  list: {
    summary: 'Lists the devices in the device registry, with their states',
    scope: 'read',
    limited: 'Lists only its devices.',
    query: pageQuery.extend({
      ...filterFields,
      sort: z.enum(deviceOrders).default('id'),
      descending: z.stringbool().default(false),
      ...naturalQuery,
    }),
    answer: pageSchema(device).extend({ incomplete }),
  },
  summary: {
    summary: 'Counts the devices in each state',
    scope: 'read',
    limited: 'Counts only its devices.',
    query: z.object({
      ...filterFields,
      by: z
        .string()
        .min(1, 'is empty')
        .optional()
        .describe('Also count for each value of this attribute, or of `group` or `tenant`.'),
    }),
    answer: summary,
  },
  show: { ...oneDevice, summary: 'One device', scope: 'read', limited: onlyOwnDevice },
  set: {
    ...oneDevice,
    summary: "Sets a device's attributes, leaving the others unchanged",
    scope: 'operate',
    limited: `${onlyOwnDevice} Cannot change an attribute of its limit, or set a value that another customer's limit selects.`,
    body: z.strictObject({ attributes: attributeValues }),
  },
  delete: {
    ...oneDevice,
    summary: 'Removes a device from the registry until it reconnects; its session and user are kept',
    scope: 'operate',
  },
  revoke: {
    ...oneDevice,
    summary:
      'Permanently bans the certificate that a device last used. Fails with 409 if none is recorded or it may be using several, and with 503 if a node has not confirmed the ban',
    scope: 'operate',
    body: revocationRequest,
    answer: revocation,
  },
}))

export type DeviceOrder = (typeof deviceOrders)[number]
export type DeviceChoice = Infer<typeof oneDevice.parameters> & Infer<typeof oneDevice.query>
export type DeviceItem = Infer<typeof device>
export type RevocationRequest = Infer<typeof revocationRequest>
export type Revocation = Infer<typeof revocation>
export type DeviceFilter = Infer<typeof filterFields>
export type DeviceSummary = Infer<typeof summary>
