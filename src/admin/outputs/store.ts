import type { ConnectorSummary, StoredDefinition, StoredOutput } from '../api/stored-outputs.ts'
import type { ChannelMember } from '../../coordination/port/channel.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'

/** The stored outputs of a node, as the admin API uses them. */
export interface OutputStore {
  readonly connectors: readonly ConnectorSummary[]
  /** The target of a connector as nodes compare it, which must not be shown. */
  comparedTargetOf(connector: string): string | undefined
  readonly names: readonly string[]
  /** The other nodes. */
  members(): readonly ChannelMember[]
  /** Resolves when they know the subscriptions and buffers of this node, or after some seconds with false. */
  known(): Promise<boolean>
  /** As in `Channel`. */
  whenForwarded(then: () => void): void
  get(name: string): StoredOutput | undefined
  warningsOf(definition: StoredDefinition): Pick<StoredOutput, 'warnings'>
  isInFile(name: string): boolean
  /** @returns the mistake, if there is one */
  compile(name: string, definition: StoredDefinition): OutputDefinition | string
  /** Why the filters must not be stored. `compile` accepts them, because an earlier release may have stored them. */
  filterProblemOf(definition: StoredDefinition): string | undefined
  /** Why a bridge must not run beside the others. */
  loopProblemOf(output: OutputDefinition): string | undefined
  /** The lineage of the output with this name, or else for a new one. See `BufferDefinition.lineage`. */
  lineageOf(name: string): string
  /** Gives an output a buffer without filters during `work`. It is deleted unless the output is stored by then. */
  withBuffer(output: OutputDefinition, work: () => Promise<void>): Promise<void>
  set(output: OutputDefinition, definition: StoredDefinition): void
  delete(name: string): void
  /** Resolves when the outputs of this node follow all changes so far. */
  applied(): Promise<void>
}
