import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterStatus, Verified } from '../../src/admin/api/cluster.ts'
import { readToken, tokenFileOf } from '../../src/base/platform/files/admin-files.ts'
import { initCluster } from '../../src/base/platform/identity/cluster-directory.ts'
import { isLoopback } from '../../src/node/config/listener.ts'
import { freePort, main, Program, readListeners, temporary } from './program.ts'
import { pollTimeoutMs } from './timeouts.ts'

/** Where a node runs; by default on the loopback address of this machine. */
export interface NodeLocation {
  readonly host: string
  /** The command line that precedes a command to run it at that location, such as `ip netns exec`. */
  readonly commandPrefix: readonly string[]
  /** The `main.js` of another release. */
  readonly main?: string
}

const here: NodeLocation = { host: '127.0.0.1', commandPrefix: [] }
const pollMs = 50
/** Queues must hold the whole load of an offline session; an overflow would not be a fault of the cluster. */
const largeQueueEnv = { GODWIT_LIMITS_QUEUE_MESSAGES: '1000000' }

/** A cluster of real node processes, which end with the test. */
export class Cluster {
  nodes: readonly Node[]

  private constructor(nodes: readonly Node[]) {
    this.nodes = nodes
  }

  /**
   * Creates a cluster identity and starts the nodes. Resolves when all of them are connected.
   * @param limits the variables that set limits; empty: the nodes have the default limits
   */
  static async start(
    names: readonly string[],
    placeOf: (name: string) => NodeLocation = () => here,
    flags: readonly string[] = [],
    env: Readonly<Record<string, string>> = {},
    limits: Readonly<Record<string, string>> = largeQueueEnv,
  ): Promise<Cluster> {
    const folder = temporary()
    const identity = join(folder, 'identity')
    await initCluster(identity)
    const nodes: Node[] = []
    for (const name of names) {
      const place = placeOf(name)
      const [link, client] = [await freePort(), await freePort()]
      nodes.push(new Node(name, place, { link, client }, join(folder, name), identity, flags, { ...limits, ...env }))
    }
    for (const node of nodes) node.seeds = nodes.filter((other) => other !== node).map(({ linkAddress }) => linkAddress)
    const cluster = new Cluster(nodes)
    await Promise.all(nodes.map((node) => node.start()))
    await cluster.untilConnected()
    return cluster
  }

  /** Starts one more node. Resolves when all are connected. */
  async add(node: Node): Promise<void> {
    this.nodes = [...this.nodes, node]
    await node.start()
    await this.untilConnected()
  }

  node(name: string): Node {
    return this.nodes.find((node) => node.name === name)!
  }

  /** Resolves when each node sees all others alive, has a link to them and has no messages stored for them. */
  async untilConnected(): Promise<void> {
    for (const node of this.nodes)
      await node.until(
        'whole',
        ({ nodes }) =>
          nodes.length === this.nodes.length &&
          nodes.every(
            ({ state, version, handoff }) => state === 'self' || (state === 'alive' && version > 0 && !handoff),
          ),
      )
  }

  /** Resolves when all nodes have the same tables. */
  async untilConsistent(): Promise<void> {
    for (const node of this.nodes)
      await poll(
        () => node.verified(),
        ({ silent, differences }) => silent.length === 0 && differences.length === 0,
        `${node.name} did not agree with the others`,
      )
  }

  /** Resolves when the statuses of all nodes satisfy `done`. */
  async until(what: string, done: (statuses: readonly ClusterStatus[]) => boolean): Promise<void> {
    await poll(() => Promise.all(this.nodes.map((node) => node.status())), done, `they did not become ${what}`)
  }
}

/** Repeats the request until the answer satisfies `done` or the test times out. */
async function poll<T>(ask: () => Promise<T>, done: (answer: T) => boolean, otherwise: string): Promise<void> {
  const endMs = performance.now() + pollTimeoutMs
  for (;;) {
    const answer = await ask()
    if (done(answer)) return
    if (performance.now() > endMs) throw new Error(`${otherwise}: ${JSON.stringify(answer)}`)
    await new Promise((resolve) => setTimeout(resolve, pollMs))
  }
}

export class Node {
  /** Link addresses of the other nodes. */
  seeds: readonly string[] = []
  readonly data: string
  /** The program of the next start. */
  main: string
  #program: Program | undefined = undefined

  constructor(
    readonly name: string,
    readonly place: NodeLocation,
    readonly ports: { readonly link: number; readonly client: number },
    data: string,
    /** The cluster directory; undefined: the node has its certificate. */
    readonly identity: string | undefined,
    readonly flags: readonly string[],
    readonly env: Record<string, string>,
  ) {
    this.data = data
    this.main = place.main ?? main
  }

  get linkAddress(): string {
    return `${this.place.host}:${this.ports.link}`
  }

  /** The URL for clients. */
  get url(): string {
    return `mqtt://${this.place.host}:${this.ports.client}`
  }

  get program(): Program {
    return this.#program!
  }

  async start(): Promise<void> {
    const { host } = this.place
    const directory = this.identity === undefined ? [] : ['--cluster', this.identity]
    const joins = this.seeds.flatMap((seed) => ['--join', seed])
    this.#program = this.#run([
      'start',
      ...directory,
      '--node',
      this.name,
      '--cluster-listen',
      this.linkAddress,
      ...joins,
      '--listen',
      `tcp://${host}:${this.ports.client}`,
      '--admin',
      `${host}:0`,
      '--allow-public',
      '--data',
      this.data,
      ...this.flags,
    ])
    await readListeners(this.#program)
  }

  /** Sends SIGKILL. */
  async kill(): Promise<void> {
    await this.program.kill()
  }

  /** Sends SIGTERM and waits for the process to exit. */
  async stop(): Promise<void> {
    this.program.signal('SIGTERM')
    const { code, err } = await this.program.ended()
    if (code !== 0) throw new Error(`node ${this.name} ended with ${code}: ${err}`)
  }

  freeze(): void {
    this.program.signal('SIGSTOP')
  }

  thaw(): void {
    this.program.signal('SIGCONT')
  }

  /** The cluster status that this node reports. */
  status(): Promise<ClusterStatus> {
    return this.ask('/v1/cluster')
  }

  /** The node's comparison of its tables with those of the others. */
  async verified(): Promise<Verified> {
    return (await this.ask<{ verified: Verified }>('/v1/cluster/routes?verify')).verified
  }

  /** Resolves when the node's status satisfies `done`. */
  async until(what: string, done: (status: ClusterStatus) => boolean): Promise<void> {
    await poll(() => this.status(), done, `${this.name} did not become ${what}`)
  }

  /** Sends a request to the admin API. */
  async ask<T>(path: string, method = 'GET', body?: object): Promise<T> {
    const url = readFileSync(join(this.data, 'admin'), 'utf8').trim()
    const authorization = `Bearer ${readToken(tokenFileOf(this.data))}`
    const answer = await fetch(`${url}${path}`, {
      method,
      headers: { authorization, ...(body && { 'content-type': 'application/json' }) },
      ...(body && { body: JSON.stringify(body) }),
    })
    if (!answer.ok) throw new Error(`${this.name} does not tell ${path}: ${await answer.text()}`)
    return (await answer.json()) as T
  }

  #run(words: readonly string[]): Program {
    const [program, ...args] = [...this.place.commandPrefix, process.execPath, this.main, ...words]
    const isPublic = !isLoopback(this.place.host)
    return new Program(program!, args, { env: { ...(isPublic && { GODWIT_ADMIN_ALLOW_PUBLIC: 'true' }), ...this.env } })
  }
}
