import { ownText } from './own-text.ts'
import type { Remedy } from './remedy.ts'

/** Reason codes (MQTT 5.0, section 2.4). */
export const Reason = {
  success: 0x00,
  grantedQos1: 0x01,
  grantedQos2: 0x02,
  disconnectWithWill: 0x04,
  noMatchingSubscribers: 0x10,
  noSubscriptionExisted: 0x11,
  continueAuthentication: 0x18,
  reauthenticate: 0x19,
  unspecifiedError: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  implementationError: 0x83,
  unsupportedProtocolVersion: 0x84,
  clientIdNotValid: 0x85,
  badUserNameOrPassword: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverBusy: 0x89,
  banned: 0x8a,
  serverShuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  topicFilterInvalid: 0x8f,
  topicNameInvalid: 0x90,
  packetIdInUse: 0x91,
  packetIdNotFound: 0x92,
  receiveMaximumExceeded: 0x93,
  topicAliasInvalid: 0x94,
  packetTooLarge: 0x95,
  messageRateTooHigh: 0x96,
  quotaExceeded: 0x97,
  administrativeAction: 0x98,
  payloadFormatInvalid: 0x99,
  retainNotSupported: 0x9a,
  qosNotSupported: 0x9b,
  useAnotherServer: 0x9c,
  serverMoved: 0x9d,
  sharedSubscriptionsNotSupported: 0x9e,
  connectionRateExceeded: 0x9f,
  maximumConnectTime: 0xa0,
  subscriptionIdsNotSupported: 0xa1,
  wildcardSubscriptionsNotSupported: 0xa2,
} as const
export type Reason = (typeof Reason)[keyof typeof Reason]

/** Reason codes of PUBACK and PUBREC (tables 3-4 and 3-5). */
export const publishReasons: readonly number[] = [0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99]
/** Reason codes of SUBACK (table 3-8). */
export const subscribeReasons: readonly number[] = [0, 1, 2, 0x80, 0x83, 0x87, 0x8f, 0x91, 0x97, 0x9e, 0xa1, 0xa2]
/** Error codes of CONNACK (table 3-1). */
export const connectReasons: readonly number[] = [
  0x80, 0x81, 0x82, 0x83, 0x84, 0x85, 0x86, 0x87, 0x88, 0x89, 0x8a, 0x8c, 0x90, 0x95, 0x97, 0x99, 0x9a, 0x9b, 0x9c,
  0x9d, 0x9f,
]
/** Error codes of a server's DISCONNECT (table 3-10). */
export const disconnectReasons: readonly number[] = [
  0x80, 0x81, 0x82, 0x83, 0x87, 0x89, 0x8b, 0x8d, 0x8e, 0x8f, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97, 0x98, 0x99, 0x9a,
  0x9b, 0x9c, 0x9d, 0x9e, 0x9f, 0xa0, 0xa1, 0xa2,
]

/** Codes to use in CONNACK for those that are only allowed in DISCONNECT. */
export const connackReasons = new Map<Reason, Reason>([
  [Reason.serverShuttingDown, Reason.serverUnavailable],
  [Reason.sessionTakenOver, Reason.serverUnavailable],
])

/** CONNACK return codes of 3.1 and 3.1.1 (table 3.1). */
export const connackCodes = new Map<number, number>([
  [Reason.unsupportedProtocolVersion, 1],
  [Reason.clientIdNotValid, 2],
  [Reason.serverUnavailable, 3],
  [Reason.serverBusy, 3],
  [Reason.useAnotherServer, 3],
  [Reason.serverMoved, 3],
  [Reason.quotaExceeded, 3],
  [Reason.badUserNameOrPassword, 4],
  [Reason.notAuthorized, 5],
  [Reason.banned, 5],
  [Reason.badAuthenticationMethod, 5],
])

/**
 * Replaces an error code that the packet may not contain, as hooks can throw any code [MQTT-3.2.2-8, -3.4.2-1,
 * -3.5.2-1, -3.9.3-2, -3.14.2-1].
 */
export function allowedReason(reasons: readonly number[], reason: number): number {
  return reason >= 0x80 && reasons.includes(reason) ? reason : Reason.notAuthorized
}

const names = new Map<number, string>(Object.entries(Reason).map(([name, code]) => [code, name]))

/** The name of a reason code, for logs: `reasonName(0x8e)` is `sessionTakenOver`. */
export function reasonName(code: number): string {
  return names.get(code) ?? `0x${code.toString(16).padStart(2, '0')}`
}

/** Why the broker refuses a connection, a subscription or a message, or ends a connection. */
export interface Refusal {
  readonly reason: Reason
  /** What is wrong, with the value at fault. */
  readonly message: string
  /** The statement of MQTT that applies. */
  readonly clause?: string | undefined
  readonly facts?: RefusalFacts | undefined
  /**
   * Something is short, such as the disk, the replica, the memory, a node or the space of a recipient. The same message can succeed
   * later, so whoever passes on a stored message keeps it and tries again. So can the same CONNECT, which is refused as
   * `TemporaryRefusals` says. Otherwise the refusal is final.
   */
  readonly isTemporary?: boolean
}

/** What the log and `godwit events` add to a refusal. Clients are never told these facts. */
export interface RefusalFacts {
  /** One of `remedies`. Default: the remedy for the reason code. */
  readonly remedy?: Remedy | undefined
  /** Replaces the message, if the operator may know more than the client. */
  readonly detail?: string | undefined
  /** The topic or filter at fault, as the client has sent it. */
  readonly topic?: string | undefined
  /** The client id of a CONNECT that could not be decoded. */
  readonly client?: string | undefined
  /** The user of a denied log-in. It must be known to exist: an unknown name may be a mistyped password. */
  readonly user?: string | undefined
  /** What the device registry records instead, because anybody may have made the ignored certificate that the log mentions. */
  readonly withoutCertificate?: { readonly detail: string; readonly remedy: Remedy } | undefined
  /** An ordinary restart of a node can cause this temporary rejection of a CONNECT. See `TemporaryRefusals`. */
  readonly mayBeRestart?: boolean | undefined
}

/** An error of the client, with the reason code for the answer and the clause of the standard. */
export class MqttError extends Error implements Refusal {
  override readonly name = 'MqttError'
  /** The reason string for the client. */
  readonly peerMessage: string
  readonly facts: RefusalFacts | undefined
  /** Set by `temporary`. */
  declare readonly isTemporary?: boolean

  /** @param more the reason string if the client must not see the whole message, or facts for the operator */
  constructor(
    readonly reason: Reason,
    readonly clause: string,
    message: string,
    more?: string | RefusalFacts,
  ) {
    super(shortened(message))
    this.peerMessage = typeof more === 'string' ? more : this.message
    this.facts = typeof more === 'string' ? undefined : more
  }

  /** A copy with further facts. Many errors are shared constants, so they never change. */
  with(facts: RefusalFacts): MqttError {
    const copy = new MqttError(this.reason, this.clause, this.message, this.peerMessage)
    return Object.assign(copy, { facts: { ...facts, ...this.facts } }, this.isTemporary && { isTemporary: true })
  }
}

/** For a refusal that ends a connection, or is thrown. */
export function errorOf({ reason, message, facts, isTemporary }: Refusal, clause: string): MqttError {
  const error = new MqttError(reason, clause, message, facts)
  return isTemporary ? temporary(error) : error
}

/** Marks a new error as temporary. Its code does not tell, because hooks and invalid packets cause the same codes. */
export function temporary(error: MqttError): MqttError {
  return Object.assign(error, { isTemporary: true })
}

/** Shortens texts that quote the client, as a reason string has 65,535 bytes at most. */
function shortened(message: string): string {
  return ownText(message.length <= 300 ? message : `${message.slice(0, 200)}…${message.slice(-99)}`)
}

/** A hook of the host program can throw any value. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown))
}

/** Throws when an invariant of the broker does not hold. */
export function assert(condition: boolean, what = 'invariant broken'): asserts condition {
  if (!condition) throw new Error(`godwit bug: ${what}`)
}

/** The result of `run`, or the `MqttError` that it throws. */
export function orRefusal<T>(run: () => T): T | MqttError {
  try {
    return run()
  } catch (error) {
    if (error instanceof MqttError) return error
    throw error
  }
}
