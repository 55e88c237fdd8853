import type { Host } from '../../base/host.ts'
import { proofs, Suspect } from '../bad-message.ts'
import { shortKey } from '../../base/platform/fingerprint.ts'
import type { OutgoingMessage } from './batch.ts'

/** Refusals that become dead letters after each accepted message. */
const trustedRefusals = 100
const maxDeniedTopics = 1000

/** What the reason code of a refusal concerns: the content of the message, the state of the remote broker, or either of them. */
export type RefusalKind = 'invalid' | 'temporary' | 'denied'

/** The first waiting message, while it fails. */
class FailingMessage extends Suspect {
  /** The topics of the messages at which the remote broker has disconnected since this message is the first. */
  readonly topics = new Set<string>()
  /** Probes that had to use one of the refused topics. */
  sameTopicProbes = 0

  constructor(readonly offset: number) {
    super()
  }
}

/**
 * Applies the rule of `Suspect` to a bridge. A refusal or a disconnect may concern one message, or all: a missing permission, a full
 * disk, a broken link. So a later message is sent on the same connection, as a probe.
 *
 *   refused ─▶ probe ─┬─ accepted ─▶ the message again ─ refused ─▶ dead letter
 *                     └─ refused ─▶ pause, and start again
 */
export class BridgeProbes {
  /** The next message to send is a probe. */
  isDue = false
  /** The probe that waits for its answer. */
  sent: OutgoingMessage | undefined = undefined
  readonly #random: Host['random']
  /** Refusals that may still become dead letters. It is 0 until this connection has had an accepted message. */
  #trust = 0
  /** The refusals since the last message that was accepted in order. They are judged together, so one probe serves all of them. */
  #refusals = new Suspect()
  /** Its failures are disconnects. */
  #first = new FailingMessage(-1)
  /** Topics whose messages were found bad. */
  readonly #denied = new Set<string>()
  /** Topics that the remote broker has refused in this series of probes. */
  readonly #probed = new Set<string>()

  constructor(random: Host['random']) {
    this.#random = random
  }

  /** A series of probes runs that a refusal has begun. */
  get isSeries(): boolean {
    return this.#probed.size > 0 && (this.isDue || this.sent !== undefined)
  }

  /** At the first waiting message. */
  get disconnects(): number {
    return this.#first.failures
  }

  connected(): void {
    this.#trust = 0
    this.#probed.clear()
  }

  /** @param hasOvertaken an earlier message has failed, and still waits */
  accepted(message: OutgoingMessage, hasOvertaken: boolean): void {
    this.#trust = trustedRefusals
    if (hasOvertaken) this.#refusals.otherAccepted()
    else this.forgetRefusals()
    if (this.#denied.size > 0) this.#denied.delete(topicOf(message))
  }

  forgetRefusals(): void {
    if (this.#refusals.failures > 0) this.#refusals = new Suspect()
  }

  /** True: the message is bad. */
  refused(message: OutgoingMessage, kind: RefusalKind, nowMs: number): boolean {
    const isProved = this.#refusals.failed(proofs.refusal, nowMs) === 'bad' || this.#denied.has(topicOf(message))
    if (kind !== 'temporary' && isProved && this.#trust > 0) this.#deny(message)
    else if (kind !== 'invalid') return false
    this.#trust = Math.max(0, this.#trust - 1)
    return true
  }

  /** A refused message waits. Each refused topic is followed by one probe. @param mayProbe a probe exists, and can tell something */
  planAfterRefusal(message: OutgoingMessage, isProbe: boolean, mayProbe: boolean): void {
    if (!isProbe) this.#probed.clear()
    this.isDue = mayProbe && !this.#probed.has(topicOf(message))
    this.#probed.add(topicOf(message))
    if (this.isDue && !isProbe) this.#failing(message)
  }

  /** The remote broker has disconnected while only this message was in flight. True: the message is bad. */
  disconnectedAt(message: OutgoingMessage, nowMs: number): boolean {
    const suspect = this.#failing(message)
    const topic = topicOf(message)
    suspect.topics.add(topic)
    if (this.#trust > 0) suspect.otherAccepted()
    const verdict = suspect.failed(this.#denied.has(topic) ? proofs.refusal : proofs.disconnect, nowMs)
    if (verdict === 'bad') this.#deny(message)
    else if (verdict === 'tryOther') this.isDue = true
    return verdict === 'bad'
  }

  disconnectedAtProbe(probe: OutgoingMessage): void {
    this.#first.topics.add(topicOf(probe))
  }

  /** The next probe. @param others the waiting messages after the first */
  choose(others: readonly OutgoingMessage[]): OutgoingMessage | undefined {
    this.isDue = false
    if (others.length === 0) return undefined
    const followsRefusal = this.#probed.size > 0
    const failed = followsRefusal ? this.#probed : this.#first.topics
    const isUntried = (other: OutgoingMessage): boolean => !failed.has(topicOf(other))
    // Each disconnect costs a connection, so a long series of bad topics is skipped.
    const untried = !followsRefusal && failed.size > 2 ? others.findLast(isUntried) : others.find(isUntried)
    // The first message of a topic keeps the order within that topic.
    if (untried !== undefined) return others.find((other) => topicOf(other) === topicOf(untried))
    // The cause may be the content. The next message changes the order least, but it may be refused for the same reason.
    const turn = this.#first.sameTopicProbes++
    return others[turn === 0 || followsRefusal ? turn % others.length : this.#random.below(others.length)]
  }

  #failing({ offset }: OutgoingMessage): FailingMessage {
    if (this.#first.offset !== offset) this.#first = new FailingMessage(offset)
    return this.#first
  }

  #deny(message: OutgoingMessage): void {
    if (this.#denied.size >= maxDeniedTopics) this.#denied.clear()
    this.#denied.add(topicOf(message))
  }
}

export function topicOf(message: OutgoingMessage): string {
  return (message.topicText ??= shortKey(Buffer.from(message.topic).toString()))
}
