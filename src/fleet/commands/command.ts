import type { DeviceName } from '../devices/device.ts'
import type { RecipientReason, RecipientResult, RecipientState, RecipientStatus } from './states.ts'

/** What a sender decides. `%u`, `%c` and `%d` in the topics stand for the user, the client id and the device, and `%%` for a percent sign. */
export interface CommandDraft {
  /** Operators can use it in place of the id. */
  readonly name?: string | undefined
  /** As the devices see it, so without the prefix of a tenant. */
  readonly topic: string
  readonly payload: Uint8Array
  readonly expiresSeconds: number
  readonly expectsAnswer: boolean
  /** The device's next message that matches this filter is its answer. Undefined: only correlation data identifies an answer. */
  readonly answerTopic: string | undefined
  /** A CEL condition. Messages that do not meet it are no answer. */
  readonly answerIf?: string | undefined
  /** A CEL condition. Without `failsIf`, an answer that does not meet it is a failure. */
  readonly succeedsIf?: string | undefined
  /** A CEL condition. An answer that meets neither it nor `succeedsIf` is a progress report. */
  readonly failsIf?: string | undefined
  /** A device fails if it has not answered this long after its acknowledgement, or after the sending with QoS 0. */
  readonly answerWithinSeconds?: number | undefined
  /** The command cancels itself when so many recipients have failed. */
  readonly stopAfter?: { readonly amount: number; readonly isPercent: boolean } | undefined
  /** The most devices in one stage. */
  readonly maxInProgress?: number | undefined
  readonly devicesPerMinute: number | undefined
  /** Describes the selection for people, such as `group=pumps`. */
  readonly selection: string
  /** The IDs of the commands that this one continues. */
  readonly failedIn?: string | undefined
  readonly remainingIn?: string | undefined
  /** The sender has not named the recipients, so a nameless client need not be the device. A command of 0.7.0 lacks it. */
  readonly isSelection?: boolean | undefined
  /** Sentences that say why the selection may lack devices, within the bounds of `commandLimits`. */
  readonly incomplete: readonly string[]
  /** Devices are known or likely to be missing from the selection. */
  readonly isMissingDevices: boolean
  /** The token or person whose share of the memory the command takes. Undefined for a command of 0.6.0. */
  readonly sender?: string | undefined
  /** Identifies the device limit of the sender. Undefined: it had none. */
  readonly owner?: string | undefined
  /** Repeats of a request have the same key and the same fingerprint. */
  readonly idempotency: { readonly key: string; readonly fingerprint: string } | undefined
}

/** What pausing, resuming and stopping have changed. */
export interface Control {
  /** Each pause and resume raises it, to at least the Unix time. */
  readonly revision: number
  readonly isPaused: boolean
  /** The cancellation is a stop that a resume can undo, so its endings are not stored before the expiry. */
  readonly isRevocable: boolean
  /** How many devices had the command each time its stages restarted, the latest last. */
  readonly restarts: readonly number[]
  /** The failures and unknown outcomes at the latest restart, which no longer count against the limit. */
  readonly failed: number
  readonly unknown: number
}

/** Times are Unix times in milliseconds. */
export interface Command extends CommandDraft {
  /** Unique in the cluster and safe in a URL. A later command has a greater id. */
  readonly id: string
  readonly createdMs: number
  readonly expiresMs: number
  readonly cancelledMs: number | undefined
  /** `stopAfter` has caused the cancellation. `handled`: somebody has reacted to that, which ends the alarm. */
  readonly stop?: 'new' | 'handled' | undefined
  readonly control?: Control | undefined
  /** The command was unfinished in a backup that has been restored. `open`: it could still be sent, at least after a resume. */
  readonly atBackup?: 'open' | 'cancelled' | undefined
  /** A recipient `isByTopic`. */
  readonly usesGateways?: boolean | undefined
  /** The number of its recipients. */
  readonly size: number
}

export interface RecipientName extends DeviceName {
  /** No client id of the user was known, so a client of the user with any id is the recipient. */
  readonly isAnyClient: boolean
  /** The device has no connection of its own, so its gateway gets the command. */
  readonly isByTopic: boolean
}

export interface CommandAnswer {
  readonly payload: Uint8Array
  readonly isCut: boolean
}

/** What has happened to a command since it was sent. */
export interface Marks {
  /** An answer that another command has got may have been meant for this one. */
  readonly isContested: boolean
  /** A newer message on the topic has followed, so the command is repeated only together with such a message. */
  readonly isOvertaken: boolean
  /** The broker has rejected a message on the answer topic, or a connection of the device. See `causeOf`. */
  readonly isRejected: boolean
}

export interface Progress extends Marks {
  readonly state: RecipientState
  /** An expired or cancelled recipient keeps the reason for which it was waiting. */
  readonly reason: RecipientReason | undefined
  readonly result: RecipientResult
  /** The result `failed` is in doubt, because the device may have succeeded between a backup and its restore. */
  readonly isRestored: boolean
  /** When the state was reached. */
  readonly atMs: number
}

/** One device of one command. */
export interface Recipient {
  readonly command: Command
  /** Its position among the recipients of the command. */
  readonly index: number
}

/** The devices for which a connection stands, each as a `deviceKey`. */
export interface DeviceKeys {
  readonly key?: string | undefined
  readonly userKey?: string | undefined
  /** The key of its user, of which it takes only the recipients with `isAnyClient`. */
  readonly anyClientKey?: string | undefined
  /** A device whose gateway the connection is. Only this key finds the recipients with `isByTopic`. */
  readonly topicKey?: string | undefined
}

export interface CommandCounts {
  readonly statuses: Record<RecipientStatus, number>
  readonly states: Record<RecipientState, number>
  readonly results: Record<RecipientResult, number>
  readonly reasons: Partial<Record<RecipientReason, number>>
}

export interface CommandRefusal {
  /** `invalid`: the text begins with the name of a field. `key-reused`: another request had the idempotency key. */
  readonly kind: 'invalid' | 'key-reused' | 'full'
  readonly text: string
}
