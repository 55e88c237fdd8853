// The dead letter of a delayed message has no recipient yet, so it names `$delayed/USER` as its source. A command of 0.7.0
// finds no destination with that address, and keeps the letter. The dashboard uses this file too, so it imports nothing.

const prefix = '$delayed/'

/** @param user the name of the publisher; empty: it has none */
export function delayedSource(user: string): string {
  return prefix + user
}

/** @param source of a dead letter that is not that of a session */
export function isDelayedSource(source: string): boolean {
  return source.startsWith(prefix)
}
