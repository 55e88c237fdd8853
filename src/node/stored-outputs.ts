import type { OutputStore } from '../admin/outputs/store.ts'
import { type StoredDefinition, storedDefinition } from '../admin/api/stored-definition.ts'
import type { ConnectorSummary, StoredOutput } from '../admin/api/stored-outputs.ts'
import { type ChannelMember, ChannelKind, noChannel, type OpenChannel } from '../coordination/port/channel.ts'
import type { Collection, Collections } from '../coordination/collections/collections.ts'
import type { Config } from './config/config.ts'
import { type Connectors, storedOutputOf } from './config/connectors.ts'
import { filterMistakes, filterWarnings } from './config/filter-warnings.ts'
import { loopProblem } from './config/outputs/conflicts.ts'
import { type BufferDefinition, type LoadedOutput, loadOutputs, type OutputDefinition } from '../outputs/definition.ts'
import type { Outputs } from '../outputs/outputs.ts'
import { waitingOutput } from '../outputs/waiting.ts'
import { fingerprint } from '../base/platform/fingerprint.ts'
import { hashOf } from '../base/util/hash.ts'

/** `kind` and `buffer` follow from the definition. With them, a node that cannot use the definition still keeps the messages. */
interface StoredOutputRow {
  readonly definition: StoredDefinition
  readonly kind: string
  readonly buffer: BufferDefinition
}

interface LoadedRow {
  /** The row, its connector, the bridge that has the connector, and its loop. */
  readonly madeFrom: string
  readonly output: LoadedOutput
  readonly problem?: string
}

/** Each node announces a hash of the revisions that it applies. */
const appliedKey = 'applied'

const hiddenProblem =
  'this output is defined in both the configuration file and the built-in database, and the stored one ' +
  'is ignored: remove one of them'

/** Gives the outputs of the configuration and of the store to `Outputs`. */
export class NodeStoredOutputs implements OutputStore {
  readonly #rows: Collection<StoredOutputRow>
  /** See `withBuffer`. */
  readonly #planned = new Map<string, LoadedOutput>()
  #inFile: readonly LoadedOutput[] = []
  #adapt = (inFile: readonly LoadedOutput[]): readonly LoadedOutput[] => inFile
  #connectors: Connectors | undefined = undefined
  #presence: boolean | undefined = undefined
  #loaded = new Map<string, LoadedRow>()
  /** The hash of the rows from which `#loaded` was made. */
  #hash = revisionsHash([])
  #outputs: Outputs | undefined = undefined
  #channel = noChannel
  #applied = Promise.resolve()
  #isLoadDue = false

  constructor(collections: Collections) {
    this.#rows = collections.of('stored-outputs')
    this.#rows.onChange(() => this.#loadSoon())
  }

  /** At the start and at each reload. Stored outputs use the new connectors after `applied`. */
  configure(inFile: readonly LoadedOutput[], { connectors, presence }: Pick<Config, 'connectors' | 'presence'>): void {
    this.#inFile = this.#adapt(inFile)
    this.#connectors = connectors
    this.#presence = presence
    this.#apply()
    if (this.#rows.size > 0) this.#loadSoon()
  }

  /** For a stand-in, before `start`: replaces the outputs of the file, now and at each reload. */
  adapt(adapt: (inFile: readonly LoadedOutput[]) => readonly LoadedOutput[]): void {
    this.#adapt = adapt
    this.#inFile = adapt(this.#inFile)
  }

  /** Call it after `applied` and before the broker is restored, or the buffers would count as removed. */
  start(outputs: Outputs, open: OpenChannel): void {
    this.#outputs = outputs
    const hashes = new Map<string, number>()
    this.#channel = open(ChannelKind.storedOutputs, {
      announced: (node, key, hash) => void (key === appliedKey && hashes.set(node, hash)),
    })
    outputs.compareNodesBy((node) => (hashes.get(node) || this.#hash) !== this.#hash)
    this.#apply()
  }

  stop(): void {
    this.#outputs?.stop()
    this.#outputs = undefined
  }

  get connectors(): ConnectorSummary[] {
    return Array.from(this.#connectors?.values() ?? [], ({ name, kind, to }) => ({ name, kind, to }))
  }

  comparedTargetOf(name: string): string | undefined {
    const connector = this.#connectors?.get(name)
    return connector?.comparedTo ?? connector?.to
  }

  get names(): string[] {
    return [...this.#rows.keys()].sort()
  }

  members(): readonly ChannelMember[] {
    return this.#channel.members().filter(({ node }) => node !== this.#channel.self)
  }

  known(): Promise<boolean> {
    return new Promise((resolve) => this.#channel.whenKnown(resolve))
  }

  whenForwarded(then: () => void): void {
    this.#channel.whenForwarded(then)
  }

  get(name: string): StoredOutput | undefined {
    const row = this.#rows.get(name)
    if (row === undefined) return undefined
    const { kind, definition } = row
    const problem = this.isInFile(name) ? hiddenProblem : this.#loaded.get(name)?.problem
    return {
      name,
      kind,
      definition,
      revision: this.#revisionOf(name, row),
      ...(problem !== undefined && { problem }),
      ...this.warningsOf(definition),
    }
  }

  warningsOf(definition: StoredDefinition): Pick<StoredOutput, 'warnings'> {
    const warnings = this.#review(definition, filterWarnings)
    return warnings.length === 0 ? {} : { warnings }
  }

  filterProblemOf(definition: StoredDefinition): string | undefined {
    return this.#review(definition, filterMistakes)[0]
  }

  #review(definition: StoredDefinition, find: typeof filterMistakes): string[] {
    const section = definition.filter === undefined ? 'bridges' : 'outputs'
    const found = find({ presence: this.#presence, [section]: { definition } })
    return found.map(([path, text]) => `${path.slice(1).join('.')}: ${text}`)
  }

  isInFile(name: string): boolean {
    return this.#inFile.some((output) => output.name === name)
  }

  compile(name: string, definition: StoredDefinition, connectors = this.#connectors): OutputDefinition | string {
    // A later release may have written the row.
    const [issue] = storedDefinition.safeParse(definition).error?.issues ?? []
    if (issue) return `definition: ${issue.message}`
    const output = storedOutputOf(name, definition, connectors)
    const user = typeof output !== 'string' && output.kind === 'bridge' ? this.#bridgeOn(definition.connector) : name
    return user === undefined || user === name
      ? output
      : `definition.connector: the bridge ${user} uses ${definition.connector}, and a connector serves one bridge: add the topics to ${user}`
  }

  /**
   * The oldest one. A second bridge would share its session if the client id is fixed or taken from the log-in, and with MQTT 3.1.1
   * both would return each other's messages without end.
   */
  #bridgeOn(connector: string | undefined): string | undefined {
    return this.#bridgeRows().find(([, { definition }]) => definition.connector === connector)?.[0]
  }

  /** The oldest first. */
  #bridgeRows(): [string, StoredOutputRow][] {
    const age = (name: string): string => `${this.#rows.incarnationOf(name)} ${name}`
    return [...this.#rows.entries()]
      .filter(([, { kind }]) => kind === 'bridge')
      .sort(([a], [b]) => (age(a) < age(b) ? -1 : 1))
  }

  loopProblemOf(output: OutputDefinition): string | undefined {
    const stored = Array.from(this.#loaded.values(), (row) => row.output).filter(({ name }) => !this.isInFile(name))
    const others = [...this.#inFile, ...stored].filter(({ name }) => name !== output.name)
    return loopProblem(output, others)
  }

  /** By name: why a stored bridge must not run beside those of the file and the older ones, as after a reload or two changes at once. */
  #loops(inFile: readonly Pick<LoadedOutput, 'name' | 'bridge'>[], connectors?: Connectors): Map<string, string> {
    const running = [...inFile]
    const problems = new Map<string, string>()
    for (const [name, row] of this.#bridgeRows()) {
      const output = this.#compileRow(name, row, connectors)
      if (typeof output === 'string' || inFile.some((one) => one.name === name)) continue
      const problem = loopProblem(output, running)
      if (problem === undefined) running.push(output)
      else problems.set(name, problem)
    }
    return problems
  }

  /** A line for each stored output that does not run with this configuration. */
  problemsWith({ outputs = [], connectors = new Map() }: Config): string[] {
    const loops = this.#loops(outputs, connectors)
    return [...this.#rows.entries()].flatMap(([name, row]) => {
      if (outputs.some((one) => one.name === name)) return `output ${name}: ${hiddenProblem}`
      const output = loops.get(name) ?? this.#compileRow(name, row, connectors)
      return typeof output === 'string' ? `the stored output ${name} is blocked: ${output}` : []
    })
  }

  lineageOf(name: string): string {
    const row = this.#rows.get(name)
    return (row ? row.buffer.lineage : this.#rows.lastDeleted(name)) ?? ''
  }

  async withBuffer(output: OutputDefinition, work: () => Promise<void>): Promise<void> {
    this.#planned.set(output.name, waitingOutput({ ...bufferOf(output), filters: [] }, output.kind))
    try {
      this.#apply()
      await work()
      await this.applied()
    } finally {
      this.#planned.delete(output.name)
      this.#apply()
    }
  }

  set(output: OutputDefinition, definition: StoredDefinition): void {
    this.#rows.set(output.name, { definition, kind: output.kind, buffer: bufferOf(output) })
  }

  delete(name: string): void {
    this.#rows.delete(name)
  }

  applied(): Promise<void> {
    return this.#applied
  }

  #revisionOf(name: string, { kind, definition }: StoredOutputRow): string {
    return fingerprint(JSON.stringify([this.#rows.incarnationOf(name), kind, definition]))
  }

  #loadSoon(): void {
    if (this.#isLoadDue) return
    this.#isLoadDue = true
    this.#applied = this.#applied.then(async () => {
      this.#isLoadDue = false
      const loaded = new Map<string, LoadedRow>()
      const rows = [...this.#rows.entries()]
      const hash = revisionsHash(rows.map(([name, row]) => name + this.#revisionOf(name, row)))
      const loops = this.#loops(this.#inFile, this.#connectors)
      for (const [name, row] of rows) loaded.set(name, await this.#load(name, row, loops.get(name)))
      this.#loaded = loaded
      this.#hash = hash
      this.#apply()
    })
  }

  /** Never fails, because a stored output must prevent neither a start nor a reload. */
  async #load(name: string, row: StoredOutputRow, loop: string | undefined): Promise<LoadedRow> {
    const { definition, kind, buffer } = row
    const { lineage = '' } = buffer
    const connector = this.#connectors?.get(definition.connector ?? '')
    const madeFrom = JSON.stringify([
      row,
      connector?.fingerprint,
      kind === 'bridge' && this.#bridgeOn(definition.connector),
      loop,
    ])
    const known = this.#loaded.get(name)
    if (known?.madeFrom === madeFrom && known.problem === undefined) return known
    const blocked = (problem: string): LoadedRow => ({
      madeFrom,
      problem,
      output: waitingOutput({ ...buffer, lineage }, kind, problem),
    })
    try {
      const output = loop ?? this.#compileRow(name, row, this.#connectors)
      if (typeof output === 'string') return blocked(output)
      return { madeFrom, output: (await loadOutputs([{ ...output, lineage }]))[0]! }
    } catch (error) {
      return blocked(`${(error as Error).message}; reload to retry`)
    }
  }

  #compileRow(
    name: string,
    { definition, kind }: StoredOutputRow,
    connectors: Connectors | undefined,
  ): OutputDefinition | string {
    const connector = connectors?.get(definition.connector ?? '')
    return connector && connector.kind !== kind
      ? `the connector ${connector.name} is of kind ${connector.kind}, not ${kind}`
      : this.compile(name, definition, connectors)
  }

  #apply(): void {
    const all = new Map(this.#planned)
    for (const [name, { output }] of this.#loaded) all.set(name, { ...output, isStored: true })
    for (const one of this.#inFile)
      all.set(
        one.name,
        this.#loaded.has(one.name) ? { ...one, warning: [one.warning ?? [], hiddenProblem].flat().join('; ') } : one,
      )
    this.#outputs?.configure([...all.values()])
    this.#channel.announce(appliedKey, this.#hash)
  }
}

/** Never 0, which cannot be announced. */
function revisionsHash(revisions: readonly string[]): number {
  return hashOf(revisions.toSorted().join()) || 1
}

export function bufferOf({
  name,
  tenant,
  filters,
  stream,
  maxBytes,
  overflow,
  keepSeconds,
  node,
  lineage,
}: BufferDefinition): BufferDefinition {
  return { name, tenant, filters, stream, maxBytes, overflow, keepSeconds, node, lineage }
}
