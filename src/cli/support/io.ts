import { Writable, type Readable } from 'node:stream'
import { isJournal, severities, withPriority } from './journal.ts'
import { escapeControls, escapeControlsInLines } from './text.ts'

/** The parts of the process that commands use. Tests replace them. */
export interface Io {
  readonly stdin: Readable & { readonly isTTY?: boolean | undefined; setRawMode?(raw: boolean): unknown }
  /** Data. */
  readonly stdout: OutputStream
  /** Notes, progress and errors. */
  readonly stderr: OutputStream
  readonly env: Readonly<Record<string, string | undefined>>
  /** Command that starts godwit, for examples to paste: `npx godwit`. */
  readonly invocation: string
  /** Other code runs in the same process, so `start` leaves the garbage collector as it is. */
  readonly sharesProcess?: true
  /** Whether a directory has a broker's data. */
  readonly containsStore: (directory: string) => boolean
  /** Calls `run` at each signal, until the returned function is called. */
  onSignal(signal: Signal, run: () => void): () => void
  /** Ends the process at once; only for a second signal. */
  exit(code: Exit): void
}
export type OutputStream = Writable & {
  readonly isTTY?: boolean | undefined
  readonly columns?: number | undefined
  readonly fd?: number
}
export type Signal = 'SIGINT' | 'SIGTERM' | 'SIGHUP'

/** Exit codes, the same for every command. */
export const Exit = {
  ok: 0,
  failure: 1,
  usage: 2,
  config: 3,
  /** The data directory cannot be used. The same code as `config`; the message shows the difference. */
  data: 3,
  notFound: 4,
  /** The broker refused the request. */
  refused: 5,
  timeout: 27,
  interrupted: 130,
} as const
export type Exit = (typeof Exit)[keyof typeof Exit]

/** What the help says of each. */
export const exitMeanings: Record<Exit, string> = {
  0: 'success',
  1: 'failure',
  2: 'wrong arguments',
  3: 'invalid configuration, or an unusable data directory or token file',
  4: 'not found',
  5: 'rejected by the broker, or not authorized',
  27: 'timed out',
  130: 'interrupted',
}

/** An error that users can correct. Only its message is printed; an empty one prints nothing. */
export class CliError extends Error {
  override readonly name = 'CliError'
  constructor(
    readonly exit: Exit,
    message: string,
  ) {
    super(message)
  }
}

/** Prints one line on stderr. Control characters are escaped, so the text may come from a client. */
export function note(io: Io, text: string): void {
  noteLines(io, escapeControls(text))
}

/** Like `note`, but keeps line breaks and tabs. */
export function noteLines(io: Io, text: string): void {
  printLines(io, text.startsWith('warning: ') ? severities.warn : severities.info, text)
}

export function warn(io: Io, text: string): void {
  note(io, `warning: ${text}`)
}

/** Like `warn` for several texts, but prints each text only once. */
export function warner(io: Io): (warnings: readonly string[]) => void {
  const shown = new Set<string>()
  return (warnings) => {
    for (const text of warnings) if (shown.size < shown.add(text).size) warn(io, text)
  }
}

/** `noteLines` for the error that ends a command. */
export function noteError(io: Io, text: string): void {
  printLines(io, severities.error, text)
}

function printLines({ stderr, env }: Io, severity: number, text: string): void {
  const lines = `${escapeControlsInLines(text)}\n`
  stderr.write(isJournal(stderr, env['JOURNAL_STREAM']) ? withPriority(severity, lines) : lines)
}

/** Resolves when the reader of the stream, such as `head`, has closed it. */
export function whenClosed(stream: OutputStream): Promise<true> {
  return new Promise((resolve) => {
    if (stream.destroyed) resolve(true)
    else stream.once('error', () => resolve(true)).once('close', () => resolve(true))
  })
}

/** The same process, without notes. */
export function silenced(io: Io): Io {
  const discarding: OutputStream = new Writable({ write: (_chunk, _encoding, done) => done() })
  return Object.create(io, { stderr: { value: discarding } }) as Io
}

export interface Interruption extends Disposable {
  /** Rejects at the first signal. */
  readonly signalled: Promise<never>
}

/** The result of `work`. @throws CliError at Ctrl-C or SIGTERM; the work itself is not stopped */
export async function interruptible<T>(io: Io, work: Promise<T>): Promise<T> {
  using interrupted = interruption(io)
  return await Promise.race([work, interrupted.signalled])
}

/** Calls `run` at the first Ctrl-C or SIGTERM, unless the result is disposed of before that. */
export function onInterrupt(io: Io, run: (error: CliError) => void): Disposable {
  const interrupted = interruption(io)
  interrupted.signalled.finally(interrupted[Symbol.dispose]).catch(run)
  return interrupted
}

/** Listens for Ctrl-C and SIGTERM until the result is disposed of. */
export function interruption(io: Io): Interruption {
  const { promise: signalled, reject } = Promise.withResolvers<never>()
  const interrupt = (): void => reject(new CliError(Exit.interrupted, ''))
  const removers = [io.onSignal('SIGINT', interrupt), io.onSignal('SIGTERM', interrupt)]
  signalled.catch(() => {})
  return { signalled, [Symbol.dispose]: () => removers.forEach((off) => off()) }
}

/** Flags that are well-formed but do not fit together. */
export function usageError(message: string): CliError {
  return new CliError(Exit.usage, message)
}
