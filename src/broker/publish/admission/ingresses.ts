import { MqttError } from '../../../base/message/reason.ts'
import { retainedEndTopic } from '../../../base/message/retained-end.ts'
import type { Topic, TopicTable } from '../../../base/message/topic.ts'
import { type Address, invalidTopic, parseAddress, reservedTopic } from './address.ts'

/** How the steps of `Admission` apply to the messages of one ingress. */
interface IngressRules {
  /** The addresses that it can have. */
  readonly kinds: readonly Address['kind'][]
  /**
   * If a recipient is full. `refuse`: nobody gets the message, and its producer is told or tries again. `skip`: nobody could be
   * told, so the other recipients get it.
   */
  readonly whenFull: 'refuse' | 'skip'
}

/** The ways by which a message enters the broker. test/broker/publish/admission/ingresses.test.ts needs a row for each. */
export const ingresses = {
  publish: { kinds: ['plain', 'delayed', 'half', 'commit', 'abort'], whenFull: 'refuse' },
  will: { kinds: ['plain', 'delayed'], whenFull: 'skip' },
  /** A delayed message is due. */
  delayed: { kinds: ['plain'], whenFull: 'refuse' },
  commit: { kinds: ['plain'], whenFull: 'refuse' },
  'tx-check': { kinds: ['plain'], whenFull: 'skip' },
  // These come from the broker or its operator, so only the permissions of their recipients are checked.
  'dead-letter': { kinds: ['plain'], whenFull: 'skip' },
  /** A queue gives up a message. The client that has declared the queue needed the permission. */
  'dead-letter-exchange': { kinds: ['plain', 'delayed'], whenFull: 'refuse' },
  presence: { kinds: ['plain'], whenFull: 'skip' },
  /** The retained copy of a Sparkplug birth. */
  certificate: { kinds: ['plain'], whenFull: 'skip' },
  /** The command that asks a Sparkplug edge node for its births. */
  rebirth: { kinds: ['plain'], whenFull: 'skip' },
  admin: { kinds: ['plain', 'delayed'], whenFull: 'refuse' },
  library: { kinds: ['plain', 'delayed'], whenFull: 'refuse' },
  /** A dead letter, an imported message or a part of a stream, for one session or queue. */
  replay: { kinds: ['plain'], whenFull: 'refuse' },
  /** An output to a topic. */
  output: { kinds: ['plain'], whenFull: 'refuse' },
  /** An incoming message of a bridge, or its state. */
  bridge: { kinds: ['plain'], whenFull: 'refuse' },
} as const satisfies Record<string, IngressRules>

export type Ingress = keyof typeof ingresses

/** The user property with the names of the outputs that have published a message. */
export const republishedBy = 'republished-by'

const noTransaction = invalidTopic('only a PUBLISH packet can be part of a transaction')
const notSpecial = invalidTopic('this topic cannot begin with $tx or $delayed')

/** @returns 0x90 if the topic is not valid for this ingress; 0x87 for that of the marker, which no ingress has */
export function addressFor(ingress: Ingress, sent: Topic, topics: Pick<TopicTable, 'named'>): Address | MqttError {
  const address = parseAddress(sent, topics)
  if (!(address instanceof MqttError) && address.topic.shown === retainedEndTopic) return reservedTopic
  const kinds: readonly Address['kind'][] = ingresses[ingress].kinds
  if (address instanceof MqttError || kinds.includes(address.kind)) return address
  return kinds.includes('delayed') ? noTransaction : notSpecial
}
