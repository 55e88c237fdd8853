import type { GivenUp } from '../api/cluster.ts'
import type { StoredHolding } from '../../cluster/inventory.ts'
import type { HoldingKind } from '../../coordination/port/holdings.ts'

/** What is counted, in the singular and the plural, and what follows it. */
type Wording = readonly [one: string, many: string, rest?: (holding: StoredHolding) => string]

const messages = ['message', 'messages'] as const
const wordings: Record<HoldingKind, Wording> = {
  sessions: ['persistent session', 'persistent sessions'],
  'session-messages': [...messages, () => 'queued for sessions'],
  'shared-messages': [...messages, () => 'queued for members of shared subscriptions'],
  wills: ['will', 'wills'],
  'waiting-messages': [...messages, ({ name, node }) => `waiting on node ${node} for node ${name}`],
  queue: [...messages, ({ name }) => `in the queue ${name}`],
  stream: [...messages, ({ name }) => `in the stream ${name}`],
  'output-buffer': ['unsent message', 'unsent messages', ({ name }) => `in the output buffer ${name}`],
  'kept-messages': [...messages, ({ name }) => `kept until ${name} exists`],
  'pending-streams': ['pending queue or stream', 'pending queues and streams'],
  'delayed-messages': ['delayed message', 'delayed messages'],
  'dead-letters': ['dead letter', 'dead letters'],
  transactions: ['open transaction', 'open transactions'],
  'transaction-outcomes': ['transaction outcome', 'transaction outcomes'],
  'message-ids': ['message id', 'message ids', () => 'for deduplication'],
  'moving-sessions': [...messages, () => 'for sessions that are moving or have moved'],
}

/** Adds the text for people. */
export function givenUp(holding: StoredHolding): GivenUp {
  const { count, kind } = holding
  const [one, many, rest] = wordings[kind]
  const number = count === undefined ? 'an unknown number of' : count.toLocaleString('en-US')
  return { ...holding, text: [number, count === 1 ? one : many, ...(rest ? [rest(holding)] : [])].join(' ') }
}
