import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import type { OutputScheduler } from '../../src/outputs/scheduler.ts'
import type { BufferDefinition, LoadedOutput } from '../../src/outputs/definition.ts'
import type { OutputReader } from '../../src/outputs/reader/reader.ts'
import { type OutputRecord, RecordError } from '../../src/payloads/expressions/record.ts'
import type { Origin } from '../../src/base/message/origin.ts'
import type { Position, Sink } from '../../src/outputs/sink.ts'
import type { StoredSource } from '../../src/outputs/source/stored-source.ts'
import type { Machine } from '../cluster/support/machine.ts'
import { assemblyOf } from '../cluster/support/node.ts'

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
  /** The configuration of a node at its next start. */
  definitionsOf: (node: string) => readonly BufferDefinition[]
  readonly #tables = new Map<string, SimulatedTable>()

  constructor(definitions: readonly BufferDefinition[]) {
    this.definitionsOf = () => definitions
  }

  table(name: string): SimulatedTable {
    if (!this.#tables.has(name)) this.#tables.set(name, new SimulatedTable())
    return this.#tables.get(name)!
  }

  buffers({ broker }: Machine): OutputScheduler {
    return assemblyOf(broker).outputs.scheduler
  }

  /** Undefined: the output does not run there. */
  reader({ broker, isUp }: Machine, name: string): OutputReader | undefined {
    return isUp ? assemblyOf(broker).outputs.instances.get(name)?.reader : undefined
  }

  /** Gives each output its table as the target. */
  load(definitions: readonly BufferDefinition[], machine: Machine): LoadedOutput[] {
    return definitions.map((definition) => ({
      kind: 'table',
      to: 'table',
      when: undefined,
      batch: 500,
      fingerprint: '',
      ...definition,
      createSink: ({ buffer }) => this.table((buffer as StoredSource).name).sink(machine),
    }))
  }

  /** As a reload does it. */
  configure(machine: Machine, definitions: readonly BufferDefinition[], broker: FleetBroker = machine.broker): void {
    assemblyOf(broker).outputs.configure(this.load(definitions, machine))
  }

  readonly attach = (broker: FleetBroker, machine: Machine): void =>
    this.configure(machine, this.definitionsOf(machine.name), broker)
}
