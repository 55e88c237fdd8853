import { escapeControls, escapeControlsInLines } from '../terminal.ts'
import { payloadNeeds, type Format } from './format.ts'
import { prettyJson } from './json-text.ts'
import { jsonLine, type ReceivedMessage } from './message.ts'

export interface PrinterSettings {
  readonly json: boolean
  readonly format: Format | undefined
  /** Indent JSON. */
  readonly pretty: boolean
  /** The topic in front. */
  readonly verbose: boolean
  /** No newline after each message. */
  readonly bare: boolean
  /** Escape control characters of clients. A pipe gets the original bytes. */
  readonly terminal: boolean
}

/** What to write for a message. */
export type Printer = (message: ReceivedMessage) => Buffer | string

/** @param onMismatch called for messages that do not fit the format; the other parts of it are still printed */
export function createPrinter(settings: PrinterSettings, onMismatch: (text: string) => void): Printer {
  const { json, format, pretty, verbose, bare, terminal } = settings
  const newline = bare ? '' : '\n'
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
          onMismatch(`the message on ${escapeControls(message.topic)} is not ${payloadNeeds[field]}`)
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
