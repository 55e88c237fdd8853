// The command line and the dashboard use this file too, so it imports nothing.

/** In the order in which they advance. An acknowledgement or answer that another node has seen replaces an ending without one. */
export const recipientStates = [
  'waiting',
  'sent',
  'expired',
  'cancelled',
  'refused',
  'acknowledged',
  'answered',
] as const
export type RecipientState = (typeof recipientStates)[number]

/** Why a recipient is in its state, as users read it. */
export const recipientReasons = {
  offline: 'the device is not connected',
  'connection-rejected': "the broker rejected the device's connection",
  'not-subscribed': 'the device connected, but has no subscription that matches the topic',
  'not-permitted': 'the ACL rules do not permit the device to receive the topic, or its subscription was rejected',
  rate: 'the rollout did not reach the device while it was connected, because of the rate limit, a full stage or a pause',
  'earlier-command': 'an earlier command for the device comes first',
  'earlier-question': 'the device has not answered an earlier command on the same answer topic',
  busy: 'the device has not acknowledged earlier messages',
  'qos-0': 'the device has subscribed with QoS 0, so it cannot acknowledge the command',
  'no-acknowledgement': 'the command was sent, but the device has not acknowledged it',
  'no-answer': 'the device has not answered in time; if it subscribes with QoS 0, it may not have received the command',
  'answer-rejected':
    'the broker rejected a message from the device on the answer topic, or the connection that it needed to answer',
  'ambiguous-answer': 'the answer may be older than the command, or belong to another command',
  'error-answer': 'the answer meets the failure condition, or does not meet the success condition',
  'gateway-acknowledged': 'only the gateway has acknowledged the command, so the device may not have received it',
  'nameless-client':
    'a client without a fixed client ID received the command, and may not be the device; if its user has one device, set devices.identifyBy: user',
  superseded: 'a newer message on the same topic would have reached the device first',
  disconnected: 'the client had a generated or empty client ID, and has disconnected',
  'refused-by-device': 'the device returned an error in PUBACK',
  'too-large': "the command is larger than the device's maximum packet size",
  'bad-name': 'the topic needs a user name or client ID that is missing, or contains /, + or #',
  'unnamed-device': 'the device is behind a gateway, so the topic and the answer topic must name it with %d',
  'reserved-topic': 'a device in a tenant cannot use a topic that begins with $',
  'unsupported-gateway':
    'the device reports through a bridge of this broker or another protocol, not through an MQTT client',
  'user-deleted': "the device's user was deleted",
  'beyond-limit': "the device is no longer within the device limit of the command's sender",
  restored:
    'the broker was restored from a backup, and does not know whether the device received or answered the command after that backup',
} as const
export type RecipientReason = keyof typeof recipientReasons

/** The `read` scope hides both conditions. */
interface ReasonContext {
  readonly stopped?: boolean | undefined
  readonly succeedsIf?: string | undefined
  readonly failsIf?: string | undefined
  /** The counts of the devices that the sentence may be about. */
  readonly states?: Partial<Record<RecipientState, number>>
}

/** Some reasons have several causes, and the context tells which one applies. */
export function reasonSentence(reason: RecipientReason, context: ReasonContext): string {
  const { stopped, succeedsIf, failsIf, states } = context
  if (reason === 'no-answer' && states && !states.sent)
    return 'the device or its gateway has acknowledged the command, but the device has not answered in time'
  if (reason === 'no-answer' && states && !states.acknowledged)
    return 'the device has not answered in time; it subscribes with QoS 0, so it may have been asleep and missed the command'
  if (reason === 'rate' && stopped) return 'the rollout stopped at its failure limit before reaching the device'
  if (reason === 'error-answer' && failsIf !== undefined) return 'the answer meets the failure condition'
  if (reason === 'error-answer' && succeedsIf !== undefined) return 'the answer does not meet the success condition'
  // A broker of a later release may know more reasons.
  return recipientReasons[reason] ?? reason
}

/**
 *   open          the state can still advance
 *   succeeded     the device has acknowledged the command; or has answered it, if the command expects an answer
 *   unconfirmed   the command was sent with QoS 0 or to a gateway, and expects no answer; or its answer is ambiguous;
 *                 or a selection has reached a nameless client; or a restore has lost the outcome
 *   failed        all other endings
 */
export const recipientResults = ['open', 'succeeded', 'unconfirmed', 'failed'] as const
export type RecipientResult = (typeof recipientResults)[number]

/** What users see first of a recipient. `statusOf` derives it. */
export const recipientStatuses = [
  'waiting',
  'sent',
  'delivered',
  'succeeded',
  'failed',
  'unconfirmed',
  'not-sent',
] as const
export type RecipientStatus = (typeof recipientStatuses)[number]

export const commandLimits = {
  payloadBytes: 256 * 1024,
  /** A longer answer is cut. */
  answerBytes: 16 * 1024,
  /** A longer progress report is cut. */
  reportBytes: 1024,
  /** A longer message meets no condition, because conditions are evaluated without pauses. */
  testedBytes: 256 * 1024,
  conditionChars: 2000,
  namedDevices: 10_000,
  /** The sentences in `incomplete`, and the length of each. */
  incompleteSentences: 5,
  incompleteChars: 400,
  expiresSeconds: 30 * 86_400,
  waitSeconds: 300,
  /** How long a finished command is kept. */
  keptSeconds: 7 * 86_400,
} as const
