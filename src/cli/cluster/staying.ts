import { type Io, note } from '../io.ts'
import { escapeControls } from '../terminal.ts'

/** Part of the answers to leave and drain. */
export interface Staying {
  /** Addresses of queues and streams. */
  readonly sources?: readonly string[]
}

export function noteStaying({ sources = [] }: Staying, io: Io): void {
  for (const address of sources)
    note(
      io,
      `${escapeControls(address)} stays on the node: its messages are not available until the node is started again`,
    )
}
