import { type Io, note } from '../io.ts'
import { escapeControls, escapeControlsInLines } from '../terminal.ts'
import { payloadNeeds } from './format.ts'
import { prettyJson } from './json-text.ts'
import { jsonLine, type ReceivedMessage } from './message.ts'
import type { OutputFlags } from './output.ts'

/** What to write for a message. */
export type Printer = (message: ReceivedMessage) => Buffer | string

/**
 * On a terminal it escapes control characters; a pipe gets the original bytes. A message that does not fit a field of the
 * format gets a note, and its other fields are printed.
 */
export function printerFor(flags: OutputFlags, io: Io): Printer {
  const { json, format, pretty, verbose } = flags
  const terminal = io.stdout.isTTY
  const newline = flags.newline ? '\n' : ''
  const show = (value: string | Buffer): string | Buffer => (terminal ? escapeControlsInLines(value.toString()) : value)
  // JSON has no C0 controls. The others occur only in its strings, where their escapes are valid JSON.
  if (json)
    return (message) => {
      const text = pretty ? prettyJson(jsonLine(message)) : jsonLine(message)
      return (terminal ? escapeControlsInLines(text) : text) + newline
    }
  if (format) {
    return (message) => {
      const pieces: (string | Buffer)[] = []
      for (const { format: formatPart, isFromClient, field = '' } of format.parts) {
        const formatted = formatPart(message)
        const value =
          pretty && formatted !== undefined && /[jJ]/.test(field) ? prettyJson(formatted.toString()) : formatted
        if (value === undefined)
          note(io, `the message on ${escapeControls(message.topic)} is not ${payloadNeeds[field]}`)
        else pieces.push(isFromClient ? show(value) : value)
      }
      return joined([...pieces, newline])
    }
  }
  // As mosquitto_sub: an empty payload shows as (null) beside its topic, and as nothing at all without one.
  if (verbose) {
    return ({ topic, payload }) => {
      const name = terminal ? escapeControls(topic) : topic
      return payload.length === 0 ? `${name} (null)${newline}` : joined([name, ' ', show(payload), newline])
    }
  }
  return ({ payload }) => (payload.length === 0 ? '' : joined([show(payload), newline]))
}

function joined(pieces: readonly (string | Buffer)[]): Buffer | string {
  if (pieces.every((piece) => typeof piece === 'string')) return pieces.join('')
  return Buffer.concat(pieces.map((piece) => (typeof piece === 'string' ? Buffer.from(piece) : piece)))
}
