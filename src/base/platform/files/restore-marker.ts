import { decodeText } from './read-file.ts'

/** A file in the data directory: see `Recovered.restoreMarker`. */
export const restoreMarkerName = 'restored'
/** The empty file that the restore of a replica creates. Its name tells a later start that the store is not from a backup. */
export const replicaMarkerName = 'restored-replica'

/** The content of the file. It is empty unless the operator has chosen the gap. */
export function restoreMarkerText(streamGap: number | undefined): string {
  return streamGap === undefined ? '' : `stream-gap=${streamGap}\n`
}

/**
 * Operators also write the file by hand. Any other content, such as a date, must not make the gap small.
 * @throws EncodingError
 */
export function streamGapIn(bytes: Buffer): number | undefined {
  const digits = /^stream-gap *= *([1-9]\d{0,8})$/i.exec(decodeText(bytes).trim())?.[1]
  return digits === undefined ? undefined : Number(digits)
}
