// @run slow
import { describe, expect, test } from 'vitest'
import { streamDefaults } from '../../src/destinations/definition.ts'
import type { Message } from '../../src/mqtt/message.ts'
import type { LoadedOutput } from '../../src/outputs/definition.ts'
import { Outputs } from '../../src/outputs/outputs.ts'
import { type Position, RecordError, type Sink } from '../../src/outputs/sink.ts'
import { jsonCodec } from '../../src/store/tables/codecs.ts'
import type { Machine } from '../cluster/support/machine.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { bufferDefinition } from '../sim/outputs.ts'

// A story is a list of steps. Messages are numbered from 0, and the result is what each database has in the end.
//
//   3, 3u                 publishes three messages to t/a, or to u/a
//   to:B                  reload. `a` is another address of the database A, S is another schema in it, and W stores no position
//   filter:u, stream:s    reload. The streams r and s have all topics, and u has u/#
//   dump, restore         of the current database; `dump:x` names the dump
//   down, up, mute        of all databases; `mute` loses the answer to the next commit, and then goes down
//   late, wait            answers take 5 s; six seconds pass
//   slow, fast            a slow database takes one more batch
//   bad:N, good           message N cannot be converted, or all can again. L in the result are the dead letters
//   rewind:2, pause, resume, crash, remove

interface Contents {
  readonly rows: readonly number[]
  readonly positions: Readonly<Record<string, Position>>
}

const empty: Contents = { rows: [], positions: {} }
const numberOf = (message: Message): number => Number(Buffer.from(message.payload()))

class Story {
  readonly cluster: TestCluster
  readonly warnings: string[] = []
  readonly #databases = new Map<string, Contents>()
  readonly #dumps = new Map<string, Contents>()
  readonly #outputs = new Map<string, Outputs>()
  readonly #connections = new Set<(why: string) => void>()
  readonly #batch: number
  #config: { to: string; filter?: string; stream?: string } | undefined = { to: 'A', filter: 't' }
  #state: 'up' | 'down' | 'mute' | 'late' = 'up'
  #batchesLeft = Infinity
  #next = 0
  #bad = NaN

  /** The buffer is on the first node, and the streams are on the last one. */
  constructor(nodes: string, batch = 2) {
    this.#batch = batch
    const stream = (name: string, filter: string) =>
      [`$stream/${name}`, { ...streamDefaults, filter, node: nodes.at(-1) }] as const
    this.cluster = new TestCluster(nodes.split(''), {
      joinsAll: true,
      destinations: new Map([stream('r', '+/a'), stream('s', '+/a'), stream('u', 'u/#')]),
      withBroker: (broker, machine) => {
        this.#outputs.set(machine.name, new Outputs(broker))
        this.#configure(machine)
      },
      logged: ({ message }) => message.includes('destination') && this.warnings.push(message),
    })
    this.cluster.until(() => this.#output !== undefined)
    this.cluster.run(300)
  }

  /** Such as `A 0-2 5, B 3-4`. */
  tell(steps: string): string {
    for (const step of steps.split(' ')) {
      this.#step(...(step.split(':') as [string, string?]))
      this.cluster.run(this.cluster.machines.size > 1 && step.includes(':') ? 3000 : 250)
      this.#onOutput((output) => output.buffer.isPaused || output.resume())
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

  get #output() {
    const machines = [...this.cluster.machines.values()]
    const found = machines.map((machine) => ({ machine, output: this.#outputs.get(machine.name)!.hosted.get('o') }))
    const running = found.filter(({ output }) => output?.isRunning)
    expect(running.length).toBeLessThan(2)
    return running[0]
  }

  #onOutput(use: (output: NonNullable<ReturnType<Outputs['hosted']['get']>>) => unknown): void {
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
      case 'dump':
        return this.#dumps.set(value, this.#databases.get(database) ?? empty)
      case 'restore':
        this.#databases.set(database, this.#dumps.get(value)!)
        return [...this.#connections].forEach((lost) => lost('restored'))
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
        return (this.#state = step)
      case 'wait':
        return cluster.run(6000)
      case 'rewind':
        return this.#onOutput((output) => output.rewind({ offset: value === 'latest' ? output.end : Number(value) }))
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

  #reload(config: { to: string } | undefined): void {
    this.#config = config
    for (const machine of this.cluster.machines.values()) machine.process.enter(() => this.#configure(machine))
  }

  #configure(machine: Machine): void {
    const outputs = this.#outputs.get(machine.name)!
    if (this.#config === undefined) return outputs.configure([])
    const { to, filter, stream } = this.#config
    const definition: LoadedOutput = {
      ...bufferDefinition('o', { filters: filter ? [`${filter}/#`] : [], stream, node: 'a' }),
      ...{ kind: 'model', to, when: undefined, batch: this.#batch, fingerprint: JSON.stringify(this.#config) },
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
    return {
      window: 1,
      open: (done, lost, stream, formerPlace = to) => {
        this.#connections.add((onLost = (why) => process.enter(() => lost(why))))
        const at = (place: string) => this.#databases.get(place.toUpperCase())?.positions[stream]
        const former = [formerPlace, to].sort().join() === 'A,S' ? at(formerPlace) : undefined
        const stored = name === 'W' ? {} : { place: to, position: at(to), former }
        answer(this.#state === 'down' ? down : ({ type: 'open', ...stored } as const), done)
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
            if (this.#state === 'down' || this.#batchesLeft-- <= 0) return answer(down, done)
            const { rows, positions } = this.#databases.get(name) ?? empty
            this.#databases.set(name, { rows: [...rows, ...added], positions: { ...positions, [end.stream]: end } })
            if (this.#state === 'mute') this.#state = 'down'
            answer(this.#state === 'down' ? down : ({ type: 'confirmed' } as const), done)
          },
          preview: () => [],
        }
      },
    }
  }
}

describe('the position in a database', () => {
  test.each([
    ['2 dump 3 restore 1', 'A 0-5'],
    ['dump 3 restore 1', 'A 0-3'],
    ['dump 3 restore restore crash restore', 'A 0-2'],
    ['2 dump:x 2 dump:y 2 restore:x 1 restore:y', 'A 0-6'],
    ['1 dump rewind:latest 3 restore 1', 'A 0-4'],
    ['1 dump 2 pause 2 rewind:latest resume 2 restore', 'A 0-2 5-6'],
    ['dump 2 pause 2 rewind:latest resume 2 restore', 'A 0-1 4-5'],
    ['3 dump rewind:1 1 restore', 'A 0-2 1-3'],
    ['1 dump 3 pause restore rewind:1 resume', 'A 0-3'],
    ['3 rewind:1 dump 2 restore', 'A 0-2 1-4'],
    ['3 pause rewind:0 crash resume', 'A 0-2 0-2'],
    ['dump 6 slow restore crash fast 1', 'A 0-6'],
    ['dump 6 slow restore dump:x fast 1 restore:x', 'A 0-6'],
    ['dump 6 slow restore rewind:latest fast 1', 'A 0-1 6'],
    ['dump 2 to:B 2 to:A 4 mute restore up 1', 'A 0-1 4-8, B 2-3'],
    ['2 to:B 2 to:A 2 to:B 2', 'A 0-1 4-5, B 2-3 6-7'],
    ['2 to:W 2 to:A 2', 'A 0-1 4-5, W 2-3'],
    ['to:W 2 to:A dump 2 restore', 'W 0-1, A 2-3'],
    ['1 down 2 to:B up 1 to:A 1', 'A 0 4, B 1-3'],
    ['1 dump 1 to:B 2 to:A 1 restore', 'A 0-1 4, B 2-3'],
    ['1 dump 1 to:B 2 to:A restore', 'A 0-1, B 2-3'],
    ['2 to:B dump 2 restore', 'A 0-1, B 2-3'],
    ['dump 6 slow restore to:B fast 1 to:A', 'A 0-5, B 6'],
    ['dump 6 slow restore to:W fast 1 to:A', 'A 0-5, W 6'],
    ['2 to:B 2 pause rewind:1 to:A resume', 'A 0-1 1-3, B 2-3'],
    ['1 mute 1 to:a up 1', 'A 0-2'],
    ['1 mute 1 to:S up 1 to:A 1', 'A 0-1 3, S 2'],
    ['dump 1 mute 1 to:S up 1 to:A restore', 'A 0-1, S 2'],
    ['1 late 1 up to:B 1 wait', 'A 0-1, B 2'],
    ['dump 1 pause 1 mute resume to:B slow slow to:A fast up 1 restore', 'A 0-2'],
    ['1 dump 2 to:a 1 restore', 'A 0-3'],
    ['dump 2 to:a 1 restore', 'A 0-2'],
    ['1 dump 2 pause restore to:a resume', 'A 0-2'],
    ['1 dump 1 filter:u 1 1u filter:t 1 restore', 'A 0-1 3-4'],
    ['stream:s dump 3 restore', 'A 0-2'],
    ['dump bad:1 3 crash restore', 'A 0 2, L 1'],
    ['dump bad:1 3 good restore', 'A 0 2, L 1'],
    ['bad:1 3 good dump rewind:0 restore', 'A 0 2 0-2, L 1'],
    ['dump bad:1 3 good rewind:0 restore', 'A 0-2, L 1'],
  ])('%s', (steps, result) => {
    const story = new Story('a')
    expect(story.tell(steps)).toBe(result)
    if (!steps.includes('restore')) expect(story.warnings).toEqual([])
    else if (!steps.includes('restore rewind:1')) expect(story.warnings[0]).toContain('has lost data')
  })

  test('a database that refuses a refill for long does not displace what is known of it', () => {
    const story = new Story('a')
    expect(story.tell(`dump 4 slow restore ${'down up '.repeat(40)}fast restore`)).toBe('A 0-3')
  })
})

describe('a reload of the source', () => {
  const stories: [steps: string, result: string][] = [
    ['2 stream:s 2', 'A 0-3'],
    ['1 down 2 stream:s 2 up', 'A 0-4'],
    ['1 down 2 stream:u 1 1u up', 'A 0-2 4'],
    ['1u 1 stream:s 1', 'A 1 0 2'],
    ['stream:s 2 filter:t 2 stream:s 2', 'A 0-5'],
    ['stream:s 1 down 2 filter:t 2 up', 'A 0-4'],
    ['down 1 stream:s 1 filter:t 1 stream:s 1 up', 'A 0-3'],
    ['stream:s 1 filter:t 1 1u stream:s', 'A 0-2'],
    ['1 stream:r 1 stream:s 1 stream:r 1', 'A 0-3'],
    ['stream:r down 2 stream:s 1 stream:r 1 up', 'A 0-3'],
    ['stream:u 1u stream:s 1 stream:u 1u 1', 'A 0-2'],
    ['1 filter:u 1 1u stream:s', 'A 0 2 1'],
    ['down 3 stream:s 1 filter:t 1 up', 'A 0-4'],
    ['to:W 1 down 1 stream:s 1 up', 'W 0-2'],
    ['1 pause stream:s 1', 'A 0'],
    ['1 pause 1 stream:s 1 resume', 'A 0-2'],
  ]
  test.each<[string, string]>([
    ...stories,
    ['1 down 1 stream:s crash 1 up', 'A 0-2'],
    ['2 stream:s 1 rewind:0', 'A 0-2 0-2'],
    ['1 down 1 remove 1 stream:s up', 'A 0-2'],
  ])('%s', (steps, result) => expect(new Story('a').tell(steps)).toBe(result))

  test.each(stories.slice(0, 6))('on two nodes: %s', (steps, result) => {
    // Time in which the sources overlap is left free of messages.
    const rows = new Story('ab').tell(steps.replace(/ (stream|filter):/g, ' to:A$&'))
    expect(rows).toBe(result)
  })
})

test('the state of a deleted output is removed on all nodes, and that of a bridge stays', () => {
  const story = new Story('ab')
  const { cluster } = story
  const keys = (): string[][] =>
    [...cluster.machines.values()].map(({ broker }) => [
      ...broker.parts.store.table('output-states', jsonCodec()).keys(),
    ])
  const { broker, process } = cluster.machine('a')
  const rows = broker.parts.store.table('output-states', jsonCodec<unknown>())
  process.enter(() => ['bridge/', 'bridge/id'].forEach((key) => rows.set(key, {})))
  story.tell('down 1 remove')
  cluster.run(21_000)
  expect(keys()[1]).toEqual(['o/', 'o/intakes'])
  story.tell('filter:t up remove')
  cluster.run(21_000)
  expect(keys()).toEqual([['bridge/', 'bridge/id'], []])
})
