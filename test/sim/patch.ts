import { SimDisk } from './disk.ts'

/** A search of this length needs no better first seed. */
const quickSeeds = 10

/** Replaces a method with `make(original)`. Returns a function that restores it. */
export function patch<T extends object, K extends keyof T>(
  prototype: T,
  name: K,
  make: (original: T[K]) => T[K],
): () => void {
  const original = prototype[name]
  prototype[name] = make(original)
  return () => void (prototype[name] = original)
}

/**
 * Runs seeds until one fails with a message that matches `rule`. Returns the last failure.
 * @param firstSeed a seed that is known to find the bug. If it no longer does, the search continues and prints the next one.
 */
export function searchFailure(rule: RegExp, seeds: number, run: (seed: number) => unknown, firstSeed = 0): string {
  let last = `nothing in ${seeds} seeds`
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++)
    try {
      run(seed)
    } catch (fault) {
      last = `seed ${seed}: ${String(fault)}`
      if (!rule.test(last)) continue
      if (seed >= firstSeed + quickSeeds) process.stdout.write(`The first seed ${seed} would shorten this search.\n`)
      break
    }
  return last
}

/** Makes all simulated disks report each sync of a file as complete without doing it. @param folder only for its files */
export function skipSyncs(folder = ''): () => void {
  return patch(
    SimDisk.prototype,
    'open',
    (open) =>
      function (this: SimDisk, name, create) {
        const file = open.call(this, name, create)
        if (!name.startsWith(folder)) return file
        // An empty read ends later, as a sync does.
        file.sync = (done) => file.read(Buffer.alloc(0), 0, () => done(undefined))
        return file
      },
  )
}
