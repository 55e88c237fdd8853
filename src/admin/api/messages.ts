import { z } from 'zod'
import { isTenantName, tenantNameRule } from '../../base/message/tenant-name.ts'
import { int, requestedTime } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

// Messages as JSON. `godwit sub --json` prints the same fields, so its output can be imported.

/** The name of a tenant, in queries and bodies. */
export const tenantName = z.string().refine(isTenantName, { error: `must be ${tenantNameRule}` })

const properties = z.strictObject({
  payloadFormatIndicator: z.boolean().optional().describe('The payload is UTF-8 text.'),
  contentType: z.string().optional(),
  responseTopic: z.string().optional(),
  correlationData: z.base64().max(87_380).optional(),
  userProperties: z.array(z.tuple([z.string(), z.string()])).optional(),
  messageExpiryInterval: int.min(0).max(0xffff_ffff).optional().describe('In seconds from now.'),
})

/** What a message has besides its topic. */
export const messageFields = {
  payload: z.string(),
  encoding: z.enum(['utf8', 'base64']).default('utf8').describe('Payload encoding.'),
  qos: z.literal([0, 1, 2]).default(0),
  properties: properties.optional().describe('MQTT 5 properties.'),
  expiresAt: requestedTime.optional().describe('When the message expires.'),
}

export const messageContent = z.strictObject(messageFields)
export type MessageContent = z.output<typeof messageContent>

export const amqpPropertiesField = {
  amqpProperties: z.base64().optional().describe('The properties of an AMQP message, as in its content header.'),
}

/** The content of a message in answers. */
export const shownContent = {
  payload: z.string().optional().describe('Only with `payload=true`.'),
  encoding: z.enum(['utf8', 'base64']).optional(),
  properties: properties.omit({ messageExpiryInterval: true }).optional(),
}

export interface ShownContent extends Pick<MessageContent, 'properties'> {
  readonly payload: string
  readonly encoding: 'utf8' | 'base64'
}

/** A message to publish, with its topic. */
export const publication = z.strictObject({
  topic: z.string(),
  tenant: tenantName.optional(),
  retain: z.boolean().default(false),
  ...messageFields,
})

// Requests that contain many messages, and their answer.

/** For the largest packet of the default limits as text that JSON has to escape. */
export const bodyBytes = 16 * 1024 * 1024

/** @param message described, but not checked: the handler checks each one, to name all mistakes at once */
export function messagesOf(message: z.ZodType) {
  const { $schema: _, ...json } = z.toJSONSchema(message, { io: 'input', unrepresentable: 'any' })
  return {
    messages: z.array(z.unknown().meta(json as Record<string, unknown>)).max(1000),
    dryRun: z.boolean().default(false).describe('Only validate the messages.'),
    skipInvalid: z.boolean().default(false).describe('Accept the valid messages even if others are invalid.'),
  }
}

const refused = z.object({ index: int.describe('Position in `messages`.'), reason: z.string() })
export const accepted = z.object({
  accepted: int,
  expired: int.describe('Messages that had expired, and were skipped.'),
  refused: z
    .array(refused)
    .describe(
      'Invalid messages. Without `dryRun` or `skipInvalid`, they cause status 400, whose body also has this list.',
    ),
  stopped: refused
    .optional()
    .describe(
      'The first message that did not fit. No later message was accepted. It causes status 503 if `accepted` is 0, and otherwise 409.',
    ),
})

const published = accepted.extend({
  noRecipient: z
    .array(int)
    .optional()
    .describe(
      'Positions in `messages` of the accepted messages that no subscription, queue, stream or output matches. ' +
        'Absent if there are none, and for the scope `publish`. Retained and delayed messages are never listed.',
    ),
})

export type RefusedMessage = Infer<typeof refused>
export type Accepted = Infer<typeof accepted>
export type Published = Infer<typeof published>
export type AcceptOptions = Omit<Infer<ReturnType<typeof messagesOf>>, 'messages'>

export const messageContract = contractOf(paths.messages, () => ({
  publish: {
    summary: 'Publishes messages. If one is invalid, none is published, unless `skipInvalid` is set',
    scope: 'publish',
    slow: true,
    bodyBytes,
    body: z.strictObject(messagesOf(publication)),
    answer: published,
  },
}))
