import { basename, relative } from 'node:path'
import type { Io, Signal } from './support/io.ts'
import { shellWord } from './support/text.ts'
import { containsStore } from '../base/platform/files/data-location.ts'
import { expandHome } from '../base/platform/files/home.ts'

/** The real process, for `main.ts`. */
export function processIo(): Io {
  // A reader such as `head` may close the pipe; writers handle this themselves.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {})
  return {
    // A getter, because reading `process.stdin` opens it.
    get stdin() {
      return process.stdin
    },
    stdout: process.stdout,
    stderr: process.stderr,
    env: withHomePaths(process.env),
    invocation: invocation(process.argv[1] ?? '', process.cwd(), process.env),
    containsStore,
    onSignal(signal, run) {
      const names = systemSignals(signal, process.platform)
      for (const name of names) process.on(name, run)
      return () => names.forEach((name) => process.off(name, run))
    },
    exit: (code) => process.exit(code),
  }
}

/** Windows has no SIGTERM. Its SIGBREAK is Ctrl-Break, and its SIGHUP means that the console closes and the process must end. */
export function systemSignals(signal: Signal, platform: NodeJS.Platform): readonly NodeJS.Signals[] {
  if (platform !== 'win32' || signal === 'SIGINT') return [signal]
  return signal === 'SIGTERM' ? ['SIGBREAK', 'SIGHUP'] : []
}

/** Service and Compose files do not expand `~`. */
export function withHomePaths(env: Io['env']): Io['env'] {
  const paths = Object.entries(env).filter(([name]) =>
    /^GODWIT_(DATA|DEFAULT_DATA|CONFIG|\w+_(FILE|DIRECTORY))$/.test(name),
  )
  return { ...env, ...Object.fromEntries(paths.map(([name, path]) => [name, path && expandHome(path)])) }
}

/** The command with which the user has started godwit, for examples to paste. */
export function invocation(script: string, directory: string, env: Io['env']): string {
  const throughNpx = env['npm_command'] === 'exec' || /[/\\]node_modules[/\\]\.bin[/\\]/.test(script)
  if (throughNpx) return 'npx godwit'
  if (/^godwit(\.cmd)?$/.test(basename(script))) return 'godwit'
  const near = relative(directory, script)
  const path = near.startsWith('..') ? script : near
  return `node ${shellWord(path)}`
}
