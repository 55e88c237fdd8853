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

const counter = (text: string) => int.describe(`${text}, since the output has started on this node.`)

const summary = z.object({
  name: z.string(),
  node: z.string(),
  kind: z.string().describe(kindsText(outputKindNames)),
  to: z.string().describe('The target, without secrets.'),
  isStored: z.boolean().optional().describe('It was created at run time. Others are changed in the configuration.'),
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
      'Why the last attempt has failed, until one succeeds, or why it is degraded. The scope `read` gets `lastErrorSummary` here.',
    ),
  lastErrorSummary: z
    .string()
    .optional()
    .describe('`lastError` without the words of the target, which may quote a payload.'),
  warning: z.string().optional().describe('A fault that does not stop the sending, such as a refused subscription.'),
  missingFields: z
    .array(
      z.object({
        path: z.string().describe('As an expression reads it.'),
        messages: int.describe(
          'Messages without it, since the output has started on this node, or was changed or rewound.',
        ),
        isAbsent: z.boolean().describe('No message has it, or it has stopped arriving.'),
      }),
    )
    .optional(),
  newFields: z
    .array(
      z.object({
        field: z.string().describe('As an expression reads it.'),
        topic: z.string().describe('Of a recent message that had it.'),
        table: z.string().describe('As SQL names it.'),
        column: z.string().describe('The proposed name.'),
        expression: z.string(),
        type: z.enum(columnTypes),
      }),
    )
    .optional()
    .describe('Fields that arrive and are in no column. Only for a single output, and with the scope `inspect`.'),
  failingSeconds: int.describe('Since the first of the attempts that have failed in a row.'),
  offset: int.describe('Of the oldest message that is not confirmed.'),
  partitions: z
    .array(z.object({ partition: int, state: z.enum(outputStates), offset: int, lagMessages: int }))
    .optional()
    .describe('If its stream has several. The other figures are their sums.'),
  lagMessages: int.describe('Messages that are not confirmed.'),
  lagBytes: int,
  lagSeconds: int.describe('Age of the oldest message that is not confirmed.'),
  maxBytes: int.optional().describe('The limit of its buffer.'),
  isFull: z.boolean().describe('Its buffer refuses messages.'),
  sent: counter('Messages that the target has confirmed'),
  skipped: counter('Messages that did not meet `when`, or that a rewind has skipped'),
  undecided: counter('Those of `skipped` whose payload has no fields for `when` to read, such as a plain text'),
  retries: counter('Attempts that have failed'),
  deadLetters: counter('Messages that can never be sent'),
  ...waitingLetterFields,
  expired: counter('Messages that have expired before they were sent'),
  dropped: int.describe(
    'Messages that a limit has removed before they were sent, or before a database that had lost them could get them again, since the output exists.',
  ),
})
export type OutputSummary = z.output<typeof summary>

export const sampleFields = {
  topic: topicName.describe('As clients write it.'),
  payload: messageFields.payload.default(''),
  encoding: messageFields.encoding,
  properties: messageFields.properties,
  qos: z.literal([0, 1, 2]).default(1),
  retain: z.boolean().default(false),
  ...publisherFields,
  birthNote: birthNote.describe('As in a value of a topic.'),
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
      offset: int.optional().describe('Of a stored message.'),
      topic: z.string(),
      result: z.enum(['sent', 'skipped', 'dead-letter']).describe('What would happen, if the target accepts it.'),
      why: z.string().optional(),
      missingFields: z
        .array(z.object({ path: z.string(), suggestion: z.string().optional().describe('The likely spelling.') }))
        .optional()
        .describe('Fields that expressions read, and the message does not have.'),
    }),
  ),
  preview: z.array(z.string()).describe('The rows or requests, without secrets.'),
})
export type OutputPreview = z.output<typeof preview>
export const previewedMessage = preview.shape.messages.element

const explanation = z.object({
  name: z.string(),
  node: z.string().optional().describe('Absent if it runs on no node that has answered.'),
  answer: z.enum(['yes', 'queued', 'no']),
  text: z.string(),
})
export type OutputExplanation = z.output<typeof explanation>

const rewindEffect = z.object({
  kind: z.string().describe('Of the output.'),
  repeatedMessages: int.describe('Stored messages that it would handle again.'),
  repeatedRows: int
    .optional()
    .describe('The most rows that it would insert again. Only for PostgreSQL without `each`.'),
  skippedUnsent: int.describe('Unsent messages that it would skip.'),
})
export type RewindEffect = z.output<typeof rewindEffect>

const parameters = z.object({ name: z.string().refine(isDestinationName, `must be ${destinationNameRule}`) })
const change = { parameters, nodes: 'first', scope: 'operate' } as const

export const outputContract = contractOf(paths.outputs, () => ({
  list: listOf({ summary: 'All outputs and bridges by name', scope: 'read', query: naturalQuery, item: summary }),
  show: { parameters, nodes: 'first', scope: 'read', summary: 'An output with its state and lag', answer: summary },
  pause: { ...change, summary: 'Stops sending, also after a restart; messages are buffered', answer: summary },
  resume: { ...change, summary: 'Continues after a pause, or tries again at once after a failure', answer: summary },
  rewind: {
    ...change,
    summary: 'Lets an output continue at another position: it sends messages again, or skips them',
    body: z.strictObject({ to: position }),
    answer: summary.extend({ skippedUnsent: int.optional().describe('Unsent messages that this call has skipped.') }),
  },
  rewindEffect: {
    ...change,
    summary: 'How many messages a rewind would send again or skip; nothing is changed',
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
    summary: 'Adds a message to the buffer of an output without publishing it',
    body: added,
    bodyBytes,
    answer: z.object({}),
  },
  test: {
    ...change,
    summary: 'The rows or requests for a sample message; nothing is sent',
    body: sample,
    bodyBytes,
    answer: preview,
  },
  preview: {
    ...change,
    summary: 'The rows or requests for stored messages; nothing is sent',
    scope: 'inspect',
    query: z.object({
      from: position.optional().describe('Default: the oldest message that is not confirmed.'),
      limit: z.coerce.number().int().min(1).max(1000).default(10),
    }),
    answer: preview,
  },
  why: {
    summary: 'For each output, whether it takes a message, or why not',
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
