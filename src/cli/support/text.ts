export { sum } from '../../admin/api/units.ts'
export { bytesText, countText, durationText, plural } from '../../base/util/quantities.ts'

/** The local time of day: `12:03:44`. */
export function clockText(time: Date | string): string {
  return new Date(time).toTimeString().slice(0, 8)
}
