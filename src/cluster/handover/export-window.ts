/**
 * Limit of what all exports together have sent, and their receivers have not reported as received. It is far below
 * `LinkLimits.unsentBytes`, at which the link is closed.
 */
const maxBytes = 64 * 1024 * 1024

interface WaitingExport {
  pump(): void
}

/** Limits the memory of exports that run at the same time. Those that find it full continue in the order in which they stopped. */
export class ExportWindow {
  bytes = 0
  readonly waiting = new Set<WaitingExport>()

  get isFull(): boolean {
    return this.bytes >= maxBytes
  }

  /** Must not be called while a message is delivered. */
  resume(): void {
    for (const next of this.waiting) {
      if (this.isFull) return
      this.waiting.delete(next)
      next.pump()
    }
  }
}
