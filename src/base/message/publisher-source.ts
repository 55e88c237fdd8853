// The dead letter of a message that was never published has no recipient, so it names its publisher as its source: `$delayed/USER`
// or `$denied/USER`. An earlier release finds no destination with such an address, and keeps the letter. The dashboard uses this
// file too, so it imports nothing.

const delayedPrefix = '$delayed/'
const deniedPrefix = '$denied/'

/** For a delayed message that was refused when it was due. @param user the name of the publisher; empty: it has none */
export function delayedSource(user: string): string {
  return delayedPrefix + user
}

/** For a message that was denied, and acknowledged because MQTT 3 cannot report that. */
export function deniedSource(user: string): string {
  return deniedPrefix + user
}

/** @param source of a dead letter that is not that of a session */
export function isDeniedSource(source: string): boolean {
  return source.startsWith(deniedPrefix)
}

/** @param source as for `isDeniedSource` */
export function isPublisherSource(source: string): boolean {
  return source.startsWith(delayedPrefix) || isDeniedSource(source)
}
