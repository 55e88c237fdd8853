// The features of ActiveMQ and RabbitMQ that godwit does not have. One is refused if ignoring it would lose messages or
// give them to the wrong clients. The others cause a warning.
import { AmqpError, invalid } from '../amqp/wire/errors.ts'
import type { Destination } from './destinations.ts'
import type { Headers } from './frames.ts'

/** @param what the feature, as the subject of a sentence @param effect what happens instead */
export type Warn = (what: string, effect: string) => void

/** `refusal` says what to do instead, and `warning` what happens. */
type Verdict = { readonly refusal: string } | { readonly warning: string }

/** `asks` tells whether a value requests the feature. */
type HeaderRule = Verdict & { readonly asks: (value: string) => boolean }

interface NameRule {
  readonly feature: string
  readonly pattern: RegExp
  readonly queue?: Verdict
  readonly topic?: Verdict
}

const isGiven = (value: string): boolean => value.trim() !== ''
const isTrue = (value: string): boolean => value.toLowerCase() === 'true'
const isNotZero = (value: string): boolean => Number(value) !== 0

const selector = { asks: isGiven, refusal: 'use a topic with wildcards' }
const browser = { asks: isTrue, refusal: "use 'godwit queues peek' to look at messages" }
const repetition = 'send each message with its own AMQ_SCHEDULED_DELAY'
const noLocal = { asks: isTrue, warning: 'the client also receives its own messages' }
const priority = { asks: isNotZero, warning: 'all subscribers of a queue have the same priority' }
const unfiltered = 'the subscriber receives all messages in the stream'
const streamStorage = { asks: isGiven, warning: 'the broker decides how it stores a stream' }

const commonRules = {
  transformation: { asks: isGiven, warning: 'bodies are delivered unchanged' },
  'x-stream-max-segment-size-bytes': streamStorage,
  'x-stream-filter-size-bytes': streamStorage,
}

export const headerRules: Readonly<Record<'SEND' | 'SUBSCRIBE', ReadonlyMap<string, HeaderRule>>> = {
  SEND: rulesOf({
    AMQ_SCHEDULED_PERIOD: { asks: isNotZero, refusal: repetition },
    AMQ_SCHEDULED_REPEAT: { asks: isNotZero, refusal: repetition },
    AMQ_SCHEDULED_CRON: { asks: isGiven, refusal: repetition },
    AMQ_SCHEDULER_ACTION: { asks: isGiven, refusal: "use 'godwit delayed' to list and remove delayed messages" },
    JMSXGroupSeq: { asks: (value) => Number(value) < 0, warning: 'the group stays with its subscriber' },
    _AMQ_DUPL_ID: { asks: isGiven, warning: 'a repeated message is delivered again' },
    _AMQ_LVQ_NAME: { asks: isGiven, warning: "only the settings 'lastValue' and 'key' of a queue replace messages" },
  }),
  SUBSCRIBE: rulesOf({
    selector,
    'activemq.selector': selector,
    browser,
    'activemq.browser': browser,
    'activemq.noLocal': noLocal,
    'no-local': noLocal,
    'activemq.priority': priority,
    'x-priority': priority,
    'activemq.retroactive': { asks: isTrue, warning: 'the subscriber receives no earlier messages on the topic' },
    'activemq.maximumPendingMessageLimit': {
      asks: (value) => Number(value) > 0,
      warning: "a slow subscriber keeps its messages, unless it sets 'x-max-length'",
    },
    'consumer-window-size': {
      asks: (value) => Number(value) > 0,
      warning: "only 'prefetch-count' limits the messages that wait for their ACK",
    },
    'x-stream-filter': { asks: isGiven, warning: unfiltered },
    'x-stream-match-unfiltered': { asks: isTrue, warning: unfiltered },
  }),
}

const list = { refusal: 'use one frame for each destination' }
const options = { refusal: "use the headers of SUBSCRIBE, such as 'activemq.prefetchSize'" }
const literal = { warning: 'it is read as one ordinary name' }

/** The first match counts. The topics of devices can have any characters, so only clear cases are refused there. */
const nameRules: readonly NameRule[] = [
  { feature: 'a list of destinations', pattern: /,\s*\/?(?:temp-)?(?:queue|topic):?\//, queue: list, topic: list },
  { feature: 'a destination option', pattern: /\?consumer\.\w+=/, queue: options, topic: options },
  { feature: 'a destination option', pattern: /\?[\w.-]+=/, queue: options, topic: literal },
  { feature: 'a list of destinations', pattern: /,/, queue: list, topic: literal },
  {
    feature: 'a wildcard in a queue name',
    pattern: /(?:^|\.)[*>#](?:\.|$)/,
    queue: { refusal: 'name each queue, or use a topic' },
  },
  {
    feature: 'a virtual topic',
    pattern: /^Consumer\.[^.]+\.VirtualTopic\./,
    queue: { refusal: "subscribe to the topic with 'durable:true' and a shared 'x-queue-name'" },
  },
  { feature: 'a fully qualified queue name', pattern: /::/, queue: literal, topic: literal },
  {
    feature: 'an advisory topic',
    pattern: /^ActiveMQ\.Advisory\./,
    topic: { warning: 'the broker publishes nothing there' },
  },
]

/** @throws AmqpError */
export function checkHeaders(command: keyof typeof headerRules, headers: Headers, warn: Warn): void {
  const rules = headerRules[command]
  for (const [name, value] of headers) {
    const rule = rules.get(name)
    if (rule?.asks(value)) apply(rule, `the header '${name}'`, warn)
  }
}

/** `/amq/queue/` and `/exchange/` are RabbitMQ's forms, and allow any name. @param text the header `destination` @throws AmqpError */
export function checkDestination(text: string, { kind, routingKey }: Destination, warn: Warn): void {
  const isTopic = text.startsWith('/topic/')
  if (!isTopic && kind !== 'queue' && kind !== 'temporary') return
  for (const { feature, pattern, queue, topic } of nameRules) {
    const verdict = isTopic ? topic : queue
    if (verdict !== undefined && pattern.test(routingKey)) return apply(verdict, feature, warn, ` ('${text}')`)
  }
}

/** With Artemis, a header decides between queue and topic. Here it must agree with the destination. @throws AmqpError */
export function checkRoutingType(
  name: 'destination-type' | 'subscription-type',
  headers: Headers,
  { kind }: Destination,
): void {
  const given = headers.get(name)
  const actual = kind === 'exchange' ? 'MULTICAST' : 'ANYCAST'
  if (given === undefined || given.toUpperCase() === actual) return
  const why = `the header '${name}' must be ${actual} for this destination: use /queue/NAME for ANYCAST, and /topic/NAME for MULTICAST`
  throw invalid(why)
}

function rulesOf(own: Readonly<Record<string, HeaderRule>>): ReadonlyMap<string, HeaderRule> {
  return new Map(Object.entries({ ...own, ...commonRules }))
}

function apply(verdict: Verdict, what: string, warn: Warn, example = ''): void {
  if ('warning' in verdict) return warn(what, verdict.warning + example)
  throw new AmqpError('notImplemented', `${what}${example} is not supported: ${verdict.refusal}`)
}
