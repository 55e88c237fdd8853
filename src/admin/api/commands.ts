import { z } from 'zod'
import {
  commandLimits,
  type RecipientReason,
  recipientReasons,
  recipientResults,
  recipientStates,
  recipientStatuses,
} from '../../fleet/commands/states.ts'
import { deviceSearch, oneDevice, onlyOwnDevice } from './devices.ts'
import { duration, int, wholeNumber } from './fields.ts'
import { naturalQuery, pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const counted = int.min(0)
const reason = z.enum(Object.keys(recipientReasons) as [RecipientReason, ...RecipientReason[]])
const status = z.enum(recipientStatuses)
const encoding = z.enum(['utf8', 'base64'])
const onlyForSenders = 'Only for a token that may send commands.'

const namedDevice = z.union([
  z.string(),
  z.strictObject({ id: z.string(), user: z.string().optional(), tenant: z.string().optional() }),
])

const recipients = z
  .strictObject({
    devices: z
      .array(namedDevice)
      .max(commandLimits.namedDevices)
      .optional()
      .describe('Exact device IDs. Add `user` or `tenant` if several devices share an ID.'),
    failedIn: z
      .string()
      .optional()
      .describe(
        'The ID or name of a command: the recipients on which it or a retry has failed, unless a retry has succeeded or is still open. Add `remainingIn` to also select those to which it was not sent. A retry on the same topic inherits the settings that it omits.',
      ),
    remainingIn: z
      .string()
      .optional()
      .describe(
        'The ID or name of a command: the recipients to which it was not sent before it stopped, expired, or was cancelled or superseded, unless a continuation has reached them or is still open for them. After a restore, the backup decides which those are. A continuation inherits the settings that it omits.',
      ),
    all: z.literal(true).optional().describe('Required to select all devices without a condition.'),
    ...deviceSearch,
  })
  .describe('The devices that currently meet all conditions. The conditions are those of `GET /v1/devices`.')

const failuresRule = 'must be a device count of at least 1, or a percentage from 0.001% to 100%'
export const failures = z.union(
  [
    z.int(failuresRule).min(1, failuresRule).max(10_000_000, failuresRule),
    z.string().regex(/^(?=.*[1-9])(\d{1,7}|(100|\d\d?(\.\d{1,3})?)%)$/, failuresRule),
  ],
  failuresRule,
)

const nameRule = 'must begin with a letter or digit, and have up to 64 letters, digits, inner spaces and . _ - + : @'
const name = z.string().refine((text) => /^[\p{L}\p{N}][\p{L}\p{M}\p{N} ._+:@-]{0,63}(?<! )$/u.test(text), nameRule)

const request = z.strictObject({
  name: name
    .optional()
    .describe('Accepted wherever the ID is. Up to 64 characters, and unique among the commands that the broker keeps.'),
  to: recipients,
  topic: z
    .string()
    .describe('`%u` stands for the user, `%c` for the client ID, `%d` for the device ID, and `%%` for a percent sign.'),
  payload: z.string(),
  encoding: encoding.default('utf8').describe('Payload encoding.'),
  expires: duration(1, commandLimits.expiresSeconds)
    .optional()
    .describe('How long the command waits for a device. Default: one day.'),
  answer: z.boolean().default(false).describe('Expect an answer, which MQTT 5 identifies by its correlation data.'),
  answerTopic: z
    .string()
    .optional()
    .describe(
      'Expect an answer on this topic, which also works for MQTT 3.1.1 devices. It may contain placeholders and wildcards, and requires `answerIf` or `anyAnswer`.',
    ),
  anyAnswer: z
    .boolean()
    .optional()
    .describe('Any message on `answerTopic` is the answer. Only for devices that never publish there unasked.'),
  answerIf: z.string().optional().describe('A CEL condition. Only a message that meets it is the answer.'),
  succeedsIf: z
    .string()
    .optional()
    .describe('A CEL condition. Without `failsIf`, an answer that does not meet it is a failure.'),
  failsIf: z
    .string()
    .optional()
    .describe(
      'A CEL condition that requires `succeedsIf`. An answer that meets it is a failure. One that meets neither is a progress report, and restarts `answerWithin`.',
    ),
  answerWithin: duration(1, commandLimits.expiresSeconds)
    .optional()
    .describe(
      'A device fails if it has not answered this long after acknowledging. A device that does not acknowledge in this time counts toward `stopAfterFailures` until it does.',
    ),
  stopAfterFailures: failures
    .optional()
    .describe(
      'The failure limit: a number of failed recipients, or a percentage such as `5%`. It requires an expected answer. The command runs in stages: the first has this many devices, and each later stage twice as many.',
    ),
  maxInProgress: wholeNumber(1, 10_000_000)
    .optional()
    .describe('Maximum number of devices in a stage. Requires an expected answer.'),
  devicesPerMinute: wholeNumber(1, 10_000_000).optional(),
  idempotencyKey: z
    .string()
    .min(1)
    .max(200)
    .optional()
    .describe('Repeating a request with the same key returns the original command.'),
  wait: duration(0, commandLimits.waitSeconds)
    .optional()
    .describe('Respond when the command finishes, or after this time.'),
})

const previewRequest = request.extend({ payload: z.string().default('') })

const commandLink = z.object({ id: z.string(), name: z.string().optional() })

const recipient = z.object({
  id: z.string(),
  user: z.string().optional(),
  tenant: z.string().optional(),
  status: status.describe(
    'Summarizes `state`, `result` and `reason`. The result `failed` is either `failed` or `not-sent`.',
  ),
  state: z.enum(recipientStates),
  result: z.enum(recipientResults),
  reason: reason.optional(),
  detail: z.string().optional().describe('The reason as a sentence.'),
  problem: z
    .string()
    .optional()
    .describe(
      'While the result is open: what goes wrong each time the device connects, and the remedy. With `connection-rejected` and `answer-rejected`: its latest rejection.',
    ),
  since: z.iso.datetime(),
  retry: commandLink
    .extend({ status })
    .optional()
    .describe("The latest retry that has reached the device or will reach it, with the device's status there."),
  answer: z.object({ payload: z.string(), encoding, isCut: z.boolean() }).optional().describe(onlyForSenders),
  progress: z
    .object({ payload: z.string(), encoding, isCut: z.boolean() })
    .optional()
    .describe(`The latest progress report, until the device answers. ${onlyForSenders}`),
})

const completeness = {
  incomplete: z.array(z.string()).describe('Explains why the selection may be missing devices.'),
  isMissingDevices: z.boolean().describe('Devices are known or likely to be missing from the selection.'),
}

const command = z.object({
  id: z.string(),
  name: z.string().optional(),
  sender: z.string().optional().describe('Such as `the user ann`. Absent if the sender is not recorded.'),
  selection: z.string().describe('Describes how the recipients were selected.'),
  ...completeness,
  topic: z.string(),
  payload: z.string().optional().describe(`${onlyForSenders} Omitted from lists.`),
  encoding: encoding.optional(),
  answer: z.boolean(),
  answerTopic: z.string().optional(),
  answerIf: z.string().optional().describe('Requires the `inspect` scope.'),
  succeedsIf: z.string().optional().describe('Requires the `inspect` scope.'),
  failsIf: z.string().optional().describe('Requires the `inspect` scope.'),
  answerWithin: int.optional().describe('In seconds.'),
  devicesPerMinute: int.optional(),
  stopAfterFailures: z.union([int, z.string()]).optional(),
  stopped: z
    .boolean()
    .optional()
    .describe('With `stopAfterFailures`: reaching the failure limit cancelled the command.'),
  maxInProgress: int.optional(),
  paused: z.boolean(),
  resumable: z
    .boolean()
    .describe('The command is paused, has stopped itself, or is held back by unknown outcomes, and can be resumed.'),
  readOnly: z
    .literal(true)
    .optional()
    .describe(
      'Only for a limited caller: the command has another sender, and shows only the recipients within the limit, without the payload and the answers.',
    ),
  stages: z
    .array(z.object({ size: counted, statuses: z.record(status, counted) }))
    .optional()
    .describe(
      'The past, current and planned stages of a rollout. Beyond 50 stages, the first and last entries each combine several. Omitted from lists.',
    ),
  continues: z
    .array(commandLink)
    .optional()
    .describe('The commands that `failedIn` and `remainingIn` have named. Omitted from lists.'),
  retries: z.array(commandLink).optional().describe('The later commands that continue it. Omitted from lists.'),
  afterRetries: z
    .record(status, counted)
    .optional()
    .describe('With `retries`: its recipients by the status of their latest attempt.'),
  warnings: z
    .array(z.string())
    .optional()
    .describe(
      'Names the earlier commands that devices wait for, and says if a pause holds back later commands. Omitted from lists.',
    ),
  created: z.iso.datetime(),
  expires: z.iso.datetime(),
  cancelled: z.iso.datetime().nullable(),
  finished: z.boolean().describe('No recipient has the result `open`.'),
  total: counted.describe('The number of recipients.'),
  statuses: z.record(status, counted),
  states: z.record(z.enum(recipientStates), counted),
  results: z.record(z.enum(recipientResults), counted),
  reasons: z.partialRecord(reason, counted),
})

const sent = command.extend({
  repeated: z.boolean().describe('An earlier request with the same idempotency key already sent the command.'),
  warnings: z
    .array(z.string())
    .describe(
      'Explains why devices cannot receive the command or must wait for an earlier one, and lists the settings that a continuation has inherited.',
    ),
  devices: z
    .array(recipient)
    .optional()
    .describe('With `wait`: the first 100 recipients with their answers, up to 1 MiB.'),
})

const preview = z.object({
  total: counted,
  connected: counted,
  example: z.object({ id: z.string(), topic: z.string() }).nullable().describe('One recipient with its topic.'),
  warnings: z.array(z.string()).describe('The warnings that sending the command would return.'),
  repeats: z
    .string()
    .optional()
    .describe('The ID of the command that an earlier request with the same idempotency key sent.'),
  ...completeness,
})

const deviceCommand = recipient.extend({ command })

const recipientFilter = {
  status: status.optional(),
  state: z.enum(recipientStates).optional(),
  result: z.enum(recipientResults).optional(),
  withoutRemaining: z.stringbool().optional().describe('Excludes the recipients that `remainingIn` selects.'),
}

const search = z
  .string()
  .max(200)
  .optional()
  .describe('Case-insensitive substring of the name, ID, topic or selection.')

const parameters = z.object({ id: z.string().describe('The ID or name of the command.') })
const bodyBytes = 4 * 1024 * 1024
const toOwnDevices = 'Selects only among its devices.'
const ownRecipients = 'Shows only the commands for its devices, without other recipients.'
const ownCommand = 'Only for a command that was sent with the same limit.'

export const commandContract = contractOf(paths.commands, () => ({
  send: {
    summary: 'Sends a command to devices, and queues it for those that are offline',
    scope: 'command',
    limited: toOwnDevices,
    slow: true,
    bodyBytes,
    body: request,
    answer: sent,
  },
  preview: {
    summary: 'Validates a command and counts its recipients, without sending it',
    scope: 'command',
    limited: toOwnDevices,
    onlyReads: true,
    slow: true,
    bodyBytes,
    body: previewRequest,
    answer: preview,
  },
  list: {
    summary: 'Lists commands, newest first',
    scope: 'read',
    limited: ownRecipients,
    query: pageQuery.extend({ search }),
    answer: pageSchema(command),
  },
  show: {
    summary: 'Returns a command with its recipient counts by status',
    scope: 'read',
    limited: ownRecipients,
    parameters,
    answer: command,
  },
  devices: {
    summary: "Lists a command's recipients by device ID",
    scope: 'read',
    limited: ownRecipients,
    parameters,
    query: pageQuery.extend(recipientFilter).extend(naturalQuery),
    answer: pageSchema(recipient),
  },
  ofDevice: {
    summary: "Lists a device's commands: open ones first, then the others, each newest first",
    scope: 'read',
    limited: onlyOwnDevice,
    parameters: oneDevice.parameters,
    query: pageQuery.extend(oneDevice.query.shape),
    answer: pageSchema(deviceCommand),
  },
  cancel: {
    summary: 'Cancels a command permanently; also clears the alarm if the command has stopped itself',
    scope: 'command',
    limited: ownCommand,
    parameters,
    answer: command,
  },
  pause: {
    summary: 'Pauses a command, so that it is sent to no more devices until it is resumed',
    scope: 'command',
    limited: ownCommand,
    slow: true,
    parameters,
    answer: command,
  },
  resume: {
    summary: 'Resumes a command that is paused or has stopped itself',
    scope: 'command',
    limited: ownCommand,
    parameters,
    answer: command,
  },
}))

export type CommandRequest = Infer<typeof request>
export type CommandLink = Infer<typeof commandLink>
export type CommandItem = Infer<typeof command>
export type DeviceCommand = Infer<typeof deviceCommand>
export type SentCommand = Infer<typeof sent>
export type RecipientFilter = Infer<typeof recipientFilter>
export type CommandPreview = Infer<typeof preview>
export type RecipientItem = Infer<typeof recipient>
