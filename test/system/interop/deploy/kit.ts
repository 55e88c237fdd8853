import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished, type TestContext } from 'vitest'
import { freePort, main, Program, root, temporary } from '../../../support/program.ts'

// No container engine is used. The commands of a container run as processes, with other paths, addresses and ports.

export const deploy = join(root, 'deploy')
export const user = { username: 'ann', password: 'a long password' }

/** The path of a program that scripts/install-peers.sh installs. Skips the test without it. */
export function tool(name: string, { skip }: Pick<TestContext, 'skip'>): string {
  const folders = [
    join(root, '.peers/tools/bin'),
    join(root, '.peers/kubernetes/bin'),
    ...process.env.PATH!.split(delimiter),
  ]
  const found = folders.map((folder) => join(folder, name)).find((path) => existsSync(path))
  return found ?? skip(`${name} is not installed: install it, or install micromamba and run scripts/install-peers.sh`)
}

/** The rules of a new installation allow it. */
const ownTopic = `devices/${user.username}/readings`

const dockerfile = readFileSync(join(deploy, 'Dockerfile'), 'utf8')
const listAfter = (instruction: string): string[] =>
  JSON.parse(new RegExp(`^${instruction} .*?(\\[.*)`, 'm').exec(dockerfile)![1]!) as string[]

export const image = {
  entrypoint: listAfter('ENTRYPOINT'),
  command: listAfter('CMD'),
  healthcheck: listAfter('HEALTHCHECK'),
  env: Object.fromEntries([...dockerfile.matchAll(/^ENV (\w+)=(.*)/gm)].map(([, name, value]) => [name!, value!])),
}

/** A free loopback port for each `host:port` of the containers. */
export class Network {
  readonly #ports = new Map<string, number>()

  async add(host: string, ...ports: readonly number[]): Promise<void> {
    for (const port of ports) {
      let free = await freePort()
      while ([...this.#ports.values()].includes(free)) free = await freePort()
      this.set(`${host}:${port}`, free)
    }
  }

  set(address: string, port: number): void {
    this.#ports.set(address, port)
  }

  /** Replaces the addresses in a text of the container `own`. @throws for an address that no container has */
  translate(text: string, own: string): string {
    return text.replace(/([\w.-]+):(\d{4,5})\b/g, (address, host: string, port: string) => {
      const free = this.#ports.get(['0.0.0.0', '127.0.0.1'].includes(host) ? `${own}:${port}` : address)
      if (free === undefined) throw new Error(`no container listens on ${address}`)
      // Names stay names, because the broker treats them differently from IP addresses.
      return `${/^[\d.]+$/.test(host) ? '127.0.0.1' : 'localhost'}:${free}`
    })
  }
}

export class Container {
  /** Folders and files of this machine, by their path in the container. */
  readonly mounts = new Map<string, string>()
  readonly #host: string
  readonly #network: Network
  readonly #env: Record<string, string>
  readonly #bin = temporary()

  constructor(host: string, network: Network, env: Record<string, string>) {
    this.#host = host
    this.#network = network
    // `Program` sets GODWIT_DATA, which the image does not.
    this.#env = { GODWIT_DATA: '', ...image.env, ...env }
    this.mounts.set(image.env['GODWIT_RUNTIME_DIRECTORY']!, join(temporary(), 'run'))
    writeFileSync(join(this.#bin, 'godwit'), `#!/bin/sh\nexec '${process.execPath}' '${main}' "$@"\n`, { mode: 0o755 })
  }

  translate(text: string): string {
    const paths = new RegExp(`(?<![\\w/.])(${[...this.mounts.keys()].join('|')})(?![\\w-])`, 'g')
    return this.#network.translate(text, this.#host).replace(paths, (path) => this.mounts.get(path)!)
  }

  exec(command: readonly string[], input = '', more: Record<string, string> = {}): Program {
    const [program, ...args] = command.map((word) => this.translate(word))
    const own = Object.entries(this.#env).map(([name, value]) => [name, this.translate(value)] as const)
    const env = { ...Object.fromEntries(own), ...more, PATH: `${this.#bin}${delimiter}${process.env.PATH}` }
    return new Program(program!, args, { cwd: this.#bin, env, input, group: true })
  }

  url(scheme: string, port: number): string {
    return this.translate(`${scheme}://127.0.0.1:${port}`)
  }

  /** The states of all nodes, as this one sees them. */
  async states(): Promise<string[]> {
    const token = readFileSync(this.translate('/data/admin-token'), 'utf8').trim()
    const answer = await fetch(`${this.url('http', 18083)}/v1/cluster`, {
      headers: { authorization: `Bearer ${token}` },
    })
    const { nodes } = (await answer.json()) as { nodes: { node: string; state: string }[] }
    return nodes.map(({ node, state }) => `${node} ${state}`).sort()
  }

  async connect(options: IClientOptions = {}): Promise<MqttClient> {
    const client = await connectAsync(this.url('mqtt', 1883), { ...user, reconnectPeriod: 0, ...options }, false)
    onTestFinished(() => void client.end(true))
    return client
  }

  /** Creates a persistent session with a subscription. */
  async subscribe(): Promise<void> {
    const client = await this.connect({ clientId: 'meter', clean: false })
    await client.subscribeAsync(ownTopic, { qos: 1 })
    await client.endAsync()
  }

  async publish(payload: string): Promise<void> {
    await (await this.connect()).publishAsync(ownTopic, payload, { qos: 1 })
  }

  /** The next message of the session of `subscribe`. */
  async receive(): Promise<string> {
    const login = ['-u', user.username, '-P', user.password]
    const session = ['-c', '-i', 'meter', '-q', '1', '-t', `${ownTopic}/other`, '-C', '1', '-W', '60', '-N']
    return output(this.exec(['mosquitto_sub', '-p', new URL(this.url('mqtt', 1883)).port, ...login, ...session]))
  }
}

/** The output of a program that must exit with 0. */
export async function output(program: Program): Promise<string> {
  const { code, out, err } = await program.ended()
  expect(code, out + err).toBe(0)
  return out
}
