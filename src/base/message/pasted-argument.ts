// The dashboard uses this file too, so it imports nothing.

/** Keeps a remedy within the 400 characters that the device registry stores, so that no command is cut. */
const maxValueChars = 96

/**
 * A leading hyphen would be read as an option. Quotes and backslashes cannot be escaped safely, because the JSON log escapes them
 * again, and shells differ. Invisible characters would hide what the command does.
 */
const unsafe = /^-|['"\\\u2018-\u201f\p{C}\p{Zl}\p{Zp}]/u

/** A shell-quoted argument for a suggested command. Undefined if the value, which a client may have chosen, is unsafe to paste. */
export function pastedArgument(value: string | undefined): string | undefined {
  if (!value || value.length > maxValueChars || unsafe.test(value)) return undefined
  return /^[\w./-]+$/.test(value) ? value : `'${value}'`
}
