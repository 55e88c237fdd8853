import type { Refusal } from '../../../base/message/reason.ts'
import type { QoS } from '../../../base/message/topic.ts'
import { StreamClient } from '../../../broker/stream-client.ts'
import type { MessageProblem } from '../../../sessions/ledger.ts'
import { Confirms } from './confirms.ts'

/** A client that does not read is served until its answers have this size. */
const maxUnreadAnswerBytes = 256 * 1024

/** What the connections of AMQP and STOMP have in common. */
export abstract class QueueConnection extends StreamClient {
  readonly confirms = new Confirms()
  /** Only error texts use it, because the log-in decides the tenant. */
  virtualHost = '/'
  /** The memory of incomplete messages and open transactions. */
  incomingBytes = 0
  /** Sent since the output has last drained, without the deliveries to consumers. */
  protected answerBytes = 0
  protected isInMessageFlow = false

  override get inputBytes(): number {
    return super.inputBytes + this.incomingBytes
  }

  receipt(id: number, _qos: QoS, reason: number, why?: string): void {
    this.confirms.receipt(id, reason, why)
  }

  refused(refusal: Refusal, problem: MessageProblem): void {
    this.confirms.refused(refusal, problem)
  }

  countIncoming(bytes: number): void {
    this.incomingBytes += bytes
    this.broker.parts.turn.input.bytes += bytes
  }

  override data(chunk: Uint8Array): void {
    // Any byte counts as a heartbeat (AMQP, section 4.2.7).
    this.activeMs = this.broker.parts.now()
    super.data(chunk)
  }

  /** Deliveries can keep the output full for hours, and must not hold back acknowledgements and messages of that client. */
  protected override get hasUnreadAnswers(): boolean {
    return this.answerBytes >= maxUnreadAnswerBytes && super.hasUnreadAnswers
  }

  protected override get wasShortFrame(): boolean {
    return this.isInMessageFlow
  }

  override drained(): void {
    this.answerBytes = 0
    super.drained()
    if (this.state === 'connected') this.broker.consuming.port.feedsOf(this).wake()
  }
}
