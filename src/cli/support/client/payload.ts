import { readFileSync, statSync } from 'node:fs'
import { Option, type Command } from 'commander'
import { lineBatches, wholeInput } from '../input.ts'
import { usageError, type Io } from '../io.ts'
import { readWith } from '../read-file.ts'
import { maxPacketBytes } from './publisher.ts'

/** The values of `payloadFlags`, by commander's names. */
export interface PayloadFlags {
  readonly message?: string
  readonly file?: string
  readonly stdinLine?: true
  readonly stdinFile?: true
  readonly nullMessage?: true
}

/** Adds the flags that say what to send, which exclude each other. @param hasLines the command can send several messages */
export function payloadFlags(command: Command, hasLines = true): Command {
  const sources = [
    new Option('-m, --message <text>', 'send this text'),
    new Option('-f, --file <file>', 'send the contents of a file'),
    ...(hasLines ? [new Option('-l, --stdin-line', 'send each line of stdin as a message')] : []),
    new Option('-s, --stdin-file', 'send all of stdin as one message'),
    new Option('-n, --null-message', 'send an empty message'),
  ]
  for (const source of sources) {
    const others = sources.filter((other) => other !== source)
    command.addOption(source.conflicts(others.map((other) => other.attributeName())))
  }
  return command
}

/** Undefined: the payloads are the lines of stdin. */
export async function singlePayload(flags: PayloadFlags, io: Io): Promise<Buffer | undefined> {
  const payload = await wholePayload(flags, io)
  if (payload === undefined && !flags.stdinLine)
    throw usageError('specify a message: -m TEXT, -f FILE, -l (lines of stdin), -s (all of stdin) or -n (empty)')
  return payload
}

/** Undefined: no flag names a single payload. */
export async function wholePayload(flags: PayloadFlags, io: Io): Promise<Buffer | undefined> {
  if (flags.message !== undefined) return Buffer.from(flags.message)
  if (flags.nullMessage) return Buffer.alloc(0)
  if (flags.stdinFile) return wholeInput(io.stdin)
  return flags.file === undefined ? undefined : readWith(flags.file, readPayload)
}

/** The lines of stdin, in batches. `ended` closes stdin, which would keep the process running. */
export function stdinLines(io: Io, ended: AbortSignal): AsyncGenerator<readonly Buffer[]> {
  ended.addEventListener('abort', () => io.stdin.destroy())
  return lineBatches(io.stdin)
}

function readPayload(file: string): Buffer {
  // Checked before reading, because Node cannot read files of 2 GiB.
  const { size } = statSync(file)
  if (size > maxPacketBytes) throw new Error(`it is ${size} bytes, but an MQTT packet is limited to ${maxPacketBytes}`)
  return readFileSync(file)
}
