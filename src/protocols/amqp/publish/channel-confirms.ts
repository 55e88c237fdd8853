import type { Clock } from '../../../base/host.ts'
import type { AmqpChannel } from '../channel.ts'
import { methods } from '../wire/methods.ts'

/** Numbers the receipts of a channel in confirm mode, and sends one `basic.ack` for all that come in a turn. */
export class ChannelConfirms {
  readonly #channel: AmqpChannel
  readonly #clock: Pick<Clock, 'endOfTurn'>
  /** The delivery tag of the last receipt. It is below 1 for the messages from before `confirm.select`. */
  #tag: number
  /** The client has the answers up to this tag. */
  #answeredTag = 0
  #isScheduled = false

  /** @param outstanding earlier messages whose receipts are still to come */
  constructor(channel: AmqpChannel, clock: Pick<Clock, 'endOfTurn'>, outstanding: number) {
    this.#channel = channel
    this.#clock = clock
    this.#tag = -outstanding
  }

  /** @param isLast no further receipt can come in this turn */
  add(isSafe: boolean, isLast: boolean): void {
    if (!isSafe) this.flush()
    if (++this.#tag < 1) return
    if (!isSafe) {
      this.#answeredTag = this.#tag
      this.#channel.send(methods.basicNack, { deliveryTag: this.#tag })
    } else if (isLast) this.flush()
    else if (!this.#isScheduled) {
      this.#isScheduled = true
      this.#clock.endOfTurn(this.#endTurn)
    }
  }

  flush(): void {
    const count = this.#tag - this.#answeredTag
    if (count < 1) return
    this.#answeredTag = this.#tag
    const { client, number } = this.#channel
    // `AmqpChannel.send` would drop the last confirms of a channel that is closing.
    client.send(number, methods.basicAck, { deliveryTag: this.#tag, multiple: count > 1 })
  }

  readonly #endTurn = (): void => {
    this.#isScheduled = false
    this.flush()
  }
}
