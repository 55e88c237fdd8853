import type { FleetBroker } from '../fleet/fleet-broker.ts'
import { gather } from '../coordination/port/node-calls.ts'
import { bufferAddress, destinationKey } from '../destinations/address.ts'
import type { StoredSource } from './source/stored-source.ts'
import { OutputScheduler } from './scheduler.ts'
import type { HostedOutput, OutputControl } from './control.ts'
import type { LoadedOutput } from './definition.ts'
import { outputOfInstance } from './instances.ts'
import { LocalOutput, type SharedOutput } from './output.ts'
import { PartitionedOutput } from './partitioned.ts'
import { SharedTarget } from './shared-target.ts'
import type { Sink } from './sink.ts'
import type { OutputState } from './states.ts'

/** The outputs and bridges of a node. */
export class Outputs implements OutputControl {
  configured: ReadonlyMap<string, SharedOutput> = new Map()
  readonly scheduler: OutputScheduler
  readonly #broker: FleetBroker
  readonly #outputs = new Map<string, LocalOutput>()
  #isStopping = false

  constructor(broker: FleetBroker) {
    this.#broker = broker
    this.scheduler = new OutputScheduler(broker, {
      start: (source) => this.#isStopping || this.#outputOf(source).start(),
      stop: ({ name }) => this.#outputs.get(name)?.stop(),
    })
  }

  /** An output has one for each partition of its stream. */
  get instances(): ReadonlyMap<string, LocalOutput> {
    const { scheduler } = this
    const here = scheduler.names.filter(
      (name) =>
        this.#outputs.get(name)?.isRunning === true || scheduler.nodeOf(name) === this.#broker.destinations.self,
    )
    const stored = [...scheduler.removed(), ...here.flatMap((name) => scheduler.stored(name) ?? [])]
    const hosted = new Map(stored.map((source) => [source.name, this.#outputOf(source)]))
    for (const name of this.#outputs.keys()) if (!hosted.has(name)) this.#outputs.delete(name)
    return hosted
  }

  get hosted(): ReadonlyMap<string, HostedOutput> {
    const { partitions } = this.#broker.destinations
    const outputs = new Map<string, HostedOutput>()
    const byOutput = Map.groupBy(this.instances.values(), ({ source }) => source.output)
    for (const [name, instances] of byOutput)
      outputs.set(name, partitions.countOf(this.addressOf(name)) > 1 ? new PartitionedOutput(instances) : instances[0]!)
    return outputs
  }

  /** Call it before the first client connects, and at each reload. */
  configure(definitions: readonly LoadedOutput[]): void {
    this.configured = new Map(definitions.map((definition) => [definition.name, this.#withShared(definition)]))
    const bridges = definitions.flatMap(({ name, bridged }) =>
      bridged ? [[destinationKey(bufferAddress(name)), bridged] as const] : [],
    )
    this.#broker.parts.mesh.configure(new Map(bridges))
    this.scheduler.stateTopics.configure(definitions)
    // This stops those that are removed, or have another stream now.
    this.scheduler.configure(definitions)
    for (const [name, output] of this.#outputs) output.configure(this.configured.get(outputOfInstance(name)))
  }

  /** See `Directory.hasOtherOutputs`. */
  compareNodesBy(hasOtherOutputs: (node: string) => boolean): void {
    this.#broker.destinations.directory.hasOtherOutputs = hasOtherOutputs
  }

  addressOf(name: string): string {
    return this.scheduler.addressOf(name)
  }

  stateOf(name: string): Pick<OutputState, 'get'> {
    return this.scheduler.stateOf(name)
  }

  previewSink(name: string): Promise<Sink> {
    return Promise.resolve(this.configured.get(name)!.createSink({ host: this.#broker.parts.host, broker: undefined }))
  }

  /** Before `stop`: waits briefly for the answers to sent batches, so that the next start does not repeat them. */
  settle(then: () => void): void {
    this.#isStopping = true
    gather<LocalOutput, void>([...this.#outputs.values()], (output, done) => output.settle(done), then)
  }

  stop(): void {
    this.scheduler.stop()
  }

  #withShared(definition: LoadedOutput): SharedOutput {
    const before = this.configured.get(definition.name)
    const kept = before?.fingerprint === definition.fingerprint ? before : undefined
    return { ...definition, shared: kept?.shared ?? new SharedTarget(this.#broker.parts.host.clock) }
  }

  #outputOf(source: StoredSource): LocalOutput {
    const create = () => new LocalOutput(source, this.configured.get(source.output), this.#broker, this.scheduler)
    const output = this.#outputs.getOrInsertComputed(source.name, create)
    if (!output.isRunning) output.source = source
    return output
  }
}
