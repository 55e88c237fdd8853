import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { get, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { expect } from 'vitest'
import { parse } from 'yaml'
import { freePort, Program, root } from '../../support/program.ts'
import { psql } from '../../support/service-guide.ts'
import { startPatroni } from './patroni.ts'
import { binaries, databaseFolder, unprivileged } from './server.ts'

const names = ['a', 'b', 'c']
/** Not 127.0.0.1, which Patroni replaces with a name that the certificate lacks. */
const hostOf = (name: string): string => `127.0.0.1${names.indexOf(name) + 1}`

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
    // etcd checks the source address of a peer, which is always this one on loopback.
    const openssl = this.#example('openssl').replace('subjectAltName=', '$&IP:127.0.0.1,')
    // PostgreSQL accepts a key that its user owns.
    const issued = await unprivileged('sh', ['-ec', openssl], this.#folder).ended()
    expect(issued.code, issued.err).toBe(0)
    chmodSync(join(this.#folder, 'member.key'), 0o600)
    await Promise.all(names.map((name) => this.switchOn(name)))
    const address = `${hostOf(await this.primary())}:${this.#ports.get('5432')}`
    await this.#checkClosed()
    const verified = `sslmode=verify-full&sslrootcert=${join(this.#folder, 'ca.pem')}`
    await psql(`postgres://postgres:ADMIN_PASSWORD@${address}/postgres?${verified}`, this.#example('create user'))
    const passwordFile = join(this.#folder, 'replica.password')
    writeFileSync(passwordFile, 'DATABASE_PASSWORD\n', { mode: 0o600 })
    const { replica } = parse(this.#example('replica:')) as { replica: { url: string } }
    // The default for the addresses of the guide, which are not on loopback.
    return { ...replica, url: `${replica.url}&sslmode=verify-full`, passwordFile }
  }

  async switchOn(name: string): Promise<void> {
    const file = (path: string): string =>
      this.#example(`# ${path}`)
        .replace(/(?<=^ETCD_NAME=|^name: )a$/m, name)
        .replace(/(?<=URLS=https:\/\/|listen: |connect_address: )127\.0\.0\.11/g, hostOf(name))
    const settings = [...file('/etc/default/etcd').matchAll(/^(\w+)=(.*)/gm)]
    const env = Object.fromEntries(settings.map(([, key, value]) => [key!, value!]))
    const etcd = new Program('etcd', [], { cwd: this.#folder, env: { ...env, ETCD_UNSUPPORTED_ARCH: process.arch } })
    await etcd.err.until('ready to serve client requests')

    const config = parse(file('/etc/patroni/config.yml')) as { postgresql: { parameters: object } }
    const data = join(this.#folder, name)
    // The members share this machine, so they must not use its default paths or its watchdog.
    const paths = { data_dir: data, bin_dir: binaries, pgpass: `${data}.pgpass` }
    const parameters = { ...config.postgresql.parameters, unix_socket_directories: '' }
    const postgresql = { ...config.postgresql, ...paths, parameters }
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
    return ((await this.#get(asked, '8008', '/cluster')) as { members: Member[] }).members
  }

  /** etcd and Patroni answer only a client with the certificate. */
  async #checkClosed(): Promise<void> {
    for (const [port, path] of Object.entries({ 2379: '/version', 2380: '/version', 8008: '/cluster' })) {
      await this.#get('a', port, path)
      await expect(this.#get('a', port, path, { cert: undefined, key: undefined }), port).rejects.toThrow()
    }
  }

  #get(name: string, port: string, path: string, options: RequestOptions = {}): Promise<unknown> {
    const [ca, cert, key] = ['ca.pem', 'member.pem', 'member.key'].map((file) => readFileSync(join(this.#folder, file)))
    const url = `https://${hostOf(name)}:${this.#ports.get(port)}${path}`
    return new Promise((resolve, reject) => {
      get(url, { ca, cert, key, agent: false, ...options }, (response) => resolve(json(response))).on('error', reject)
    })
  }

  #example(beginning: string): string {
    return this.#blocks
      .find((text) => text.startsWith(beginning))!
      .replaceAll('10.0.0.0/', '127.0.0.0/')
      .replaceAll('10.0.0.', '127.0.0.1')
      .replace(/(?<=:)\d{4}\b/g, (port) => String(this.#ports.get(port) ?? port))
      .replaceAll('/etc/database-tls', this.#folder)
  }
}
