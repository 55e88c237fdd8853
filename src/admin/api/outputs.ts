import { z } from 'zod'
import { destinationNameRule, isDestinationName } from '../../destinations/address.ts'
import { outputStates } from '../../outputs/control.ts'
import { columnTypes } from '../../outputs/postgres/table-setup.ts'
import { position } from './destinations.ts'
import { topicName } from './diagnostics.ts'
import { int } from './fields.ts'
import { bodyBytes, messageContent, messageFields, tenantName } from './messages.ts'
import { listOf, naturalQuery } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'
import { birthNote, firstArrival, publisherFields, waitingLetterFields } from './stored-messages.ts'
import { kindsText, outputKindNames } from './output-kinds.ts'

// Outputs and bridges as the admin API shows them. No request names a destination: only the configuration does.

const counter = (text: string) => int.describe(`${text}, since the output started on this node.`)

const summary = z.object({
  name: z.string(),
  node: z.string(),
  kind: z.string().describe(kindsText(outputKindNames)),
  to: z.string().describe('The target, without secrets.'),
  isStored: z
    .boolean()
    .optional()
    .describe('Created at run time. Other outputs are changed in the configuration file.'),
  filters: z.array(z.string()),
  stream: z.string().optional().describe('The stream that it reads instead of a buffer of its own.'),
  state: z
    .enum(outputStates)
    .describe(
      '`degraded`: it skips or rejects most messages. `removed`: it is no longer configured, and still has messages.',
    ),
  lastError: z
    .string()
    .optional()
    .describe(
      'Why the last attempt failed, until one succeeds, or why it is degraded. The `read` scope returns `lastErrorSummary` here.',
    ),
  lastErrorSummary: z
    .string()
    .optional()
    .describe("`lastError` without the target's own message, which may quote a payload."),
  warning: z.string().optional().describe('A problem that does not stop delivery, such as a rejected subscription.'),
  missingFields: z
    .array(
      z.object({
        path: z.string().describe('As written in an expression.'),
        messages: int.describe(
          'Messages without it, since the output started on this node, or was changed or rewound.',
        ),
        isAbsent: z.boolean().describe('No message has it, or it has stopped arriving.'),
      }),
    )
    .optional(),
  newFields: z
    .array(
      z.object({
        field: z.string().describe('As written in an expression.'),
        topic: z.string().describe('From a recent message that contained it.'),
        table: z.string().describe('As written in SQL.'),
        column: z.string().describe('The proposed name.'),
        expression: z.string(),
        type: z.enum(columnTypes),
      }),
    )
    .optional()
    .describe(
      'Incoming fields that are not mapped to a column. Only for a single output, and with the `inspect` scope.',
    ),
  failingSeconds: int.describe('Since the first of the consecutive failed attempts.'),
  offset: int.describe('Refers to the oldest unconfirmed message.'),
  partitions: z
    .array(z.object({ partition: int, state: z.enum(outputStates), offset: int, lagMessages: int }))
    .optional()
    .describe('If its stream is partitioned. The other fields are totals across partitions.'),
  lagMessages: int.describe('Messages that the target has not confirmed.'),
  lagBytes: int,
  lagSeconds: int.describe('Age of the oldest unconfirmed message.'),
  maxBytes: int.optional().describe('The limit of its buffer.'),
  isFull: z.boolean().describe('Its buffer is rejecting messages.'),
  sent: counter('Messages that the target has confirmed'),
  skipped: counter('Messages that did not meet `when`, or that a rewind skipped'),
  undecided: counter('Messages in `skipped` whose payload has no fields for `when` to read, such as plain text'),
  retries: counter('Failed attempts'),
  deadLetters: counter('Messages that can never be sent'),
  ...waitingLetterFields,
  expired: counter('Messages that expired before they were sent'),
  dropped: int.describe(
    'Messages that a limit removed before they were sent, or before they could be resent to a database that had lost them, since the output was created.',
  ),
})
export type OutputSummary = z.output<typeof summary>

export const sampleFields = {
  topic: topicName.describe('As clients specify it.'),
  payload: messageFields.payload.default(''),
  encoding: messageFields.encoding,
  properties: messageFields.properties,
  qos: z.literal([0, 1, 2]).default(1),
  retain: z.boolean().default(false),
  ...publisherFields,
  birthNote: birthNote.describe("As in a topic's value."),
}
const sample = z.strictObject(sampleFields)
export type OutputSample = z.output<typeof sample>

const added = messageContent.extend({
  topic: z.string(),
  ...publisherFields,
  arrival: firstArrival.optional(),
})
export type OutputMessage = z.output<typeof added>

const preview = z.object({
  messages: z.array(
    z.object({
      offset: int.optional().describe('For a stored message.'),
      topic: z.string(),
      result: z.enum(['sent', 'skipped', 'dead-letter']).describe('What would happen, if the target accepts it.'),
      why: z.string().optional(),
      missingFields: z
        .array(z.object({ path: z.string(), suggestion: z.string().optional().describe('The likely spelling.') }))
        .optional()
        .describe('Fields that expressions read, but the message does not contain.'),
    }),
  ),
  preview: z.array(z.string()).describe('The rows or requests, without secrets.'),
})
export type OutputPreview = z.output<typeof preview>
export const previewedMessage = preview.shape.messages.element

const explanation = z.object({
  name: z.string(),
  node: z.string().optional().describe('Absent if it is not running on any node that responded.'),
  answer: z.enum(['yes', 'queued', 'no']),
  text: z.string(),
})
export type OutputExplanation = z.output<typeof explanation>

const rewindEffect = z.object({
  kind: z.string().describe('Refers to the output.'),
  repeatedMessages: int.describe('Stored messages that it would process again.'),
  repeatedRows: int
    .optional()
    .describe('Maximum number of rows that it would insert again. Only for PostgreSQL without `each`.'),
  skippedUnsent: int.describe('Unsent messages that it would skip.'),
})
export type RewindEffect = z.output<typeof rewindEffect>

const parameters = z.object({ name: z.string().refine(isDestinationName, `must be ${destinationNameRule}`) })
const change = { parameters, nodes: 'first', scope: 'operate' } as const

export const outputContract = contractOf(paths.outputs, () => ({
  list: listOf({ summary: 'Lists all outputs and bridges by name', scope: 'read', query: naturalQuery, item: summary }),
  show: {
    parameters,
    nodes: 'first',
    scope: 'read',
    summary: 'Returns an output with its state and lag',
    answer: summary,
  },
  pause: { ...change, summary: 'Pauses an output, even across restarts; messages are buffered', answer: summary },
  resume: { ...change, summary: 'Resumes a paused output, or retries immediately after a failure', answer: summary },
  rewind: {
    ...change,
    summary: 'Moves an output to another position, which resends or skips messages',
    body: z.strictObject({ to: position }),
    answer: summary.extend({ skippedUnsent: int.optional().describe('Unsent messages that this call skipped.') }),
  },
  rewindEffect: {
    ...change,
    summary: 'Previews how many messages a rewind would resend or skip; nothing is changed',
    query: z.object({ to: position }),
    answer: rewindEffect,
  },
  delete: {
    ...change,
    summary: 'Deletes the buffer of an output that is no longer configured',
    answer: z.object({ messages: int.describe('Messages that were not sent.') }),
  },
  add: {
    ...change,
    summary: "Adds a message to an output's buffer without publishing it",
    body: added,
    bodyBytes,
    answer: z.object({}),
  },
  test: {
    ...change,
    summary: 'Previews the rows or requests for a sample message; nothing is sent',
    body: sample,
    bodyBytes,
    answer: preview,
  },
  preview: {
    ...change,
    summary: 'Previews the rows or requests for stored messages; nothing is sent',
    scope: 'inspect',
    query: z.object({
      from: position.optional().describe('Default: the oldest unconfirmed message.'),
      limit: z.coerce.number().int().min(1).max(1000).default(10),
    }),
    answer: preview,
  },
  why: {
    summary: 'Explains for each output whether it would receive a message, or why not',
    scope: 'read',
    nodes: 'all',
    combined: true,
    body: z.strictObject({
      ...sampleFields,
      payload: messageFields.payload.optional().describe('Without it, `when` is not evaluated.'),
      tenant: tenantName.optional(),
    }),
    answer: z.object({ outputs: z.array(explanation), unreachable: z.array(z.string()).optional() }),
  },
}))
