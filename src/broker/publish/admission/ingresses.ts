import { MqttError } from '../../../base/message/reason.ts'
import { retainedEndTopic } from '../../../base/message/retained-end.ts'
import type { QoS, Topic, TopicTable } from '../../../base/message/topic.ts'
import type { Handling } from '../../../coordination/port/cluster-port.ts'
import { type Address, invalidTopic, parseAddress, reservedTopic } from './address.ts'

/** How `Admission` and `PublishPort.submit` treat the messages of one ingress. */
export interface IngressRules {
  /** The addresses that it can have. */
  readonly kinds: readonly Address['kind'][]
  /**
   * If a recipient is full. `refuse`: nobody gets the message, and its producer is told or tries again. `skip`: nobody could be
   * told, so the other recipients get it.
   */
  readonly whenFull: 'refuse' | 'skip'
  /**
   * For a producer that cannot be paused while the packing of a recipient is behind. `lags`: it keeps its message and tries again.
   * `isOverrun`: it may give up, so it is refused as late as possible.
   */
  readonly refusedIfLog?: 'lags' | 'isOverrun'
  /** The broker has set its properties, so those that only the broker may set are not removed. */
  readonly keepsBrokerProperties?: true
  /** It was sent earlier, and has waited in the broker. */
  readonly isLate?: true
  /** All overdue messages arrive at the start, and can wait until the shares of full buffers are counted. */
  readonly awaitsShares?: true
  /** It is refused from the beginning of a drain, as clients are, because its messages would keep the drain from ending. */
  readonly refusedInDrain?: true
  /** From this QoS on, its producer stores its progress with the message, so other nodes must not get it twice. */
  readonly onceFromQos?: QoS
}

export const handlings = {
  acknowledged: { repeatedBy: 'publisher', skipsFullQueues: false },
  once: { repeatedBy: 'record', skipsFullQueues: false },
  unrepeated: { repeatedBy: 'nobody', skipsFullQueues: false },
  skipping: { repeatedBy: 'nobody', skipsFullQueues: true },
} as const satisfies Record<string, Handling>

/** The ways by which a message enters the broker. test/broker/publish/admission/ingresses.test.ts needs a row for each. */
export const ingresses = {
  publish: { kinds: ['plain', 'delayed', 'half', 'commit', 'abort'], whenFull: 'refuse' },
  will: { kinds: ['plain', 'delayed'], whenFull: 'skip', isLate: true },
  /** A delayed message is due. */
  delayed: {
    kinds: ['plain'],
    whenFull: 'refuse',
    isLate: true,
    refusedIfLog: 'lags',
    awaitsShares: true,
    onceFromQos: 0,
  },
  commit: { kinds: ['plain'], whenFull: 'refuse' },
  'tx-check': { kinds: ['plain'], whenFull: 'skip', keepsBrokerProperties: true },
  // These come from the broker or its operator, so only the permissions of their recipients are checked.
  'dead-letter': { kinds: ['plain'], whenFull: 'skip', keepsBrokerProperties: true },
  /** A queue gives up a message. The client that has declared the queue needed the permission. */
  'dead-letter-exchange': { kinds: ['plain', 'delayed'], whenFull: 'refuse', refusedIfLog: 'lags', onceFromQos: 0 },
  presence: { kinds: ['plain'], whenFull: 'skip' },
  /** The retained copy of a Sparkplug birth. */
  certificate: { kinds: ['plain'], whenFull: 'skip' },
  /** The command that asks a Sparkplug edge node for its births. */
  rebirth: { kinds: ['plain'], whenFull: 'skip' },
  admin: { kinds: ['plain', 'delayed'], whenFull: 'refuse' },
  library: { kinds: ['plain', 'delayed'], whenFull: 'refuse', refusedIfLog: 'isOverrun', refusedInDrain: true },
  /** A dead letter, an imported message or a part of a stream, for one session or queue. */
  replay: { kinds: ['plain'], whenFull: 'refuse' },
  /** An output to a topic. */
  output: { kinds: ['plain'], whenFull: 'refuse', refusedIfLog: 'lags', keepsBrokerProperties: true, onceFromQos: 0 },
  /** An incoming message of a bridge, or its state. */
  bridge: { kinds: ['plain'], whenFull: 'refuse', onceFromQos: 2 },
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
