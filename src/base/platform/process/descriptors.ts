import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'
import { attempt } from '../../util/attempt.ts'

let spare: number | undefined

/** Keeps one file descriptor of the process for `withSpareDescriptor`. */
export function reserveDescriptor(): void {
  spare ??= attempt(() => openSync(devNull, 'r'))
}

/** Frees the reserved descriptor while `run` works. `run` must close what it opens. */
export function withSpareDescriptor<T>(run: () => T): T {
  if (spare !== undefined) closeSync(spare)
  spare = undefined
  try {
    return run()
  } finally {
    reserveDescriptor()
  }
}

/** The part of the reserve of `maxSockets` that is meant for the store. */
export const reservedStoreFiles = 32
let storeFiles = 0

export function countStoreFile(change: 1 | -1): void {
  storeFiles += change
}

/** The open files of stores beyond their reserve. Clients can have so many sockets less. */
export function extraStoreFiles(): number {
  return Math.max(0, storeFiles - reservedStoreFiles)
}

/** An import opens several files at once. */
const descriptorsOfImport = 16

/**
 * For an `import()` in a running broker. Node.js remembers a failed import until the process ends, so it is not tried while
 * descriptors are lacking.
 * @returns a function that gives the module, or rejects with the system's error
 */
export function lazyModule<T>(load: () => Promise<T>): () => Promise<T> {
  let loaded: Promise<T> | undefined
  return async () => {
    if (loaded) return loaded
    checkDescriptors()
    return (loaded = load())
  }
}

function checkDescriptors(): void {
  const held: number[] = []
  try {
    while (held.length < descriptorsOfImport) held.push(openSync(devNull, 'r'))
  } finally {
    for (const descriptor of held) closeSync(descriptor)
  }
}
