import type { Message } from '../base/message/message.ts'
import type { Topic } from '../base/message/topic.ts'
import {
  boolean,
  either,
  object,
  objectWith,
  oneOf,
  optional,
  record,
  string,
  type TypeOf,
} from '../coordination/port/wire/shapes.ts'
import { quantity } from './shapes.ts'

/** Consecutive messages of a stream, as PUBLISH packets of MQTT 5 with QoS 0. */
export interface PacketRun {
  readonly packets: Uint8Array
  readonly count: number
  /** The offset after the last one. */
  readonly end: number
  /** @param at from 0 to `count` - 1 */
  topicOf(at: number): Topic
}

/** Names a delivery in `Attachment.settle`. */
export interface Ticket {
  readonly offset: number
  /** A client may have had the message before. Another node tells this and the next two only with `AttachRequest.isAmqp`. */
  readonly isRedelivered?: boolean
  /** Earlier deliveries that count against the message. */
  readonly failures?: number
  /** In the answer to a pull: how many other messages wait. */
  readonly remaining?: number
}

/** Gets messages from a queue or stream: a client of this node or of another one. */
export interface Consumer {
  /** It can take a message now. When that becomes true again, it calls `Attachment.wake`. */
  readonly ready: boolean
  /** Whether there is memory for a message of `largeMessageBytes` or more. After false, it is not `ready` until there is. */
  admitsLarge?(bytes: number): boolean
  /** False: it reads alone, and can neither take nor skip this message yet. It is then not `ready` for a while. */
  admits?(message: Message): boolean
  /** The message is valid during the call. The call must not settle it, except by its result. */
  take(message: Message, ticket: Ticket): Outcome | undefined
  /** It reads alone, and needs no acknowledgements and no changes of the packets. */
  readonly takesRuns?: boolean
  /** False: it needs single messages. */
  takeRun?(run: PacketRun): boolean
  /** The answer to `Attachment.pull` if there is no message for it. */
  foundEmpty?(): void
  /** No more messages come. */
  detached(why: Detached): void
}

/** `complete`: the requested end is reached. The numbers are on the wire. */
export const Detached = { interrupted: 0, complete: 1, deleted: 2 } as const
export type Detached = (typeof Detached)[keyof typeof Detached]

/** From `notAllowed` to `unsent`, the client did not get the message. `unsent` does not count as a delivery. The numbers are on the wire. */
export const Outcome = {
  acknowledged: 0,
  failed: 1,
  returned: 2,
  notAllowed: 3,
  tooLarge: 4,
  unsent: 5,
  /** The client has got it and does not want it: it is a dead letter at once. */
  rejected: 6,
  /** The client has got it and gives it back, for itself or another consumer. */
  requeued: 7,
} as const
export type Outcome = (typeof Outcome)[keyof typeof Outcome]

/** Whether the client has answered the message. */
export function isAnswer(outcome: Outcome): boolean {
  return outcome <= Outcome.failed || outcome >= Outcome.rejected
}

/** The connection of a consumer to its destination. */
export interface Attachment {
  /**
   * Call it once for each message.
   * @param confirmed called when the acknowledgement is durable. False: it came too late, or that is not known
   * @param error with `Outcome.failed`: what the client has said, for the dead letter
   */
  settle(ticket: Ticket, outcome: Outcome, confirmed?: (isAccepted: boolean) => void, error?: string): void
  wake(): void
  /** Replaces `AttachRequest.fixedPrefetch`. */
  setPrefetch(prefetch: number): void
  /** With `AttachRequest.pulls`: asks for one message. `Consumer.take` or `foundEmpty` follows, unless the attachment ends. */
  pull(): void
  /** The client needs more time for the messages that it has. @param seconds from now; 0: `ackSeconds` */
  extend(seconds: number): void
  /** Whether the client has an earlier message of another subscription, behind which those of this one may wait. */
  setBehind(isBehind: boolean): void
  /** On another node: gives back messages that have waited since the last call, and then takes none until `resume`. */
  returnWaiting?(): void
  /** False: it has not given back any. @param answered called after the messages that the destination has at hand */
  resume?(answered: () => void): boolean
  /** The client has unsubscribed. It may still settle what it has. */
  cancel(): void
  /** Returns the messages that are not settled. @param hasCrashed one of them may have caused the end */
  close(hasCrashed?: boolean): void
}

export interface StartTime {
  /** Unix time. */
  readonly atMs: number
  /** How long ago that is by a monotonic clock, if the time is from the clock of a node. */
  readonly agoMs?: number
}

/** A place in a stream. */
export type StreamStart = 'earliest' | 'latest' | { readonly offset: number } | StartTime

const startShape = either(
  oneOf('earliest', 'latest'),
  either(object({ offset: quantity }), object<StartTime>({ atMs: quantity, agoMs: optional(quantity) })),
)

/** What a consumer wants. Other nodes get it as JSON. */
export type AttachRequest = TypeOf<typeof attachRequestShape>
export const attachRequestShape = objectWith({
  address: string,
  /** The session key of the client. */
  client: string,
  /** Whose quotas a new destination or offset uses. */
  owner: optional(string),
  /** The node of the client. */
  node: string,
  /** Most messages that are not settled. */
  prefetch: quantity,
  /** The consumer asks for exactly so many, unless the destination sets fewer. */
  fixedPrefetch: optional(quantity),
  /** The consumer gets the facts of each `Ticket`, and only its prefetch limits what its client has not settled. */
  isAmqp: optional(boolean),
  /** An MQTT client shares the messages with others, and has subscribed with QoS 0. See `allowQos0`. */
  competesWithQos0: optional(boolean),
  /** The attachment gets a message only for each `Attachment.pull`, and does not count as a consumer. */
  pulls: optional(boolean),
  /** The destination may have no other consumer. */
  isExclusive: optional(boolean),
  /** The first consumer that asks for it gets all messages, and the others stand by. */
  isSingleActive: optional(boolean),
  /** Creates the destination with this filter if it does not exist. */
  create: optional(string),
  /** Its connection is closed when the destination no longer exists. */
  closesOnDelete: optional(boolean),
  /** The filter in a new subscription, which is compared with that of the destination. 0.9.0 ignores `mustOverlap`. */
  expects: optional(objectWith({ filter: string, mustCover: boolean, mustOverlap: optional(boolean) })),
  // For streams.
  group: optional(string),
  /** Where to begin when no offset is stored, or with `resets`. Default: latest. */
  start: optional<StreamStart>(startShape),
  /** The start `latest` includes the newest message. */
  includesLast: optional(boolean),
  resets: optional(boolean),
  /** Where the subscription has ended so far, by the identity of the stream. It comes before `start`. */
  positions: optional(record(quantity)),
  /** Stores the offset of a reader without a group for this time after it has left. */
  keepSeconds: optional(quantity),
  /** With `keepSeconds`, in a cluster: tells the session from others with its client id. */
  birth: optional(quantity),
  /** The session continues the position of another one, because the two were merged or will be. */
  inherits: optional(boolean),
  /** Ends after the messages that the stream has now. */
  isFinite: optional(boolean),
})
