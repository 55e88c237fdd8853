/** What a step waits for: the call of a function, or a promise. Only files, modules, sockets and threads need a promise. */
export type Wait = ((done: () => void) => void) | Promise<unknown> | void

/** Steps in their order. Unlike an async function, a simulation can run them on its own clock. */
export type Sequence = Generator<Wait, void, void>

/** Runs the steps on the event loop. An error ends the sequence. */
export async function runSequence(sequence: Sequence): Promise<void> {
  for (const wait of sequence) await (typeof wait === 'function' ? new Promise<void>(wait) : wait)
}
