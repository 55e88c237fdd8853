import { Reason, reasonName, type RefusalFacts } from '../base/message/reason.ts'

export interface CloseOptions extends RefusalFacts {
  /** The server to which an MQTT 5 client should connect instead. */
  readonly serverReference?: string | undefined
  /** The same CONNECT can succeed later. Default: whether the reason is one of `temporaryReasons`. */
  readonly isTemporary?: boolean
}

/** These codes describe the state of the broker, and no fault of the client. */
const temporaryReasons: readonly Reason[] = [
  Reason.serverUnavailable,
  Reason.serverBusy,
  Reason.serverShuttingDown,
  Reason.sessionTakenOver,
  Reason.quotaExceeded,
  Reason.useAnotherServer,
  Reason.serverMoved,
]

/** The broker has closed a connection with a reason code. */
export class ClosedByBroker extends Error {
  readonly isTemporary: boolean

  constructor(
    readonly reason: Reason,
    readonly why: string | undefined,
    readonly facts?: CloseOptions,
  ) {
    // A stack trace takes longer than the rest of a disconnect.
    const { stackTraceLimit } = Error
    Error.stackTraceLimit = 0
    super(`sent away: ${reasonName(reason)}`)
    Error.stackTraceLimit = stackTraceLimit
    this.isTemporary = facts?.isTemporary ?? temporaryReasons.includes(reason)
  }
}
