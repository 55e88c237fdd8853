import { silentLog } from '../../src/admin/api/log-level.ts'
import type { StreamStart } from '../../src/destinations/consumer.ts'
import { ConversionMemory } from '../../src/outputs/reader/conversion-memory.ts'
import type { Expression } from '../../src/payloads/expressions/expression.ts'
import { OutputReader, type Target } from '../../src/outputs/reader/reader.ts'
import { NoFields, type OutputRecord, RecordError } from '../../src/payloads/expressions/record.ts'
import type { Batch, OpenResult, Position, SendResult, Sink } from '../../src/outputs/sink.ts'
import type { OutputSource, OutputProgress, Rejection } from '../../src/outputs/source/source.ts'
import { Tasks } from '../../src/base/util/tasks.ts'
import { SimulatedClock } from '../sim/clock.ts'
import { SimulationRandom } from '../sim/random.ts'
import { noOrigin } from '../../src/base/message/origin.ts'

// A reader between a simulated stream and a simulated destination.

/** `unmet`, `undecided`: by `when`. `unconvertible`: `Batch.add` throws. `refused`: by the destination, which says so. `failing`: like an outage. */
export type Content = 'good' | 'unmet' | 'undecided' | 'unconvertible' | 'refused' | 'failing'
export type ModelRecord = OutputRecord & { readonly content: Content }

const when = {
  evaluate({ content }: ModelRecord) {
    if (content === 'undecided') throw new NoFields('no JSON')
    return content === 'unmet' ? undefined : true
  },
} as unknown as Expression

export interface Stored {
  readonly progress: OutputProgress
  readonly letters: readonly number[]
}

export class World {
  readonly random: SimulationRandom
  readonly clock: SimulatedClock
  readonly source = new ModelSource(this)
  readonly sink = new ModelSink(this)
  readonly warnings: string[] = []
  /** The probability of each fault. */
  faults = 0
  batch = 100
  /** The topic and the origin of the next messages. */
  topic = 'a'
  origin = noOrigin
  reader!: OutputReader
  #tasks: Tasks | undefined = undefined

  constructor(seed: number) {
    this.random = new SimulationRandom(seed)
    this.clock = new SimulatedClock(this.random.fork(1))
  }

  get target(): Target {
    return { sink: this.sink, when, batch: this.batch }
  }

  get fails(): boolean {
    return this.random.chance(this.faults)
  }

  /** Also after a crash, which loses what is not durable. */
  start(): this {
    const { clock, random, source } = this
    this.#tasks?.stop()
    if (this.#tasks) this.reader.stop()
    source.crash()
    const warn = (_: object, text: string): void => void this.warnings.push(text)
    const log = { ...silentLog, warn, error: warn }
    this.reader = new OutputReader({
      host: { clock, random, log },
      tasks: (this.#tasks = new Tasks(clock)),
      source,
      memory: new ConversionMemory(),
    })
    this.reader.use(this.target)
    return this
  }

  publish(...contents: readonly Content[]): this {
    const { records } = this.source
    for (const content of contents)
      records.push({
        content,
        message: { expiresAtMs: Infinity, topic: { name: this.topic, shown: this.topic }, origin: this.origin },
        offset: records.length,
        atMs: Math.floor(this.clock.wall()),
      } as ModelRecord)
    this.reader?.wake()
    return this
  }

  run(ms: number): this {
    const endMs = this.clock.now() + ms
    this.clock.at(endMs, () => {})
    for (let steps = 0; this.clock.nextMs <= endMs; steps++) {
      if (steps > 1e6) throw new Error('the reader does not come to rest')
      this.clock.step()
    }
    return this
  }

  later(run: () => void): void {
    this.clock.after(this.random.between(0.1, this.fails ? 200 : 3), run)
  }

  offsetsOf(...contents: readonly Content[]): number[] {
    return this.source.records.filter(({ content }) => contents.includes(content)).map(({ offset }) => offset)
  }
}

class ModelSource implements OutputSource {
  readonly records: ModelRecord[] = []
  /** Earlier messages are removed. */
  first = 0
  following: OutputSource['following'] = () => undefined
  maxLetters = Infinity
  /** Changes that may not be durable yet, after the last one that is. */
  states: Stored[] = [
    { progress: { stream: 's', generation: 0, offset: 0, atMs: 0, sent: 0, rejected: [] }, letters: [] },
  ]
  #crashes = 0
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  /** A new object each time, as that of a buffer. */
  get progress(): OutputProgress {
    return { ...this.states.at(-1)!.progress }
  }

  get letters(): readonly number[] {
    return this.states.at(-1)!.letters
  }

  get end(): number {
    return this.records.length
  }

  get storedEnd(): number {
    return this.end
  }

  crash(): void {
    this.#crashes++
    this.states = [this.#world.random.pick(this.states)]
  }

  read(offset: number, blocks: boolean): OutputRecord | undefined {
    if (blocks || !this.#world.fails) return this.records[Math.max(offset, this.first)]
    this.#world.later(() => this.#world.reader.wake())
    return undefined
  }

  save(progress: OutputProgress): void {
    this.reject([], progress)
  }

  reject(rejections: readonly Rejection[], progress: OutputProgress): void {
    this.states.push({ progress, letters: [...this.letters, ...rejections.map(({ offset }) => offset)] })
  }

  displacesLetters(rejections: readonly Rejection[]): boolean {
    return this.letters.length + rejections.length > this.maxLetters
  }

  mayRun(): boolean {
    return true
  }

  whenDurable(then: () => void): void {
    const [crashes, state] = [this.#crashes, this.states.at(-1)!]
    this.#world.later(() => {
      if (crashes !== this.#crashes) return
      this.states.splice(0, this.states.indexOf(state))
      then()
    })
  }

  offsetOf(start: StreamStart): number {
    if (typeof start === 'string') throw new Error(`not modelled: ${start}`)
    if ('offset' in start) return start.offset
    return this.records.find(({ atMs, offset }) => offset >= this.first && atMs >= start.atMs)?.offset ?? this.end
  }
}

class ModelSink implements Sink {
  window = 1
  strictOrder = false
  /** It stores the position with each batch, like a database. Otherwise it is like a webhook. */
  storesPosition = true
  /** It names the refused messages of a batch. Without a position, it takes the others. */
  namesRejected = false
  /** Replaces the answer to each batch. */
  answer: SendResult | undefined = undefined
  /** Replaces the answer to a batch, if it gives one. */
  intercept: (offsets: readonly number[]) => SendResult | undefined = () => undefined
  /** The answer to a batch with a `failing` message. */
  failure: SendResult = { type: 'retry', why: 'HTTP 500', symptom: 'refused' }
  rows: number[] = []
  freshStarts = 0
  position: Position | undefined = undefined
  /** The time of each batch. */
  readonly requests: number[] = []
  #connection:
    { readonly lost: (why: string) => void; isOpen: boolean; readonly waiting: (() => SendResult)[] } | undefined
  /** Batches that follow a failed one are not run. */
  #skips = 0
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  open(done: (result: OpenResult) => void, lost: (why: string) => void): void {
    if (this.#connection) throw new Error('opened twice')
    this.#connection = { lost, isOpen: false, waiting: [] }
    const connection = this.#connection
    this.#skips = 0
    this.#world.later(() => {
      if (connection !== this.#connection) return
      connection.isOpen = !this.#world.fails
      done(connection.isOpen ? { type: 'open', position: this.position } : this.#failure())
    })
  }

  close(): void {
    // A batch that is on its way may still arrive.
    if (this.#world.random.once(2)) this.#connection?.waiting.shift()?.()
    this.#connection = undefined
  }

  forgetTarget(): void {
    if (this.#connection) throw new Error('the sink is still open')
    this.freshStarts++
  }

  disconnect(): void {
    if (this.#connection?.isOpen) this.#connection.lost('closed')
  }

  batch(): Batch {
    const records: ModelRecord[] = []
    const room = this.#world.fails ? 3 : Infinity
    return {
      get isFull() {
        return records.length >= room
      },
      add(record) {
        if ((record as ModelRecord).content === 'unconvertible') throw new RecordError('no number')
        records.push(record as ModelRecord)
      },
      send: (end, done) => this.#send(records, end, done),
      ...(this.storesPosition && {
        test: (done: (result: SendResult) => void) => this.#send(records, undefined, done),
      }),
      preview: () => [],
    }
  }

  /** @param end undefined: a dry run */
  #send(records: readonly ModelRecord[], end: Position | undefined, done: (result: SendResult) => void): void {
    const connection = this.#connection
    if (!connection?.isOpen || connection.waiting.length >= this.window || records.length === 0)
      throw new Error('this batch must not be sent')
    this.requests.push(this.#world.clock.now())
    const run = (): SendResult => {
      if (this.#skips > 0) return (this.#skips--, { type: 'retry', why: 'an earlier batch has failed' })
      const result = this.answer ?? this.intercept(records.map(({ offset }) => offset)) ?? this.#store(records, end)
      if (result.type !== 'confirmed') this.#skips = connection.waiting.length
      return result
    }
    connection.waiting.push(run)
    const answers = (this.#answers = connection.waiting.length === 1 ? [] : this.#answers)
    answers.push(done)
    this.#world.later(() => {
      if (connection === this.#connection) answers.shift()!(connection.waiting.shift()!())
    })
  }

  #answers: ((result: SendResult) => void)[] = []

  #store(records: readonly ModelRecord[], end: Position | undefined): SendResult {
    if (this.#world.fails) return this.#failure()
    if (end === undefined)
      return records.some(({ content }) => content === 'good') ? { type: 'confirmed' } : this.failure
    if (records.some(({ content }) => content === 'failing')) return this.failure
    const refused = records.filter(({ content }) => content === 'refused')
    const named = refused.map(({ offset }) => ({ offset, why: 'refused' }))
    if (refused.length > 0 && this.namesRejected && this.storesPosition)
      return { type: 'rejected', why: 'refused', named }
    if (refused.length > 0 && !this.namesRejected) return { type: 'rejected', why: 'refused' }
    for (const { content, offset } of records) if (content !== 'refused') this.rows.push(offset)
    if (this.storesPosition) this.position = end
    if (this.#world.fails) return { type: 'retry', why: 'the answer is lost', isBroken: true }
    return { type: 'confirmed', rejected: named }
  }

  #failure(): Extract<SendResult, { type: 'retry' | 'blocked' }> {
    return this.#world.random.pick([
      { type: 'retry', why: 'busy' },
      { type: 'retry', why: 'busy', afterMs: 500 },
      { type: 'retry', why: 'closed', isBroken: true },
      { type: 'blocked', why: 'no permission' },
    ] as const)
  }
}
