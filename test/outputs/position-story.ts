import { streamDefaults } from '../../src/destinations/definition.ts'
import { expect } from 'vitest'
import type { Message } from '../../src/base/message/message.ts'
import type { LoadedOutput } from '../../src/outputs/definition.ts'
import type { Outputs } from '../../src/outputs/outputs.ts'
import type { OutputStats } from '../../src/outputs/control.ts'
import { RecordError } from '../../src/payloads/expressions/record.ts'
import type { Position, SendResult, Sink } from '../../src/outputs/sink.ts'
import type { Machine } from '../cluster/support/machine.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { bufferDefinition } from '../sim/outputs.ts'
import { assemblyOf } from '../cluster/support/node.ts'

// A story is a list of steps. Messages are numbered from 0, and the result is what each database has in the end.
//
//   3, 3u                 publishes three messages to t/a, or to u/a
//   to:B                  reload. `a` is another address of the database A, S is another schema in it, and W stores no position
//   filter:u, stream:s    reload. The streams q, r and s have all topics, and u has u/#
//   only:b, boot:b        the next reload reaches one node only, or is a restart of it with the changed file. `all` reloads the others
//   flow:40               publishes 40 messages during the next steps, one each 50 ms, on all nodes in turn
//   dump, restore         of the current database; `dump:x` names the dump
//   backup, revert        of the store of the first node; `backup:x` names the backup
//   down, up, mute        of all databases; `mute` loses the answer to the next commit, and then goes down
//   gone:A, back          one database is down; it is up again
//   stall, land           the next batch has no answer; it reaches the database
//   late, wait, expire    answers take 5 s; six seconds pass; the time of `keep` passes
//   slow, fast            a slow database takes one more batch
//   bad:N, good           message N cannot be converted, or all can again. L in the result are the dead letters
//   clock:-60             sets all wall clocks back by a minute
//   rewind:2, pause, resume, crash, remove

interface Contents {
  readonly rows: readonly number[]
  readonly positions: Readonly<Record<string, Position>>
}

interface StoryConfig {
  readonly to: string
  readonly filter?: string
  readonly stream?: string
}

const empty: Contents = { rows: [], positions: {} }
const numberOf = (message: Message): number => Number(Buffer.from(message.payload()))

export class Story {
  readonly cluster: TestCluster
  readonly warnings: string[] = []
  readonly #databases = new Map<string, Contents>()
  readonly #dumps = new Map<string, Contents>()
  readonly #backups = new Map<string, () => void>()
  readonly #outputs = new Map<string, Outputs>()
  readonly #connections = new Set<(why: string) => void>()
  readonly #batch: number
  readonly #keepSeconds: number
  #config: StoryConfig | undefined = { to: 'A', filter: 't' }
  /** The files of the nodes that have not got the last change. */
  readonly #oldConfigs = new Map<string, StoryConfig | undefined>()
  #nextReload: { readonly node: string; readonly restarts: boolean } | undefined = undefined
  #state: 'up' | 'down' | 'mute' | 'late' | 'stall' = 'up'
  #gone = ''
  /** The messages of `flow`, and whether the broker has refused them. */
  readonly #isRefused = new Map<number, () => boolean>()
  readonly #stalled: (() => unknown)[] = []
  #batchesLeft = Infinity
  #next = 0
  #bad = NaN

  /** The buffer is on the first node, and so is the stream q. The other streams are on the last one. */
  constructor(nodes: string, batch = 2, keepSeconds = 300) {
    this.#keepSeconds = keepSeconds
    this.#batch = batch
    const stream = (name: string, filter: string, node = nodes.at(-1)) =>
      [`$stream/${name}`, { ...streamDefaults, filter, node }] as const
    this.cluster = new TestCluster(nodes.split(''), {
      joinsAll: true,
      destinations: new Map([stream('q', '+/a', 'a'), stream('r', '+/a'), stream('s', '+/a'), stream('u', 'u/#')]),
      withBroker: (broker, machine) => {
        this.#outputs.set(machine.name, assemblyOf(broker).outputs)
        this.#configure(machine)
      },
      logged: ({ message }) => message.includes('the target') && this.warnings.push(message),
    })
    this.cluster.until(() => this.#output !== undefined)
    this.cluster.run(300)
  }

  /** Such as `A 0-2 5, B 3-4`. */
  tell(steps: string): string {
    for (const step of steps.split(' ')) {
      this.#step(...(step.split(':') as [string, string?]))
      if (/^(flow|only|boot):/.test(step)) continue
      this.cluster.run(this.cluster.machines.size > 1 && step.includes(':') ? 3000 : 250)
      this.#onOutput((output) => output.source.isPaused || output.resume())
      this.cluster.run(100)
    }
    this.cluster.run(500)
    const ranges = (rows: readonly number[]): string =>
      rows.map((n, at) => (rows[at - 1] !== n - 1 ? ` ${n}` : rows[at + 1] === n + 1 ? '' : `-${n}`)).join('')
    const { deadLetters } = this.cluster.machine('a').broker.parts
    const letters = [...deadLetters.numbers()].map((seq) => numberOf(deadLetters.letter(seq)!.message))
    const filled = [...this.#databases, ['L', { rows: letters }] as const].filter(([, { rows }]) => rows.length > 0)
    return filled.map(([name, { rows }]) => name + ranges(rows)).join(', ')
  }

  get acknowledged(): number[] {
    return Array.from({ length: this.#next }, (_, at) => at).filter((at) => this.#isRefused.get(at)?.() !== true)
  }

  get stats(): OutputStats {
    return this.statsOn(this.#output!.machine.name)!
  }

  /** As a node shows it, also while the output does not run there. */
  statsOn(node: string): OutputStats | undefined {
    let stats: OutputStats | undefined
    this.cluster.machine(node).process.enter(() => (stats = this.#outputs.get(node)!.instances.get('o')?.stats()))
    return stats
  }

  /** Of all databases, in ascending order. */
  get rows(): number[] {
    return [...this.#databases.values()].flatMap(({ rows }) => rows).sort((a, b) => a - b)
  }

  get #output() {
    const machines = [...this.cluster.machines.values()]
    const found = machines.map((machine) => ({ machine, output: this.#outputs.get(machine.name)!.instances.get('o') }))
    const running = found.filter(({ output }) => output?.isRunning)
    expect(running.length).toBeLessThan(2)
    return running[0]
  }

  #onOutput(use: (output: NonNullable<ReturnType<Outputs['instances']['get']>>) => unknown): void {
    const found = this.#output
    found?.machine.process.enter(() => use(found.output!))
  }

  #step(step: string, value = ''): unknown {
    const { cluster } = this
    const database = this.#config?.to.toUpperCase() ?? ''
    if (/^\d/.test(step)) {
      const texts = Array.from({ length: parseInt(step) }, () => String(this.#next++))
      return cluster.publish(cluster.client('a', 'sensor'), step.endsWith('u') ? 'u/a' : 't/a', texts)
    }
    switch (step) {
      case 'to':
        return this.#reload({ ...this.#config, to: value })
      case 'filter':
      case 'stream':
        return this.#reload({ to: this.#config?.to ?? 'A', [step]: value })
      case 'remove':
        return this.#reload(undefined)
      case 'only':
      case 'boot':
        return (this.#nextReload = { node: value, restarts: step === 'boot' })
      case 'all':
        return this.#reload(this.#config)
      case 'flow':
        return this.#flow(Number(value))
      case 'gone':
      case 'back':
        return (this.#gone = value)
      case 'clock':
        return cluster.machines.forEach((machine) => machine.stepClock(Number(value) * 1000))
      case 'land':
        return this.#stalled.splice(0).forEach((commit) => commit())
      case 'expire':
        return cluster.run(this.#keepSeconds * 1000)
      case 'dump':
        return this.#dumps.set(value, this.#databases.get(database) ?? empty)
      case 'restore':
        this.#databases.set(database, this.#dumps.get(value)!)
        return [...this.#connections].forEach((lost) => lost('restored'))
      case 'backup':
        this.#backups.set(value, cluster.machine('a').backUp())
        return cluster.until(() => this.#output !== undefined)
      case 'revert':
        this.#backups.get(value)!()
        cluster.restart('a')
        return cluster.until(() => this.#output !== undefined)
      case 'bad':
      case 'good':
        return (this.#bad = parseInt(value))
      case 'slow':
      case 'fast':
        return (this.#batchesLeft = step === 'slow' ? 1 : Infinity)
      case 'up':
      case 'down':
      case 'mute':
      case 'late':
      case 'stall':
        return (this.#state = step)
      case 'wait':
        return cluster.run(6000)
      case 'rewind':
        return this.#onOutput(
          (output) => void output.rewind({ offset: value === 'latest' ? output.end : Number(value) }),
        )
      case 'pause':
      case 'resume':
        return this.#onOutput((output) => output[step]())
      case 'crash':
        cluster.crash('a')
        cluster.restart('a')
        return cluster.until(() => this.#output !== undefined)
      default:
        throw new Error(`no such step: ${step}`)
    }
  }

  #flow(count: number): void {
    const { cluster } = this
    const clients = [...cluster.machines.keys()].map((node) => cluster.client(node, `flow-${this.#next}-${node}`))
    for (let at = 0; at < count; at++)
      cluster.time.after(at * 50, () => {
        const client = clients[at % clients.length]!
        const sent = client.publish('t/a', String(this.#next), 1)
        this.#isRefused.set(this.#next++, () => client.acked.some(({ id, reason }) => id === sent && reason >= 0x80))
      })
  }

  #reload(config: StoryConfig | undefined): void {
    const { cluster } = this
    const { node, restarts = false } = this.#nextReload ?? {}
    for (const name of cluster.machines.keys())
      if (name === (node ?? name)) this.#oldConfigs.delete(name)
      else if (!this.#oldConfigs.has(name)) this.#oldConfigs.set(name, this.#config)
    this.#config = config
    this.#nextReload = undefined
    if (restarts) {
      cluster.crash(node!)
      cluster.restart(node!)
      return cluster.until(() => this.#output !== undefined)
    }
    for (const machine of cluster.machines.values()) machine.process.enter(() => this.#configure(machine))
  }

  #configure(machine: Machine): void {
    const outputs = this.#outputs.get(machine.name)!
    const config = this.#oldConfigs.has(machine.name) ? this.#oldConfigs.get(machine.name) : this.#config
    if (config === undefined) return outputs.configure([])
    const { to, filter, stream } = config
    const definition: LoadedOutput = {
      ...bufferDefinition('o', {
        filters: filter ? [`${filter}/#`] : [],
        stream,
        node: 'a',
        keepSeconds: this.#keepSeconds,
      }),
      kind: 'model',
      to,
      when: undefined,
      batch: this.#batch,
      fingerprint: JSON.stringify(config),
      createSink: () => this.#sink(to, machine),
    }
    outputs.configure([definition])
  }

  #sink(to: string, { process }: Machine): Sink {
    const name = to.toUpperCase()
    const down = { type: 'retry', why: 'down', isBroken: true } as const
    const answer = <T>(result: T, done: (result: T) => void): void =>
      void this.cluster.time.after(this.#state === 'late' ? 5000 : 2, () => process.enter(() => done(result)))
    let onLost = (_why: string): void => {}
    const isDown = (): boolean => this.#state === 'down' || this.#gone === name
    const at = (place: string, stream: string) => this.#databases.get(place.toUpperCase())?.positions[stream]
    let seen: { place: string; position?: Position | undefined } = { place: to }
    /** Like PostgreSQL: only if the position is still the one that the connection has seen. */
    const commit = (session: typeof seen, added: readonly number[], end: Position): SendResult => {
      const database = session.place.toUpperCase()
      if (name !== 'W' && at(database, end.stream) !== session.position) return down
      const { rows, positions } = this.#databases.get(database) ?? empty
      this.#databases.set(database, { rows: [...rows, ...added], positions: { ...positions, [end.stream]: end } })
      session.position = end
      return { type: 'confirmed' }
    }
    const fence: Sink['fence'] = (position, done) => answer(isDown() ? down : commit(seen, [], position), done)
    return {
      window: 1,
      ...(name !== 'W' && { fence }),
      open: (done, lost, stream, { unsettledPlace = to, previousStreams = [] } = {}) => {
        this.#connections.add((onLost = (why) => process.enter(() => lost(why))))
        const isUnsettled = [unsettledPlace, to].sort().join() === 'A,S'
        const place = isUnsettled ? unsettledPlace : to
        seen = { place, position: at(place, stream) }
        const previousPositions = previousStreams.flatMap((one) => at(place, one) ?? [])
        const stored = name === 'W' ? {} : { ...seen, isUnsettled, previousPositions }
        answer(isDown() ? down : ({ type: 'open', ...stored } as const), done)
      },
      close: () => void this.#connections.delete(onLost),
      batch: () => {
        const added: number[] = []
        return {
          isFull: false,
          add: ({ message }) => {
            if (numberOf(message) === this.#bad) throw new RecordError('bad')
            added.push(numberOf(message))
          },
          send: (end, done) => {
            if (isDown() || this.#batchesLeft-- <= 0) return answer(down, done)
            if (this.#state === 'stall') {
              this.#state = 'up'
              return void this.#stalled.push(commit.bind(undefined, seen, added, end), () => answer(down, done))
            }
            const result = commit(seen, added, end)
            if (this.#state === 'mute') this.#state = 'down'
            answer(isDown() ? down : result, done)
          },
          preview: () => [],
        }
      },
    }
  }
}
