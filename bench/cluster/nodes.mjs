// Starts the nodes of a cluster as processes on this machine. They are killed when the benchmark ends.
import { spawn, spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { freePorts, pinned, removeFolder, temporaryFolder } from '../support/processes.mjs'

/** Six nodes that share two cores may each have to load several hundred thousand devices. */
const startMs = 300_000
const running = new Set()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

// Limits must not affect the figures.
const unlimited = {
  queueMessages: 1e9,
  queueBytes: 2 ** 40,
  queueBytesTotal: 2 ** 40,
  sysSeconds: 0,
  subscriptionsPerSession: 1e6,
}

/**
 * @param options.replica the configuration key `replica`
 * @param options.settings the other configuration keys; by default, limits that are never reached
 * @param options.core the core that all nodes are pinned to
 * @returns a cluster whose nodes are all connected
 */
export async function startCluster(main, names, { replica, core, settings = { limits: unlimited } } = {}) {
  const folder = temporaryFolder()
  const identity = path.join(folder, 'identity')
  const init = spawnSync(process.execPath, [main, 'cluster', 'init', identity], { encoding: 'utf8' })
  if (init.status !== 0) throw new Error(`cluster init: ${init.stderr}`)
  const nodes = []
  /** Adds a node, but does not start it. */
  const add = async (name) => {
    const [port, link] = await freePorts(2)
    const seeds = nodes.map((node) => node.link)
    const node = new Node(main, name, {
      port,
      link,
      identity,
      data: path.join(folder, name),
      seeds,
      settings: { ...settings, replica },
      core,
    })
    nodes.push(node)
    return node
  }
  for (const name of names) await (await add(name)).start()
  const cluster = {
    nodes,
    add,
    whole: () =>
      Promise.all(
        nodes.map((node) => node.until((others) => others.length === nodes.length && others.every(isConnected))),
      ),
    stop: async () => {
      await Promise.all(nodes.map((node) => node.end('SIGKILL')))
      removeFolder(folder)
    },
  }
  await cluster.whole()
  return cluster
}

/** Starts one node that belongs to no cluster. @returns `nodes` and `stop`, as `startCluster` does */
export async function startAlone(main, settings) {
  const folder = temporaryFolder()
  const [port] = await freePorts(1)
  const node = new Node(main, 'a', { port, data: path.join(folder, 'a'), seeds: [], settings })
  await node.start()
  const stop = async () => {
    await node.end('SIGKILL')
    removeFolder(folder)
  }
  return { nodes: [node], stop }
}

const isConnected = ({ state, version }) => state === 'self' || (state === 'alive' && version > 0)

export class Node {
  #child
  #ended = Promise.resolve()
  #admin

  constructor(main, name, { port, link, identity, data, seeds, settings, core }) {
    Object.assign(this, { main, name, port, link, identity, data, seeds, settings, core })
  }

  get pid() {
    return this.#child.pid
  }

  get isRunning() {
    return running.has(this.#child)
  }

  async start() {
    const { main, name, port, link, identity, data, seeds } = this
    const joins = seeds.flatMap((seed) => ['--join', `127.0.0.1:${seed}`])
    const args = [
      main,
      'start',
      '--listen',
      `tcp://127.0.0.1:${port}`,
      '--data',
      data,
      '--log-level',
      'warn',
      '--admin',
      '127.0.0.1:0',
    ]
    if (identity) args.push('--cluster', identity, '--node', name, '--cluster-listen', `127.0.0.1:${link}`, ...joins)
    const config = path.join(data, '..', `${name}.yaml`)
    writeFileSync(config, JSON.stringify(this.settings))
    const child = spawn(...pinned(this.core, [process.execPath, ...args, '--config', config]), {
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    this.#child = child
    running.add(child)
    this.#ended = new Promise((resolve) => child.once('exit', resolve)).finally(() => running.delete(child))
    let [shown, complaint] = ['', '']
    child.stderr.on('data', (text) => (complaint = (complaint + text).slice(-2000)))
    await new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`node ${name} did not start: ${complaint}`)), startMs)
      child.stdout.on('data', (text) => {
        shown += text
        if (!shown.includes('demo/hello')) return
        clearTimeout(timer)
        resolve()
      })
      void this.#ended.then(() => reject(new Error(`node ${name} ended: ${complaint}`)))
    })
    this.#admin = {
      url: /admin: (http:\S+)/.exec(shown)[1],
      token: readFileSync(path.join(data, 'admin-token'), 'utf8').trim(),
    }
  }

  async get(url) {
    const answer = await fetch(`${this.#admin.url}${url}`, {
      headers: { authorization: `Bearer ${this.#admin.token}` },
    })
    if (!answer.ok) throw new Error(`${url}: ${answer.status} ${await answer.text()}`)
    return answer.json()
  }

  /** Polls this node's member list until `done(members)` is true. @returns milliseconds */
  async until(done, mostMs = startMs) {
    const begun = performance.now()
    for (;;) {
      const { nodes } = await this.get('/v1/cluster')
      const ms = performance.now() - begun
      if (done(nodes)) return ms
      if (ms > mostMs) throw new Error(`timeout on node ${this.name}, whose members are ${JSON.stringify(nodes)}`)
      await new Promise((resolve) => setTimeout(resolve, 5))
    }
  }

  async end(signal) {
    this.#child?.kill(signal)
    await this.#ended
  }
}
