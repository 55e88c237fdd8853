import { resolve } from 'node:path'
import { PassThrough, Writable } from 'node:stream'
import { containsStore } from '../../src/base/platform/files/data-location.ts'
import type { Exit, Io, OutputStream, Signal } from '../../src/cli/support/io.ts'
import { run } from '../../src/cli/program.ts'
import { root } from '../support/program.ts'

/** Records the output of a stream, and waits for further output. */
class Transcript {
  readonly screen: OutputStream
  #bytes = Buffer.alloc(0)
  #watchers = new Set<() => void>()

  constructor(isTTY: boolean, columns?: number) {
    const write = (chunk: Buffer, _encoding: string, done: () => void): void => {
      this.#bytes = Buffer.concat([this.#bytes, chunk])
      for (const watch of this.#watchers) watch()
      done()
    }
    this.screen = Object.assign(new Writable({ write }), { isTTY, columns })
  }

  get bytes(): Buffer {
    return this.#bytes
  }

  get text(): string {
    return this.#bytes.toString()
  }

  /** Resolves when `text` has been written. */
  async until(text: string): Promise<void> {
    await new Promise<void>((done) => {
      const watch = (): void => {
        if (!this.text.includes(text)) return
        this.#watchers.delete(watch)
        done()
      }
      this.#watchers.add(watch)
      watch()
    })
  }
}

export interface Given {
  /** Content of stdin. Without it, stdin stays open. */
  readonly input?: string | Buffer
  /** Whether stdin, stdout and stderr are terminals. */
  readonly terminal?: boolean
  /** Width of the terminal. Default: 200. */
  readonly columns?: number
  readonly env?: Record<string, string>
}

/** Runs a command in this process, with simulated streams and signals. */
export class Godwit {
  readonly stdin = new PassThrough()
  readonly out: Transcript
  readonly err: Transcript
  readonly code: Promise<Exit>
  /** The exit code that the command passed to `process.exit`. */
  exited: Exit | undefined
  /** Whether the terminal hides typed characters. */
  raw = false
  #handlers: [Signal, () => void][] = []

  constructor(args: readonly string[], given: Given = {}) {
    const { input, terminal = false, env = {} } = given
    this.out = new Transcript(terminal, given.columns ?? 200)
    this.err = new Transcript(terminal)
    if (input !== undefined) this.stdin.end(input)
    const io: Io = {
      stdin: Object.assign(this.stdin, { isTTY: terminal, setRawMode: (raw: boolean) => (this.raw = raw) }),
      stdout: this.out.screen,
      stderr: this.err.screen,
      // In memory by default, so that no data directory remains.
      env: { GODWIT_DURABILITY: 'memory', ...env },
      invocation: 'godwit',
      sharesProcess: true,
      // `npm start` leaves its data in the checkout, which is the working directory of the tests.
      containsStore: (directory) => !resolve(directory).startsWith(root) && containsStore(directory),
      onSignal: (signal, handler) => {
        const entry: [Signal, () => void] = [signal, handler]
        this.#handlers.push(entry)
        return () => (this.#handlers = this.#handlers.filter((other) => other !== entry))
      },
      exit: (code) => (this.exited = code),
    }
    this.code = run(args, io)
  }

  signal(name: Signal): void {
    for (const [signal, handler] of [...this.#handlers]) if (signal === name) handler()
  }

  /** Signals that the command still handles. There must be none after its end. */
  get listening(): number {
    return this.#handlers.length
  }
}

/** Runs a command until it ends. */
export async function godwit(
  args: readonly string[],
  given?: Given,
): Promise<{ code: Exit; out: string; err: string }> {
  const command = new Godwit(args, given)
  const code = await command.code
  return { code, out: command.out.text, err: command.err.text }
}
