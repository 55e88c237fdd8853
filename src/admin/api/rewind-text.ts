// How the dashboard and the command line say what a rewind does.

import type { RewindEffect } from './outputs.ts'

/** @param many writes a number with its noun */
export function rewindText(
  { kind, repeatedMessages, repeatedRows, skippedUnsent }: RewindEffect,
  many: (count: number, noun: string) => string,
): string {
  const parts: string[] = []
  const messages = many(repeatedMessages, 'message')
  if (repeatedMessages > 0 && kind !== 'postgres') parts.push(`This resends up to ${messages}.`)
  else if (repeatedMessages > 0) {
    const rows = repeatedRows === undefined ? `the rows of ${messages}` : `up to ${many(repeatedRows, 'row')}`
    parts.push(`This inserts ${rows} again, and does not delete any rows.`)
  }
  if (skippedUnsent > 0)
    parts.push(`This skips ${many(skippedUnsent, 'unsent message')}, which the target will never receive.`)
  return parts.join(' ') || 'This does not resend or skip any messages.'
}
