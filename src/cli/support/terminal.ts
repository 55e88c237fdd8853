export { escapeControls, escapeControlsInLines } from '../../admin/api/control-characters.ts'

/** Quotes a word for a shell, if necessary. */
export function shellWord(text: string): string {
  return /[^\w./\\:-]/.test(text) ? `'${text.replaceAll("'", `'\\''`)}'` : text
}
