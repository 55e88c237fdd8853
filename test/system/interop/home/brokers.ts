import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { Cluster } from '../../../support/cluster.ts'
import { freePort, main, Program, startGodwit, temporary } from '../../../support/program.ts'
import { succeeds } from '../kit.ts'
import { account } from './plan.ts'

// Each broker is configured with a listener, a log-in and persistence. All limits have their defaults.

export interface Broker {
  readonly name: string
  /** One for each node. */
  readonly ports: readonly number[]
  /** Stops a node with SIGTERM, calls `whileStopped`, and starts the node again. A cluster takes its nodes in turn. */
  restart(whileStopped: () => void): Promise<void>
}

export async function startMosquitto(): Promise<Broker> {
  const folder = temporary()
  const port = await freePort()
  await succeeds('mosquitto_passwd', ['-c', '-b', join(folder, 'passwords'), account.username, account.password])
  // It runs as root, because otherwise it cannot use the folder of this test.
  const lines = ['user root', `listener ${port} 127.0.0.1`, 'password_file passwords', 'persistence true']
  writeFileSync(join(folder, 'mosquitto.conf'), `${lines.join('\n')}\n`)
  return singleProcess('Mosquitto', port, async () => {
    const program = new Program('mosquitto', ['-c', 'mosquitto.conf'], { cwd: folder })
    await program.err.until(' running')
    return program
  })
}

export async function startOneNode(): Promise<Broker> {
  const port = await freePort()
  const args = ['--config', await writeConfig(), '--listen', `tcp://127.0.0.1:${port}`, '--data', temporary()]
  // The test checks that nobody is refused, and clients cannot tell a refusal without a code from a restart.
  const env = { GODWIT_TEMPORARY_REFUSALS: 'code' }
  return singleProcess('godwit', port, async () => (await startGodwit(args, { env })).program)
}

export async function startThreeNodes(): Promise<Broker> {
  const cluster = await Cluster.start(['a', 'b', 'c'], undefined, ['--config', await writeConfig()], {}, {})
  let restarts = 0
  return {
    name: 'three nodes of godwit',
    ports: cluster.nodes.map(({ ports }) => ports.client),
    async restart(whileStopped) {
      const node = cluster.nodes[restarts++ % cluster.nodes.length]!
      await node.stop()
      whileStopped()
      await node.start()
      await cluster.untilConnected()
    },
  }
}

async function singleProcess(name: string, port: number, start: () => Promise<Program>): Promise<Broker> {
  let program = await start()
  return {
    name,
    ports: [port],
    async restart(whileStopped) {
      program.signal('SIGTERM')
      expect(await program.ended()).toMatchObject({ code: 0 })
      whileStopped()
      program = await start()
    },
  }
}

/** @returns the path of a godwit.yaml that only requires a log-in */
async function writeConfig(): Promise<string> {
  const folder = temporary()
  const addUser = [main, 'users', 'add', account.username, '--file', join(folder, 'users.yaml')]
  await succeeds(process.execPath, addUser, `${account.password}\n`)
  const file = join(folder, 'godwit.yaml')
  writeFileSync(file, 'auth:\n  users: users.yaml\n')
  return file
}
