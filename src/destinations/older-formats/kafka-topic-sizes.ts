import { MiB } from '../../base/util/units.ts'
import type { ClientDefinition } from '../definition.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { LayoutRow } from '../partitions/layouts.ts'

/** The default of `limits.clientQueueBytes` in 0.4.0. */
const oldDefaultBytes = 64 * MiB

/**
 * Removes a size limit that an earlier release has given a Kafka topic, and that Kafka does not have. The new row has the next revision,
 * so it replaces the old row on all nodes, but never a later change or deletion that this node has missed.
 * @returns undefined if the row needs no change
 */
export function convertTopicSize(
  base: string,
  row: LayoutRow,
  { limits, host }: Pick<BrokerServices, 'limits' | 'host'>,
): LayoutRow | undefined {
  const { layout, revision } = row
  if (layout?.origin !== 'client') return undefined
  const definition =
    withoutImpliedSize(layout.definition, limits.clientQueueBytes) ?? withoutRetentionBytes(layout.definition)
  if (definition === undefined) return undefined
  host.log.info(
    { address: base, maxBytes: layout.definition.maxBytes },
    "removed the size limit that an earlier release set on a Kafka topic: the topic now uses its user's fair-share quota",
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

/**
 * Up to format 11, `retention.bytes` also limits a topic without the policy `delete`. The setting stays, for a later change of the policy.
 * @returns undefined if the definition has no such size, or has that of an operator
 */
function withoutRetentionBytes(definition: ClientDefinition): ClientDefinition | undefined {
  if (definition.kind !== 'stream' || !definition.keepsKeys || definition.maxBytes === undefined) return undefined
  const { maxBytes, hasRetentionBytes: _hasRetentionBytes, ...others } = definition
  // Before 0.6.0, the settings of the client were not stored.
  const kafka = definition.kafka ?? { settings: { 'retention.bytes': String(maxBytes) } }
  return Math.max(1, Number(kafka.settings['retention.bytes'])) === maxBytes ? { ...others, kafka } : undefined
}
