import { z } from 'zod'
import { columnTypes } from '../../outputs/postgres/table-setup.ts'
import { int } from './fields.ts'
import { bodyBytes, tenantName } from './messages.ts'
import { previewedMessage, sampleFields } from './outputs.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'
import { plainName, storedDefinition } from './stored-definition.ts'
import { kindsText, outputKindNames } from './output-kinds.ts'

// Outputs that are created while the broker runs. Their addresses and secrets are in the section `connectors`.

export type { StoredDefinition } from './stored-definition.ts'

const revision = z.string().max(100).describe('Changes whenever the definition changes.')
const stored = z.object({
  name: z.string(),
  kind: z.string(),
  definition: storedDefinition,
  revision,
  problem: z.string().optional().describe('Why this node cannot run it.'),
  warnings: z.array(z.string()).optional().describe('Settings that are valid, but probably unintended.'),
})
export type StoredOutput = z.output<typeof stored>

const connector = z.object({
  name: z.string(),
  kind: z.string().describe(kindsText(outputKindNames.filter((kind) => kind !== 'topic'))),
  to: z.string().describe('The target, without secrets.'),
})
export type ConnectorSummary = z.output<typeof connector>

const nodeState = z.object({
  revision: revision.optional(),
  isInFile: z.boolean(),
  isSettled: z.boolean().describe('The node has stored the revision, and routes messages by it.'),
  unsent: int.optional().describe('If the node hosts the buffer.'),
  lineage: z.string().optional().describe('Belongs to its buffer. A new output that takes over the buffer keeps it.'),
  connector: z.string().optional().describe('Equal on nodes whose connector has the same target.'),
})
export type StoredOutputState = z.output<typeof nodeState>

const draft = z.strictObject({ name: plainName, definition: storedDefinition })
const dryRun = z.boolean().default(false).describe('Only validate the request.')

const tableRequest = draft.extend({
  types: z
    .record(z.string(), z.enum(columnTypes))
    .optional()
    .describe("By column. Default: proposed from its expression, the format's schema and recent messages."),
  key: z.array(z.string()).max(32).optional().describe('The primary key columns.'),
})
const table = z.object({
  exists: z.boolean(),
  columns: z
    .array(z.object({ name: z.string(), type: z.string() }))
    .describe('As defined by the table in the database.'),
  problem: z.string().optional().describe('Why the output could not write to it.'),
  missingColumns: z.array(z.string()).optional().describe('Columns that the table lacks, if they can be added.'),
  statement: z.string().optional().describe('The SQL that creates the missing table, or adds the missing columns.'),
  types: z
    .record(z.string(), z.enum(columnTypes))
    .optional()
    .describe('With `statement`: the proposed types, by column.'),
  untyped: z
    .array(z.string())
    .optional()
    .describe('Columns that default to `jsonb`, because no schema or message indicates a type.'),
})
export type DraftTable = z.output<typeof table>

export const maxSamples = 20
const sample = z.strictObject({ ...sampleFields, at: z.iso.datetime().optional().describe('When it arrived.') })
const previewRequest = draft.extend({
  topic: sampleFields.topic.optional().describe("Adds this topic's recent messages from the topic explorer."),
  messages: z.array(sample).max(maxSamples).default([]),
})
export type DraftPreviewRequest = z.output<typeof previewRequest>

const preview = z.object({
  messages: z.array(
    previewedMessage.extend({
      preview: z.array(z.string()).describe('The first rows or requests. A row is a JSON object of strings and nulls.'),
      total: int.describe('The total number of rows or requests.'),
    }),
  ),
})
export type DraftPreview = z.output<typeof preview>

const proposalRequest = z.strictObject({
  topic: sampleFields.topic,
  tenant: tenantName.optional(),
  messages: previewRequest.shape.messages.describe('For this topic.'),
})
export type ProposalRequest = z.output<typeof proposalRequest>

const proposedColumns = z
  .array(z.object({ name: z.string(), expression: z.string(), type: z.enum(columnTypes) }))
  .readonly()
const proposal = z.object({
  name: z.string().describe('For the output and its table.'),
  filters: z.array(z.string()).readonly(),
  each: z.string().optional(),
  time: z.string().describe("The expression for a row's timestamp."),
  tags: proposedColumns.describe("The columns that identify a row's source."),
  fields: proposedColumns,
})
export type OutputProposal = z.output<typeof proposal>

const parameters = z.object({ name: plainName })
const change = { scope: 'admin', nodes: 'first', slow: true } as const
const ofTable = { scope: 'admin', slow: true, body: tableRequest, answer: table } as const

export const storedOutputContract = contractOf(paths.storedOutputs, () => ({
  connectors: {
    summary: 'Lists the configured connectors, without secrets',
    scope: 'read',
    answer: z.object({ items: z.array(connector) }),
  },
  list: {
    summary: 'Lists the definitions of all stored outputs',
    scope: 'admin',
    answer: z.object({ items: z.array(stored) }),
  },
  show: { summary: "Returns a stored output's definition", scope: 'admin', parameters, answer: stored },
  nodes: {
    summary: 'Reports how far each node has applied a stored output',
    scope: 'admin',
    nodes: 'all',
    slow: true,
    parameters,
    query: z.object({
      connector: plainName.optional(),
      after: z.literal('forwarded').optional().describe('Wait for the messages that other nodes hold for its buffer.'),
    }),
    answer: nodeState,
  },
  samples: {
    summary: "Returns the latest messages in an output's buffer, for previewing a change",
    scope: 'inspect',
    nodes: 'first',
    parameters,
    answer: z.object({ messages: z.array(sample).describe('Newest first, excluding payloads over 64 KiB.') }),
  },
  create: {
    ...change,
    summary: 'Creates a stored output; it receives every message published after the response',
    body: draft.extend({
      resume: z.boolean().default(false).describe('Also send the messages left by a removed output with this name.'),
      dryRun,
    }),
    answer: stored,
  },
  update: {
    ...change,
    summary: 'Replaces the definition of a stored output, which keeps its waiting messages',
    parameters,
    body: z.strictObject({
      definition: storedDefinition,
      revision: revision.optional().describe('Reject the change unless the output still has this revision.'),
      dryRun,
    }),
    answer: stored,
  },
  remove: {
    ...change,
    summary: 'Removes a stored output; its unsent messages are kept until its buffer is deleted',
    parameters,
    answer: z.object({ unsent: int, warning: z.string().optional().describe('What remains at the target.') }),
  },
  propose: {
    summary: 'Proposes the filters, columns and types of an output for a topic',
    scope: 'admin',
    slow: true,
    body: proposalRequest,
    bodyBytes,
    answer: proposal,
  },
  preview: {
    summary: 'Previews the rows or requests of a definition that is not saved; nothing is sent',
    scope: 'admin',
    body: previewRequest,
    bodyBytes,
    answer: preview,
  },
  checkTable: { ...ofTable, summary: 'Compares a definition with its PostgreSQL table' },
  createTable: {
    ...ofTable,
    summary: "Creates a definition's table if it does not exist, and checks it",
    body: tableRequest.extend({
      addColumns: z.boolean().optional().describe('If the table exists, add the columns that it lacks.'),
    }),
  },
}))
