import { z } from 'zod'
import { type ConnectionRateLimits, defaultConnectionRates } from '../../clients/limits/rates/connection-rates.ts'
import type { SendingRates } from '../../clients/limits/rates/message-rates.ts'
import type { Rate } from '../../clients/limits/rates/token-bucket.ts'
import { size, wholeNumber } from '../../admin/api/fields.ts'
import { object } from './schema-parts.ts'

const messages = wholeNumber(1, 1_000_000_000)
const maxBytes = 2 ** 40

const sendingShape = {
  messagesPerSecond: messages.optional().describe('Messages per second.'),
  messagesBurst: messages.optional().describe('Burst size in messages. Default: `messagesPerSecond`.'),
  bytesPerSecond: size(1, maxBytes, 'bytes per second')
    .optional()
    .describe('Bytes of topics, payloads and properties per second.'),
  bytesBurst: size(1, maxBytes).optional().describe('Burst size in bytes. Default: `bytesPerSecond`.'),
}

/** Send rates in messages, bytes or both. The default burst is the amount of one second. */
export const sendingSchema = object(sendingShape, 'a map with messagesPerSecond or bytesPerSecond').transform(
  (given, context): SendingRates => {
    const rateOf = (unit: 'messages' | 'bytes'): Rate | undefined => {
      const [perSecond, burst] = [given[`${unit}PerSecond`], given[`${unit}Burst`]]
      if (perSecond !== undefined) return { perSecond, burst: burst ?? perSecond }
      if (burst !== undefined)
        context.addIssue({ code: 'custom', path: [`${unit}Burst`], message: `also requires ${unit}PerSecond` })
      return undefined
    }
    // Not reported together with a misspelt key.
    if (Object.keys(given).length === 0 && context.issues.length === 0)
      context.addIssue('must set a limit, or be omitted')
    const [ofMessages, ofBytes] = [rateOf('messages'), rateOf('bytes')]
    return { ...(ofMessages && { messages: ofMessages }), ...(ofBytes && { bytes: ofBytes }) }
  },
)

const connectionsShape = {
  atOnce: wholeNumber(1, 1_000_000).optional().describe('Maximum number of open connections. Default: no limit.'),
  beforeConnect: wholeNumber(1, 1_000_000)
    .optional()
    .describe('Maximum number of open connections that have not yet sent CONNECT.'),
  perSecond: wholeNumber(1, 1_000_000).optional().describe('New connections per second.'),
  burst: wholeNumber(1, 1_000_000)
    .optional()
    .describe('Burst size for new connections. If only `perSecond` is set, the default is the same number.'),
}

/** Connections of an IPv4 address or a /64 network of IPv6. */
const connectionsSchema = object(connectionsShape, 'a map with atOnce, beforeConnect, perSecond or burst')

const ratesShape = {
  client: sendingSchema.default({}).describe("Rate limit for each of a user's client IDs."),
  user: sendingSchema.default({}).describe('Combined rate limit for all clients with the same user name.'),
  over: z
    .enum(['slow', 'refuse'], 'must be slow or refuse')
    .default('slow')
    .describe(
      'What happens when a client exceeds a rate: `slow` applies backpressure, and `refuse` rejects its messages.',
    ),
  connections: connectionsSchema.optional().describe('Connection limits for each IPv4 address or IPv6 /64 network.'),
}

export const ratesSchema = object(ratesShape, 'a map with client, user, over or connections')

/** @param given the `connections` of a file's `rates` */
export function connectionRatesOf(given: z.output<typeof connectionsSchema> = {}): ConnectionRateLimits {
  // Zod infers `number | undefined`, but present keys always have a number.
  const named = given as Partial<ConnectionRateLimits>
  return { ...defaultConnectionRates, ...named, burst: named.burst ?? named.perSecond ?? defaultConnectionRates.burst! }
}
