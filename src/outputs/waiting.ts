import type { BufferDefinition, LoadedOutput } from './definition.ts'
import type { Sink } from './sink.ts'

/** An output that has no target, and only fills its buffer. @param why it is blocked; undefined: it is about to get one */
export function waitingOutput(buffer: BufferDefinition, kind: string, why?: string): LoadedOutput {
  const sink: Sink = {
    window: 1,
    open: (done) => why !== undefined && done({ type: 'blocked', why }),
    // It never opens, so only previews ask for a batch.
    batch: () => ({ isFull: false, add() {}, send() {}, preview: () => (why === undefined ? [] : [why]) }),
    close() {},
  }
  return { ...buffer, kind, to: '', when: undefined, batch: 1, fingerprint: why ?? '', createSink: () => sink }
}
