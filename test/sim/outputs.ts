import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import { Tasks } from '../../src/base/util/tasks.ts'
import { OutputScheduler } from '../../src/outputs/scheduler.ts'
import type { BufferDefinition } from '../../src/outputs/definition.ts'
import { ConversionMemory } from '../../src/outputs/reader/conversion-memory.ts'
import { OutputReader } from '../../src/outputs/reader/reader.ts'
import { type OutputRecord, RecordError } from '../../src/payloads/expressions/record.ts'
import type { Origin } from '../../src/base/message/origin.ts'
import type { Position, Sink } from '../../src/outputs/sink.ts'
import type { Machine } from '../cluster/support/machine.ts'

export function bufferDefinition(name: string, changes: Partial<BufferDefinition> = {}): BufferDefinition {
  const limits = { maxBytes: 2 ** 30, overflow: 'reject', keepSeconds: 3600 } as const
  return { name, tenant: undefined, filters: ['t/#'], stream: undefined, node: undefined, ...limits, ...changes }
}

export interface Row extends Pick<OutputRecord, 'offset' | 'atMs'>, Pick<Origin, 'client' | 'user'> {
  readonly id: string
  readonly topic: string
  readonly text: string
  readonly retain: boolean
  /** The node that has sent it. */
  readonly node: string
}

/** A destination that commits rows and position together, as a database does. It rejects texts that begin with `bad`. */
export class SimulatedTable {
  readonly rows: Row[] = []
  isUp = true
  /** False: like a webhook, it cannot recognise a repeated batch. */
  storesPosition = true
  /** By stream. */
  readonly #positions = new Map<string, Position>()
  /** A new connection ends the transactions of earlier ones. */
  #connection = 0

  get texts(): string[] {
    return this.rows.map(({ text }) => text)
  }

  sink({ name: node, process, testCluster }: Machine): Sink {
    let connection = 0
    // A request arrives even if its sender has crashed meanwhile.
    const request = <T>(run: () => T, done: (result: T) => void): void =>
      void testCluster.time.after(5 * testCluster.latencyMs(), () => {
        const result = run()
        testCluster.time.after(5 * testCluster.latencyMs(), () => process.enter(() => done(result)))
      })
    const down = { type: 'retry', why: 'the table is not reachable', isBroken: true } as const
    return {
      window: 1,
      open: (done, _lost, stream) => {
        connection = ++this.#connection
        request(() => (this.isUp ? ({ type: 'open', position: this.#positions.get(stream) } as const) : down), done)
      },
      close() {},
      batch: () => {
        const rows: Row[] = []
        const own = connection
        const commit = (end: Position) => {
          if (!this.isUp || own !== this.#connection) return down
          this.rows.push(...rows)
          if (this.storesPosition) this.#positions.set(end.stream, end)
          return { type: 'confirmed' } as const
        }
        return {
          isFull: false,
          add: (record) => void rows.push(rowOf(record, node)),
          send: (end, done) => request(() => commit(end), done),
          preview: () => [],
        }
      },
    }
  }
}

function rowOf(record: OutputRecord, node: string): Row {
  const { message, offset, atMs } = record
  const { client, user } = message.origin
  const text = Buffer.from(message.payload()).toString().trim()
  if (text.startsWith('bad')) throw new RecordError('a bad\0text')
  return { id: record.id(), topic: message.topic.name, text, retain: message.retain, client, user, offset, atMs, node }
}

/** The outputs of all nodes of a simulated cluster. Pass `attach` as its option `withBroker`. */
export class SimulatedOutputs {
  /** The configuration of a node at its next start. Undefined: it does not use outputs, like a stand-in. */
  definitionsOf: (node: string) => readonly BufferDefinition[] | undefined
  readonly #tables = new Map<string, SimulatedTable>()
  readonly #nodes = new Map<FleetBroker, { buffers: OutputScheduler; readers: Map<string, OutputReader> }>()

  constructor(definitions: readonly BufferDefinition[]) {
    this.definitionsOf = () => definitions
  }

  table(name: string): SimulatedTable {
    if (!this.#tables.has(name)) this.#tables.set(name, new SimulatedTable())
    return this.#tables.get(name)!
  }

  buffers({ broker }: Machine): OutputScheduler {
    return this.#nodes.get(broker)!.buffers
  }

  /** Undefined: the output does not run there. */
  reader({ broker, isUp }: Machine, name: string): OutputReader | undefined {
    return isUp ? this.#nodes.get(broker)?.readers.get(name) : undefined
  }

  /** As `Outputs.settle`. */
  readonly settle = (broker: FleetBroker, done: () => void): void => {
    const { readers } = this.#nodes.get(broker)!
    let left = readers.size
    if (left === 0) done()
    for (const reader of readers.values()) reader.use(undefined, () => --left === 0 && done())
  }

  readonly attach = (broker: FleetBroker, machine: Machine): void => {
    const definitions = this.definitionsOf(machine.name)
    if (definitions === undefined) return
    const { host } = broker.parts
    const tasks = new Tasks(host.clock)
    const readers = new Map<string, OutputReader>()
    const buffers = new OutputScheduler(broker, {
      start: (source) => {
        const reader = new OutputReader({ host, tasks, source, memory: new ConversionMemory() })
        readers.set(source.name, reader)
        source.onReadable = reader.wake
        source.isBusy = () => reader.isBusy
        reader.use({ sink: this.table(source.name).sink(machine), when: undefined, batch: 500 })
      },
      stop: ({ name }) => {
        readers.get(name)!.stop()
        readers.delete(name)
      },
    })
    buffers.configure(definitions)
    this.#nodes.set(broker, { buffers, readers })
  }
}
