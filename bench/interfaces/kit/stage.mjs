// The servers, clients and directories of one contender's turn. All of them end with the turn.
import { execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { freePorts, removeFolder, startServer, temporaryFolder } from '../../support/processes.mjs'
import { Device } from './device.mjs'
import { Meter } from './meter.mjs'
import { until } from './work.mjs'

const longestStartMs = 60_000

export class Stage {
  #cleanUps = new AsyncDisposableStack()
  #servers = []

  /** @param main the dist/main.js of the build that this turn uses */
  constructor(main, scale) {
    this.main = main
    this.meter = new Meter(scale)
  }

  /** Calls `cleanUp` at the end of the turn, before those of everything that was started earlier. */
  defer(cleanUp) {
    this.#cleanUps.defer(cleanUp)
  }

  /** @param files their contents by name */
  folder(files = {}) {
    const folder = temporaryFolder()
    this.defer(() => removeFolder(folder))
    for (const [name, text] of Object.entries(files)) writeFileSync(path.join(folder, name), text)
    return folder
  }

  /**
   * Starts a broker with a TCP listener on `port`, and waits until it is ready.
   * @param options.listener the `scheme` and settings of a second listener, on `secondPort`
   * @param options.folder that of a stopped broker, to start it again
   */
  async godwit(config = {}, { listener, env, folder = this.folder() } = {}) {
    const [port, secondPort, adminPort] = await freePorts(3)
    const listeners = [{ url: `tcp://127.0.0.1:${port}` }]
    if (listener) listeners.push({ url: `${listener.scheme}://127.0.0.1:${secondPort}`, tls: listener.tls })
    const admin = { listen: `127.0.0.1:${adminPort}` }
    writeFileSync(path.join(folder, 'godwit.yaml'), JSON.stringify({ ...config, listeners, admin, data: 'data' }))
    const command = [process.execPath, this.main, 'start', '--config', 'godwit.yaml']
    const { pid, stop } = await this.#start(command, adminPort, folder, env)
    const url = `http://${admin.listen}`
    await until('the broker to be ready', async () => (await fetch(`${url}/ready`)).ok)
    const token = readFileSync(path.join(folder, 'data/admin-token'), 'utf8').trim()
    return { pid, port, secondPort, folder, stop, api: { url, token } }
  }

  /**
   * Starts Mosquitto with godwit's largest in-flight window, and a queue limit that drops nothing.
   * @param lines more configuration, which follows the listener
   */
  async mosquitto(lines = ['allow_anonymous true'], files = {}) {
    const [port] = await freePorts(1)
    const config = [
      // When started by root, it would change to a user without access to the folder.
      'user root',
      'log_type error',
      'set_tcp_nodelay true',
      'max_inflight_messages 1024',
      'max_queued_messages 100000000',
      `listener ${port} 127.0.0.1`,
      ...lines,
    ]
    const folder = this.folder({ ...files, 'mosquitto.conf': `${config.join('\n')}\n` })
    const { pid, stop } = await this.#start(['mosquitto', '-c', 'mosquitto.conf'], port, folder)
    return { pid, port, stop }
  }

  async #start(command, port, folder, env) {
    const server = await startServer(undefined, command, port, folder, longestStartMs, env)
    this.defer(() => server.stop('SIGKILL'))
    this.#servers.push(server)
    return server
  }

  /** Starts a script in `programs`. @returns its `pid`, and the fields of the message that it sends when it is ready */
  async program(name, ...args) {
    const child = fork(new URL(`../programs/${name}.mjs`, import.meta.url), args.map(String))
    const exited = once(child, 'exit')
    this.defer(() => {
      child.kill('SIGKILL')
      return exited
    })
    const failed = exited.then(([code]) => Promise.reject(new Error(`${name} has exited with ${code}`)))
    const [ready] = await Promise.race([once(child, 'message'), failed])
    return { pid: child.pid, ...ready }
  }

  /** @returns a connected `Device` */
  async device(port, clientId, options) {
    const device = new Device(port, clientId)
    this.defer(() => device.destroy())
    await device.connect(options)
    return device
  }

  /** Runs a command of godwit's CLI. @returns its output */
  cli(folder, ...args) {
    return run(folder, process.execPath, this.main, ...args)
  }

  /** Whether this build knows all keys of a configuration. */
  accepts(config) {
    const folder = this.folder({ 'godwit.yaml': JSON.stringify(config) })
    return this.cli(folder, 'config', 'check', '--config', 'godwit.yaml').then(
      () => true,
      () => false,
    )
  }

  /** Whether the help of a CLI command has a match of `pattern`. */
  async hasHelp(command, pattern) {
    return pattern.test(await this.cli(this.folder(), ...command, '--help'))
  }

  /** The end of each broker's log. */
  logs() {
    return this.#servers.map((server) => server.log()).join('\n')
  }

  [Symbol.asyncDispose]() {
    return this.#cleanUps.disposeAsync()
  }
}

/** Runs a program in a folder, and throws if it fails. @returns its output */
export async function run(folder, program, ...args) {
  const { stdout } = await promisify(execFile)(program, args.map(String), { cwd: folder, timeout: 60_000 })
  return stdout
}
