import type { Lsn } from '../store/port.ts'
import { type AdaptiveWindow, startWindow } from './adaptive-window.ts'
import type { MemoryAccount } from './message-memory.ts'
import type { TimingWheel } from './wheel.ts'

/** The receive maximum of a client that states none (MQTT 5.0, 3.1.2.11.3). */
const defaultReceiveMaximum = 65_535

/** What a session needs only to send messages. It is a separate object, so that a sleeping session has none. */
export class SendState {
  /** The normal number of messages in flight to the client: the smaller of its receive maximum and our own limit. */
  window = 0
  /** The window does not shrink below this. */
  leastWindow = 0
  receiveMaximum = 0
  adaptiveWindow: AdaptiveWindow | undefined = undefined
  memoryAccount: MemoryAccount | undefined = undefined
  /** The record that is being read from the disk; 0: none. */
  fetchingLsn: Lsn = 0

  /** For a new connection. @returns false for a client with a receive maximum, which has chosen its window */
  begin(receiveMaximum: number, inflightMessages: number): boolean {
    const isPaced = receiveMaximum === defaultReceiveMaximum
    this.receiveMaximum = receiveMaximum
    this.window = Math.min(receiveMaximum, inflightMessages)
    this.leastWindow = isPaced ? Math.min(startWindow, this.window) : this.window
    return isPaced
  }

  /** For the client, messages that it has not acknowledged still count against its receive maximum [MQTT-3.3.4-9]. */
  giveUp(packetIds: number): void {
    this.receiveMaximum = Math.max(1, this.receiveMaximum - packetIds)
    this.window = Math.min(this.window, this.receiveMaximum)
    this.leastWindow = Math.min(this.leastWindow, this.window)
  }

  stopAdapting(wheel: TimingWheel): void {
    if (this.adaptiveWindow !== undefined) wheel.cancel(this.adaptiveWindow)
    this.adaptiveWindow = undefined
  }
}
