/** The facts about the next command of a device on one connection. Durations count from now; 0 or less means no wait. */
export interface Offer {
  /** The command has not ended for this device, and has not been delivered. */
  readonly isDue: boolean
  /** The sender has a device limit, and the device has left it, such as for another customer. */
  readonly isBeyondLimit: boolean
  readonly hasValidTopics: boolean
  readonly isPermitted: boolean
  readonly isSubscribed: boolean
  /** The command would undo a newer message on its topic. */
  readonly isOutdated: boolean
  /** The session has unsent messages, one of which may be that newer message. */
  readonly hasQueue: boolean
  /** The queue has stopped at a newer message, which waits for this command. */
  readonly held: { readonly isOnSameTopic: boolean; readonly isOverdue: boolean } | undefined
  /** How long the device may still subscribe to an earlier command. */
  readonly subscribeMs: number
  readonly fitsPacket: boolean
  /** A copy has been sent, and was not acknowledged. */
  readonly isRepeat: boolean
  /** The backoff before the next copy. */
  readonly repeatMs: number
  /** How long an earlier command on the same answer topic may still be answered. */
  readonly answerMs: number
  /** A new subscription has yet to receive the retained message of the topic. */
  readonly awaitsRetained: boolean
  readonly isCongested: boolean
}

/** The first rule that applies decides, and the last one always does. */
const rules = [
  ['skip', (offer) => !offer.isDue],
  ['beyond-limit', (offer) => offer.isBeyondLimit],
  ['bad-name', (offer) => !offer.hasValidTopics],
  ['not-permitted', (offer) => !offer.isPermitted],
  ['not-subscribed', (offer) => !offer.isSubscribed],
  ['behind-queue', (offer) => undoesNewer(offer) && offer.hasQueue],
  ['superseded', undoesNewer],
  ['earlier-command', (offer) => offer.subscribeMs > 0],
  ['too-large', (offer) => !offer.fitsPacket],
  ['no-acknowledgement', (offer) => offer.isRepeat && offer.repeatMs > 0],
  ['earlier-question', (offer) => !offer.isRepeat && offer.answerMs > 0 && !offer.held?.isOverdue],
  // An older retained message must come first, unless the queue that it waits for is itself waiting for the command.
  ['busy', (offer) => offer.isCongested || (offer.awaitsRetained && offer.held === undefined)],
  ['send', () => true],
] as const satisfies readonly (readonly [string, (offer: Offer) => boolean])[]

/** `send` still needs a slot in the in-flight window and a turn in the rollout. Asking for those reserves them, so they are not facts. */
export type Verdict = (typeof rules)[number][0]

export function decide(offer: Offer): Verdict {
  return rules.find(([, applies]) => applies(offer))![0]
}

/** An outdated command is harmless if a newer message follows it. */
function undoesNewer({ isOutdated, held }: Offer): boolean {
  return isOutdated && !held?.isOnSameTopic
}
