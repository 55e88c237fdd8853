import { Option, type Command } from 'commander'
import { flagParser } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { escapeControls, escapeControlsInLines } from '../text.ts'
import { endpointUrl, type Endpoint } from './endpoint.ts'
import { parseFormat, payloadNeeds, type Format } from './format.ts'
import { prettyJson } from './json-text.ts'
import { jsonLine, type ReceivedMessage } from './message.ts'

/** The values of `outputFlags`, by commander's names. */
export interface OutputFlags {
  readonly format?: Format
  readonly json?: true
  readonly pretty?: true
  readonly verbose?: true
  readonly newline: boolean
}

/** Adds the flags that say how to print messages. */
export function outputFlags(command: Command): Command {
  return command
    .optionsGroup('Output:')
    .option('-v, --verbose', 'print the topic before the payload')
    .option('-F, --format <format>', 'output format, such as "%t %p"; see below; overrides -v', flagParser(parseFormat))
    .addOption(new Option('--json', 'print each message as a line of JSON').conflicts(['format', 'verbose']))
    .option('--pretty', 'indent the JSON of --json and of the formats %j and %J')
    .option('-N, --no-newline', 'do not print a newline after each message')
}

export const formatHelp = `
Format: %t topic, %p payload, %x and %X payload in hexadecimal (%.2:x in groups: 18:83), %l payload size, %q QoS,
  %f and %d payload as a 4- or 8-byte floating-point number, %r retain flag, %m packet ID, %I and %U time of arrival,
  @Y @m @d @H @M @S @N and other parts of it, as in strftime, %j and %J JSON with the payload as text or as JSON,
  %A %C %D %E %F %P %R %S properties (mqttv5), %% \\n \\t \\0. Widths as in printf: %-20t, %5l.

On a terminal, control characters in messages are printed as escapes such as \\u001b. Piped output is unchanged.`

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
        if (value === undefined) note(io, `the message on ${message.topic} is not ${payloadNeeds[field]}`)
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

/**
 * Shows the last message of each topic on a line of its own, in the order in which the topics appeared.
 * Topics for which the terminal has no line share its last one.
 */
export function watchPrinter(print: Printer, endpoint: Endpoint): Printer {
  const lines = new Map<string, number>()
  // Clears the screen.
  let header = `\x1b[2J\x1b[HBroker: ${escapeControls(endpointUrl(endpoint))}\n`
  return (message) => {
    const text = print(message)
      .toString()
      .replace(/\n$/, '')
      .replace(/[\r\n]/g, ' ')
    const line = lines.getOrInsertComputed(message.topic, () => lines.size + 2)
    // Erases the line, and turns wrapping off while it is written.
    const drawn = `${header}\x1b[${line};1H\x1b[2K\x1b[?7l${text}\x1b[?7h\x1b[${lines.size + 2};1H`
    header = ''
    return drawn
  }
}
