import type { FleetBroker } from '../fleet/fleet-broker.ts'
import type { Clock, Host } from '../base/host.ts'
import type { BridgeTopics } from './bridge-topics.ts'
import type { StoredSource } from './source/stored-source.ts'
import type { Expression } from '../payloads/expressions/expression.ts'
import type { Sink } from './sink.ts'
import type { OutputState } from './states.ts'
import type { WaitingSteps } from '../base/util/steps.ts'
import type { Samples } from './proposal/samples.ts'
import type { ProposedTypes } from './proposal/types.ts'
import type { SetUpTable } from './postgres/table-setup.ts'

/** Which messages an output gets, and where they wait. */
export interface BufferDefinition {
  readonly name: string
  readonly tenant: string | undefined
  /** With the prefix of the tenant. Empty with `stream`, and for a bridge that sends nothing. */
  readonly filters: readonly string[]
  /** `NAME` or `NAME@TENANT` of the stream that it reads. Undefined: it has a stream of its own, to which the other fields apply. */
  readonly stream: string | undefined
  readonly maxBytes: number
  readonly overflow: 'reject' | 'drop-oldest'
  /** How long confirmed messages stay, for a rewind. */
  readonly keepSeconds: number
  readonly node: string | undefined
  /** Only a stored output has a lineage. It sorts after the lineage of each removed output of this name, unless the output has taken over that buffer. */
  readonly lineage?: string | undefined
}

export interface SinkContext {
  /** The log of this host adds the name of the output to each line. */
  readonly host: Host
  /** Undefined for a sink that is made only for `Batch.preview`, and is never opened. */
  readonly broker: FleetBroker | undefined
  /** The buffer of the output, or the stream that it reads. Undefined for a preview. */
  readonly buffer?: StoredSource | undefined
  /** Those of the output, with the prefix of the tenant. Undefined for a preview. */
  readonly filters?: readonly string[]
}

export type CreateSink = (context: SinkContext) => Sink

/** An output or a bridge of the configuration. */
export interface OutputDefinition extends BufferDefinition {
  /** The kind of target, such as `postgres` or `bridge`. */
  readonly kind: string
  /** The target, without secrets. */
  readonly to: string
  /** What nodes compare in place of `to`, if that hides more than secrets. It is never shown. */
  readonly comparedTo?: string | undefined
  readonly when: Expression | undefined
  /** It has the key `each`. */
  readonly hasEach?: boolean | undefined
  /** The local filters of a bridge in both directions, with the prefix of the tenant. */
  readonly bridged?: readonly string[]
  readonly bridge?: BridgeTopics
  /** As in `Sink`. */
  readonly warning?: string
  /** Most messages in a batch. */
  readonly batch: number
  /** A reload restarts the output if this differs. It contains secrets. */
  readonly fingerprint: string
  /** The values of its entry that must be the same on all nodes: without `to`, secrets and names of files. */
  readonly settings?: object
  /** Only for a database. */
  readonly setUpTable?: SetUpTable
  /** Only for a database. @param nowMs Unix milliseconds */
  readonly proposeTypes?: (samples: Samples, nowMs: number) => WaitingSteps<ProposedTypes>
  /** Removes what the target keeps for an output that is removed for good. @returns a warning if something stays */
  readonly release?: (state: Pick<OutputState, 'get'>, clock: Clock) => Promise<string | undefined>
  /** Imports the code of the kind. */
  readonly loadSink: () => Promise<CreateSink>
}

export interface LoadedOutput extends Omit<OutputDefinition, 'loadSink'> {
  readonly createSink: CreateSink
  /** The output is from the store, not from the configuration. */
  readonly isStored?: boolean
}

export function loadOutputs(definitions: readonly OutputDefinition[] = []): Promise<LoadedOutput[]> {
  return Promise.all(definitions.map(async ({ loadSink, ...rest }) => ({ ...rest, createSink: await loadSink() })))
}

/** `to` without the names of files, which may differ between nodes. */
export function comparableTarget(to: string): string {
  return to.replace(/[?&](ssl(rootcert|cert|key|crl)|passfile)=[^&]*/g, '')
}

/** The publisher of the incoming messages of a bridge. */
export function bridgeClientId(name: string): string {
  return `$bridge/${name}`
}
