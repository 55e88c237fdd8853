import type { Channel } from '../../coordination/port/channel.ts'
import type { RecordWriter } from '../../store/records/codec.ts'
import type { HostContext, HostedDestination } from '../hosted-destination.ts'
import type { OutputNodes } from '../output/output-nodes.ts'
import type { MoveAttempt } from '../tables.ts'
import { moveFrame, type MoveStep } from './frames.ts'

// A move is a commit in two phases. The old node stores all messages until the end, so it can continue after a failure.
//
//   old node (`DestinationDeparture`)               new node (`DestinationArrival`)
//                                   offer ─▶        with `copiesFirst`: creates a part without subscriptions
//   serves its clients              batch ⇄ next    writes the copy, one segment at a time
//                                   removed ─▶      removes what the old node has removed, until `end`
//   has little left to send         offer ─▶        subscribes, and holds new messages in a log of their own
//   detaches the consumers          ◀─ holding      all nodes know the subscription
//   has all earlier messages        cut ─▶          drops the held messages that the copy contains
//                                   batch ⇄ next    writes the rest
//                                   transactions ─▶ stores which records are open or aborted
//                                   end ─▶
//   records the decision            ◀─ complete     the copy is durable; from now on only the old node decides
//                                   commit ─▶       appends the held messages, and serves the destination
//   deletes its copy                ◀─ done         all nodes know the new node, and have stored the departure
//
// A move of an empty destination begins at the second offer.
// `complete` and `commit` are repeated until they are answered. A node that does not know the move answers `abort` or `refused`.

export interface MoveContext extends HostContext {
  readonly channel: Channel
  readonly outputNodes: OutputNodes
  /** A text that is unique in the cluster and over restarts. */
  readonly newId: () => string
  /** The destinations that this node serves, by address. */
  readonly hosted: Map<string, HostedDestination>
}

/** A batch ends with the message that exceeds this size. */
export const batchBytes = 256 * 1024
/** Batches that are sent and not durable on the other node. */
export const windowBatches = 4
/** So much is copied in one round trip. */
export const windowBytes = windowBatches * batchBytes
/** Pause before `complete` or `commit` is sent again. */
export const repeatMs = 500

export function sendStep(
  channel: Channel,
  address: string,
  { node, id }: MoveAttempt,
  step: MoveStep,
  rest?: RecordWriter,
): void {
  channel.send(node, (writer) => {
    moveFrame.write(writer, { ...step, address, id })
    if (rest) writer.bytes(rest.buffer, 0, rest.at)
  })
}
