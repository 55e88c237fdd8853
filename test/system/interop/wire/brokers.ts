import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect } from 'vitest'
import { freePort, Program, startGodwit, temporary } from '../../../support/program.ts'
import { certificateFiles, succeeds } from '../kit.ts'
import { Recorder, type Transport, transports } from './recorder.ts'
import { account, type Run, type Situation } from './situations.ts'

export interface Setup {
  readonly situations: Record<string, Situation>
  /** Lines of mosquitto.conf for the broker, and for each listener. */
  readonly options?: readonly string[]
  readonly listenerOptions?: readonly string[]
}

export interface Recording {
  readonly situation: string
  readonly transport: Transport
  readonly version: 4 | 5
  readonly client: Recorder
}

interface Variant extends Pick<Recording, 'transport' | 'version'> {
  readonly port: number
  readonly singlePort: number
}

const starters = {
  async Mosquitto(file: string): Promise<Program> {
    const program = new Program('mosquitto', ['-c', file], { cwd: dirname(file) })
    await program.err.until(' running')
    return program
  },
  godwit: async (file: string): Promise<Program> =>
    (await startGodwit(['-c', file, '--data', 'data'], { cwd: dirname(file) })).program,
}

/** Starts a broker from a mosquitto.conf, and runs all situations at once, with each transport and version. */
export async function record(broker: keyof typeof starters, setup: Setup): Promise<Recording[]> {
  const variants: Variant[] = []
  for (const transport of transports)
    for (const version of [4, 5] as const)
      variants.push({ transport, version, port: await freePort(), singlePort: await freePort() })
  const { file, ca } = await configure(setup, variants)
  const program = await starters[broker](file)
  const cases = Object.keys(setup.situations).flatMap((situation) => variants.map((one) => ({ situation, ...one })))
  const restart = afterCalls(cases.length, async () => {
    program.signal('SIGTERM')
    expect(await program.ended()).toMatchObject({ code: 0 })
    await starters[broker](file)
  })
  const recordings = cases.map(async ({ situation, transport, version, port, singlePort }, at) => {
    const open: Run['open'] = (listener) =>
      listener === 'plain'
        ? new Recorder(variants[0]!.port, 'TCP', version, ca).opened()
        : new Recorder(listener === 'single' ? singlePort : port, transport, version, ca).opened()
    const client = await setup.situations[situation]!({ id: `run${at}`, version, open, restart }).catch(
      (cause: unknown) => {
        throw new Error(`${broker} has failed in "${situation}" with protocol version ${version}`, { cause })
      },
    )
    return { situation, transport, version, client }
  })
  return Promise.all(recordings)
}

async function configure(setup: Setup, variants: readonly Variant[]): Promise<{ file: string; ca: Buffer }> {
  const folder = temporary()
  const { cert, key } = await certificateFiles(folder)
  const passwords = join(folder, 'passwords')
  await succeeds('mosquitto_passwd', ['-c', '-b', passwords, account.username, String(account.password)])
  writeFileSync(join(folder, 'acl'), `user ${account.username}\ntopic deny forbidden\ntopic #\n`)
  const layers = {
    TCP: [],
    TLS: [`certfile ${cert}`, `keyfile ${key}`],
    WebSocket: ['protocol websockets', 'socket_domain ipv4'],
  }
  const lines = [
    // Otherwise Mosquitto cannot use the folder of this test.
    'user root',
    `password_file ${passwords}`,
    `acl_file ${folder}/acl`,
    'persistence true',
    'persistence_location ./',
    // Otherwise timing decides whether a reset discards Mosquitto's last packet.
    'set_tcp_nodelay true',
    ...(setup.options ?? []),
  ]
  for (const { transport, port, singlePort } of variants) {
    lines.push(`listener ${port} 127.0.0.1`, ...layers[transport], ...(setup.listenerOptions ?? []))
    lines.push(`listener ${singlePort} 127.0.0.1`, ...layers[transport], 'max_connections 1')
  }
  const file = join(folder, 'mosquitto.conf')
  writeFileSync(file, `${lines.join('\n')}\n`)
  return { file, ca: readFileSync(cert) }
}

/** @returns a function whose calls all wait for `action`, which the last of `count` calls starts */
function afterCalls(count: number, action: () => Promise<void>): () => Promise<void> {
  let start: () => void
  const done = new Promise<void>((resolve) => (start = resolve)).then(action)
  return () => {
    if (--count === 0) start()
    return done
  }
}
