import type { Device, DeviceName } from '../devices/device.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { RecipientReason, RecipientResult, RecipientState, RecipientStatus } from './states.ts'

/** What a sender decides. `%u`, `%c` and `%d` in the topics stand for the user, the client id and the device, and `%%` for a percent sign. */
export interface CommandDraft {
  /** As the devices see it, so without the prefix of a tenant. */
  readonly topic: string
  readonly payload: Uint8Array
  readonly expiresSeconds: number
  readonly expectsAnswer: boolean
  /** The device's next message that matches this filter is its answer. Undefined: only correlation data identifies an answer. */
  readonly answerTopic: string | undefined
  /** A CEL condition. Messages that do not meet it are no answer. */
  readonly answerIf?: string | undefined
  /** A CEL condition. An answer that does not meet it is a failure. */
  readonly succeedsIf?: string | undefined
  /** A device fails if it has not answered this long after the sending, or after its acknowledgement. */
  readonly answerWithinSeconds?: number | undefined
  /** The command cancels itself when so many recipients have failed. */
  readonly stopAfter?: { readonly amount: number; readonly isPercent: boolean } | undefined
  readonly devicesPerMinute: number | undefined
  /** Describes the selection for people, such as `group=pumps`. */
  readonly selection: string
  /** The sender has not named the recipients, so a nameless client need not be the device. A command of 0.7.0 lacks it. */
  readonly isSelection?: boolean | undefined
  /** Sentences that say why the selection may lack devices, within the bounds of `commandLimits`. */
  readonly incomplete: readonly string[]
  /** Devices are known or likely to be missing from the selection. */
  readonly isMissingDevices: boolean
  /** The token or person whose share of the memory the command takes. Undefined for a command of 0.6.0. */
  readonly sender?: string | undefined
  /** Repeats of a request have the same key and the same fingerprint. */
  readonly idempotency: { readonly key: string; readonly fingerprint: string } | undefined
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
}

export interface Progress extends Marks {
  readonly state: RecipientState
  /** An expired or cancelled recipient keeps the reason for which it was waiting. */
  readonly reason: RecipientReason | undefined
  readonly result: RecipientResult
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

/** Collects the recipients of a new command, in a compact form. */
export interface RecipientSet {
  readonly size: number
  /** Add each device once. */
  add(device: Device): void
}

export interface CommandRefusal {
  /** `invalid`: the text begins with the name of a field. `key-reused`: another request had the idempotency key. */
  readonly kind: 'invalid' | 'key-reused' | 'full'
  readonly text: string
}

/** The commands of the cluster, as the admin API uses them. */
export interface CommandList {
  /** `olderNodes`: the reachable nodes of 0.7.0. */
  readonly admissions: { readonly olderNodes: readonly string[] }
  /** Checks what does not depend on the recipients. @returns the earlier command if the draft repeats its request */
  check(draft: CommandDraft): Command | CommandRefusal | undefined
  newRecipients(): RecipientSet
  /** Checks that a recipient can get the command, and stores nothing. */
  checkRecipients(draft: CommandDraft, recipients: RecipientSet): Steps<CommandRefusal | undefined>
  /** Stores a command with all its recipients, or nothing. It repeats `check`. Await `whenConfirmed` before answering the sender. */
  accept(draft: CommandDraft, recipients: RecipientSet): Steps<Command | CommandRefusal>
  /** Nothing more is sent. A recipient that already has the command can still acknowledge and answer it. A `stop` becomes `handled`. */
  cancel(id: string): void
  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had some time for it. */
  whenConfirmed(then: () => void): void
  get(id: string): Command | undefined
  /** The number of commands. */
  readonly size: number
  /** The latest first. @param beforeId only earlier commands */
  latest(count: number, beforeId?: string): Command[]
  /** Fast enough to be called for each command of a page. */
  countsOf(command: Command): CommandCounts
  /** Visits the recipients in the order of their index. @param leastIndex earlier ones may be left out */
  visit(
    command: Command,
    visitor: (name: RecipientName, progress: Progress, index: number) => void,
    leastIndex?: number,
  ): Steps<void>
  /** Visits the recipients with these keys in all commands, also in finished ones, which have no index. */
  visitDevice(
    keys: DeviceKeys,
    visitor: (name: RecipientName, progress: Progress, recipient: Recipient) => void,
  ): Steps<void>
  answerOf(recipient: Recipient): CommandAnswer | undefined
  /** Calls `then` once, when no recipient is open or the command is gone. @returns a function that ends the wait */
  whenFinished(command: Command, then: () => void): () => void
}

/** The commands of the cluster, as their delivery uses them. */
export interface OpenRecipients {
  /** Whether any recipient is open. A field, because each connect and subscription reads it. */
  readonly hasOpen: boolean
  /** False: `openFor` and `lateFor` find nothing. */
  readonly hasOpenOrLate: boolean
  /** The open recipients of a connection, the oldest command first. @param isWanted selects by the topic with its placeholders */
  openFor(keys: DeviceKeys, isWanted?: (topic: string) => boolean): readonly Recipient[]
  /** The recipients of a connection that have ended without their answer, which may still come. */
  lateFor(keys: DeviceKeys): readonly Recipient[]
  /** Whether `openFor` has this recipient. */
  isOpenFor(recipient: Recipient, keys: DeviceKeys): boolean
  nameOf(recipient: Recipient): RecipientName | undefined
  progressOf(recipient: Recipient): Progress
  /** Records what this node has seen. An earlier state than the present one is ignored. */
  advance(recipient: Recipient, state: RecipientState, reason?: RecipientReason): void
  /** For a recipient to which the command was sent. */
  mark(recipient: Recipient, mark: keyof Marks): void
  /** Writes the new states in the next turn, and not with the next batch. */
  writeSoon(): void
  answered(recipient: Recipient, payload: Uint8Array, reason?: RecipientReason): void
  /** Calls the listener when `openFor` or `lateFor` has all recipients of a new command, also one from another node or from the store. */
  onOpened(listener: (command: Command) => void): void
}
