import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { parse } from 'yaml'
import { freePort, Program, root } from '../../support/program.ts'
import { psql } from '../../support/service-guide.ts'
import { startPatroni } from './patroni.ts'
import { binaries, databaseFolder } from './server.ts'

const names = ['a', 'b', 'c']
const hostOf = (name: string): string => `127.0.0.${names.indexOf(name) + 1}`

interface Member {
  readonly name: string
  readonly role: string
  readonly timeline?: number
}

/** etcd, Patroni and PostgreSQL with the files of the guide. Each machine has a loopback address of its own. */
export class PatroniGuide {
  readonly #blocks = readFileSync(join(root, 'docs/guides/patroni.md'), 'utf8').split(/^```\w*\n/m)
  readonly #folder = databaseFolder()
  readonly #ports = new Map<string, number>()
  readonly #kills = new Map<string, () => Promise<unknown>>()

  /** @returns the setting `replica` for the nodes */
  async start(): Promise<object> {
    for (const port of ['2379', '2380', '5432', '8008']) this.#ports.set(port, await freePort())
    await Promise.all(names.map((name) => this.switchOn(name)))
    const address = `${hostOf(await this.primary())}:${this.#ports.get('5432')}`
    await psql(`postgres://postgres:ADMIN_PASSWORD@${address}/postgres`, this.#example('create user'))
    const passwordFile = join(this.#folder, 'replica.password')
    writeFileSync(passwordFile, 'DATABASE_PASSWORD\n', { mode: 0o600 })
    return { ...(parse(this.#example('replica:')) as { replica: object }).replica, passwordFile }
  }

  async switchOn(name: string): Promise<void> {
    const file = (path: string): string =>
      this.#example(`# ${path}`)
        .replace(/(?<=^ETCD_NAME=|^name: )a$/m, name)
        .replace(/(?<=URLS=http:\/\/|listen: |connect_address: )127\.0\.0\.1/g, hostOf(name))
    const settings = [...file('/etc/default/etcd').matchAll(/^(\w+)=(.*)/gm)]
    const env = Object.fromEntries(settings.map(([, key, value]) => [key!, value!]))
    const etcd = new Program('etcd', [], { cwd: this.#folder, env: { ...env, ETCD_UNSUPPORTED_ARCH: process.arch } })
    await etcd.err.until('ready to serve client requests')

    const config = parse(file('/etc/patroni/config.yml')) as { postgresql: object }
    const data = join(this.#folder, name)
    // The members share this machine, so they must not use its default paths or its watchdog.
    const paths = { data_dir: data, bin_dir: binaries, pgpass: `${data}.pgpass` }
    const postgresql = { ...config.postgresql, ...paths, parameters: { unix_socket_directories: '' } }
    writeFileSync(`${data}.yaml`, JSON.stringify({ ...config, postgresql, watchdog: { mode: 'off' } }))
    const killPatroni = startPatroni(this.#folder, name)
    this.#kills.set(name, () => Promise.all([etcd.kill(), killPatroni()]))
  }

  async kill(name: string): Promise<void> {
    await this.#kills.get(name)!()
  }

  /** Asks a member that runs. @returns the machine that it knows as the primary */
  async leader(asked: string): Promise<string | undefined> {
    return (await this.#members(asked)).find(({ role }) => role === 'leader')?.name
  }

  /** Waits until all three members run on one timeline. @returns the machine with the primary */
  async primary(): Promise<string> {
    let members: Member[] = []
    const leader = (): Member | undefined => members.find(({ role }) => role === 'leader')
    const roles = async (): Promise<string[]> => {
      members = await this.#members('a')
      return members.flatMap(({ role, timeline }) => (timeline && timeline === leader()?.timeline ? role : [])).sort()
    }
    await expect.poll(roles, { interval: 1000 }).toEqual(['leader', 'replica', 'sync_standby'])
    return leader()!.name
  }

  async #members(asked: string): Promise<Member[]> {
    const answer = await fetch(`http://${hostOf(asked)}:${this.#ports.get('8008')}/cluster`)
    return ((await answer.json()) as { members: Member[] }).members
  }

  #example(beginning: string): string {
    return this.#blocks
      .find((text) => text.startsWith(beginning))!
      .replaceAll('10.0.0.', '127.0.0.')
      .replace(/(?<=:)\d{4}\b/g, (port) => String(this.#ports.get(port)))
  }
}
