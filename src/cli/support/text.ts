import { escapeControls } from '../../admin/api/control-characters.ts'

export { escapeControls, escapeControlsInLines } from '../../admin/api/control-characters.ts'
export { sum } from '../../admin/api/units.ts'
export { shellWord } from '../../base/platform/files/shell-word.ts'
export { bytesText, countText, durationText, plural } from '../../base/util/quantities.ts'

/** The local time of day: `12:03:44`. */
export function clockText(time: Date | string): string {
  return new Date(time).toTimeString().slice(0, 8)
}

/** The first five names. @param total also counts the names that are not given */
export function firstNames(names: readonly string[], total = names.length): string {
  return escapeControls(names.slice(0, 5).join(', ')) + (total > 5 ? ' …' : '')
}
