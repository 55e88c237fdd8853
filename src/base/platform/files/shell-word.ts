/** A backslash separates the parts of a path on Windows, and is an escape elsewhere. */
const plainWord = process.platform === 'win32' ? /^[\w./:\\-]+$/ : /^[\w./:-]+$/

/** Quotes a word for a shell, if necessary. */
export function shellWord(text: string): string {
  return plainWord.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`
}
