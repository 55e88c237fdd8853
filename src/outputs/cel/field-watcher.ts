/** A field or element that an expression needs, and the message does not have. */
export interface MissedField {
  /** As it is written in the expression, such as `payload.gps.lat` or `levels[3]`. Ends with the first part that is missing. */
  readonly path: string
  /** `path` without its last part. */
  readonly parent: string
  /** The name or index that was looked for. */
  readonly key: unknown
  /** The value of `parent`: a map, a list or null. */
  readonly container: unknown
}

/** Called for each access, so also several times for one message. Not called inside `has()`, for `.?` or before `orValue()`. */
export interface FieldWatcher {
  missed(field: MissedField): void
  found?(path: string): void
}

let current: FieldWatcher | undefined

/** Tells the watcher about the fields that expressions read while `run` runs, also those inside a sink. */
export function watchingFields<T>(watcher: FieldWatcher, run: () => T): T {
  const outer = current
  current = watcher
  try {
    return run()
  } finally {
    current = outer
  }
}

export const fieldWatcher = (): FieldWatcher | undefined => current
