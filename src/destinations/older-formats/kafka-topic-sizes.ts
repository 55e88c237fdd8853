import { MiB } from '../../util/units.ts'
import type { ClientDefinition } from '../definition.ts'
import type { BrokerServices } from '../../broker-services.ts'
import type { LayoutRow } from '../partitions/layouts.ts'

/** The default of `limits.clientQueueBytes` in 0.4.0. */
const oldDefaultBytes = 64 * MiB

/**
 * Removes the implied size limit from a Kafka topic of format 8. The new row has the next revision, so it replaces the old row on all
 * nodes, but never a later change or deletion that this node has missed.
 * @returns undefined if the row needs no change
 */
export function convertTopicSize(
  base: string,
  row: LayoutRow,
  { limits, host }: Pick<BrokerServices, 'limits' | 'host'>,
): LayoutRow | undefined {
  const { layout, revision } = row
  if (layout?.origin !== 'client') return undefined
  const definition = withoutImpliedSize(layout.definition, limits.clientQueueBytes)
  if (definition === undefined) return undefined
  host.log.info(
    { address: base, maxBytes: layout.definition.maxBytes },
    'the default size limit of a Kafka topic is removed: it now uses the share of its user',
  )
  return { ...row, revision: revision + 1, layout: { ...layout, definition } }
}

/**
 * Release 0.4.0 stores `limits.clientQueueBytes` as the size of a Kafka topic whose client has asked for none. A client that asked for
 * exactly this size cannot be told from it, so that topic keeps its records too.
 * @param definition of a topic that a Kafka client has created, and no operator has changed
 * @returns undefined if the definition has no such size
 */
function withoutImpliedSize(definition: ClientDefinition, clientQueueBytes: number): ClientDefinition | undefined {
  if (definition.kind !== 'stream' || definition.maxBytes === undefined || definition.hasRetentionBytes)
    return undefined
  const { maxBytes, keepsKeys, ...others } = definition
  // Only `retention.bytes=-1` gives `keepsKeys` without `compact`.
  if (keepsKeys && !definition.compact) return others
  if (maxBytes !== oldDefaultBytes && maxBytes !== clientQueueBytes) return undefined
  return keepsKeys ? { ...others, keepsKeys } : others
}
