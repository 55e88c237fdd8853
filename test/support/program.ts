import { type ChildProcess, spawn } from 'node:child_process'
import { createServer, type Socket } from 'node:net'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'
import { Condition } from './condition.ts'

/** The root of the repository, where `dist` is. */
export const root = fileURLToPath(new URL('../../', import.meta.url))
export const main = join(root, 'dist/main.js')

// A shell process kills the started programs when this process ends in any way: it receives the process id of each
// start and end, and its input closes when this process is gone.
const cleanupScript = `running=' '
while read -r what pid; do
  case $what in
    start) running="$running$pid " ;;
    end) running="\${running%% $pid *} \${running#* $pid }" ;;
  esac
done
for pid in $running; do kill -s KILL -- "$pid"; done 2>/dev/null`
let cleanupPipe: Socket | undefined

function reportToCleanup(what: 'start' | 'end', pid: number): void {
  if (!cleanupPipe) {
    const shell = spawn('sh', ['-c', cleanupScript], { stdio: ['pipe', 'ignore', 'ignore'], detached: true })
    shell.unref()
    cleanupPipe = shell.stdin as Socket
    cleanupPipe.unref()
  }
  cleanupPipe.write(`${what} ${pid}\n`)
}

/** A folder that is removed when the test ends. */
export function temporary(): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit test '))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

/** The output of a program so far. */
export class Transcript {
  #text = ''
  readonly #changed = new Condition()

  get text(): string {
    return this.#text
  }

  /** Resolves with the whole output as soon as it contains `text`. */
  async until(text: string): Promise<string> {
    await this.#changed.until(
      () => this.#text.includes(text),
      () => `"${text}" in:\n${this.#text}`,
    )
    return this.#text
  }

  add(chunk: string): void {
    this.#text += chunk
    this.#changed.notifyAll()
  }
}

export interface ProgramOptions {
  readonly cwd?: string
  readonly env?: Record<string, string>
  /** The complete stdin; default: empty. */
  readonly input?: string | Buffer
  /** Starts a process group, for programs that start others, such as a shell. */
  readonly group?: boolean
}

/** A process that is killed when the test ends. */
export class Program {
  readonly out = new Transcript()
  readonly err = new Transcript()
  /** The exit code, or the signal that ended the process. */
  readonly code: Promise<number | string>
  readonly #child: ChildProcess
  readonly #group: boolean
  /** Its pid may be another program's by now. */
  #isOver = false

  constructor(command: string, args: readonly string[] = [], options: ProgramOptions = {}) {
    const { env = {}, input = '', group = false } = options
    // The default data directory is in the working directory, and the checkout may have the data of `npm start`.
    const ours = { GODWIT_DATA: join(temporary(), 'data') }
    const cwd = options.cwd ?? (env.GODWIT_DATA === '' ? temporary() : root)
    const child = spawn(command, args, { cwd, env: { ...plainEnvironment(command), ...ours, ...env }, detached: group })
    this.#child = child
    this.#group = group
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => this.out.add(chunk))
    child.stderr.setEncoding('utf8').on('data', (chunk: string) => this.err.add(chunk))
    // A program may exit before it has read its whole input.
    child.stdin.on('error', () => {}).end(input)
    onTestFinished(() => (this.#isOver ? undefined : this.kill()))
    const subject = child.pid === undefined ? undefined : group ? -child.pid : child.pid
    if (subject !== undefined) reportToCleanup('start', subject)
    this.code = new Promise((resolve, reject) => {
      child.once('error', reject)
      child.once('close', (code, signal) => {
        this.#isOver = true
        if (subject !== undefined) reportToCleanup('end', subject)
        resolve(code ?? signal!)
      })
    })
    this.code.catch(() => (this.#isOver = true))
  }

  get pid(): number {
    return this.#child.pid!
  }

  /** Sends a signal; to the whole process group if there is one, like Ctrl-C in a terminal. */
  signal(signal: NodeJS.Signals): void {
    const { pid } = this.#child
    try {
      if (pid !== undefined) process.kill(this.#group ? -pid : pid, signal)
    } catch (fault) {
      // The process has already exited.
      if ((fault as { code?: string }).code !== 'ESRCH') throw fault
    }
  }

  /** Kills the process and its group. */
  async kill(): Promise<void> {
    this.signal('SIGKILL')
    await this.code.catch(() => {})
  }

  /** Resolves with the exit code and the output. */
  async ended(): Promise<{ code: number | string; out: string; err: string }> {
    const code = await this.code
    return { code, out: this.out.text, err: this.err.text }
  }
}

/** Runs a program until it exits. */
export function run(
  command: string,
  args: readonly string[] = [],
  options: ProgramOptions = {},
): Promise<{ code: number | string; out: string; err: string }> {
  return new Program(command, args, options).ended()
}

/** Starts the `godwit` command line. */
export function godwit(args: readonly string[], options?: ProgramOptions): Program {
  return new Program(process.execPath, [main, ...args], options)
}

export interface StartedProgram {
  readonly program: Program
  /** The URLs of the listeners, with the actual ports. */
  readonly urls: readonly string[]
  /** The port of the first listener. */
  readonly port: number
}

/** Starts `godwit start`; by default on a free TCP port. */
export async function startGodwit(
  args: readonly string[] = ['--listen', 'tcp://127.0.0.1:0'],
  options?: ProgramOptions,
): Promise<StartedProgram> {
  const program = godwit(['start', ...args], options)
  return { program, ...(await readListeners(program)) }
}

/** Waits for the startup output and reads the listener URLs from it. */
export async function readListeners(program: Program): Promise<{ urls: string[]; port: number }> {
  const ended = program.ended().then(({ code, err }) => {
    throw new Error(`it ended with ${code}: ${err}`)
  })
  ended.catch(() => {})
  const text = await Promise.race([program.out.until(' -m hi\n'), ended])
  const urls = [...text.matchAll(/^ {2}((?:tcp|tls|ws|wss):\/\/\S+)$/gm)].map(([, url]) => url!)
  return { urls, port: Number(new URL(urls[0]!).port) }
}

/** Workers count from 1. A Vitest that runs beside another one needs a block that no worker of the other has. */
const portBlock = Number(process.env.TEST_PORT_BLOCK ?? process.env.VITEST_POOL_ID ?? 0)
let lastPort = Math.floor(Math.random() * 1000)

/**
 * A free port, for programs that cannot choose one themselves. It is outside the range from which the system assigns
 * ports, as other tests use those until the program listens.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    // A port is not bound until its program has started, so each worker takes its own ports, in turn.
    const port = 20_000 + (portBlock % 12) * 1000 + (lastPort = (lastPort + 1) % 1000)
    const server = createServer()
    const isFree = await new Promise<boolean>((resolve) =>
      server.once('error', () => resolve(false)).listen(port, '127.0.0.1', () => resolve(true)),
    )
    if (!isFree) continue
    await new Promise((resolve) => server.close(resolve))
    return port
  }
}

// Removes the variables that npm and vitest set, which a user's shell does not have. NODE_EXTRA_CA_CERTS doubles
// the start time of Node, and only npm needs it.
function plainEnvironment(command: string): Record<string, string> {
  const certificates = process.env.TEST_NPM_CA_CERTS ?? process.env.NODE_EXTRA_CA_CERTS
  const variables = { ...process.env, NODE_EXTRA_CA_CERTS: command === 'npm' ? certificates : undefined }
  const entries = Object.entries(variables).filter(
    ([name, value]) =>
      value !== undefined &&
      !/^(npm_|VITEST|NODE_ENV|GODWIT_(?!THREADS|SOCKET_ENGINE)|INIT_CWD|FORCE_COLOR)/.test(name),
  )
  return Object.fromEntries(entries) as Record<string, string>
}
