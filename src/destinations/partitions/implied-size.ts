import { MiB } from '../../util/units.ts'
import type { ClientDefinition } from '../definition.ts'

/** The default of `limits.clientQueueBytes` in 0.4.0. */
const formerDefaultBytes = 64 * MiB

/**
 * Release 0.4.0 stores `limits.clientQueueBytes` as the size of a Kafka topic whose client has asked for none. A client that asked for
 * exactly this size cannot be told from it, so that topic keeps its records too.
 * @param definition of a topic that a Kafka client has created, and no operator has changed
 * @returns undefined if it has no such size
 */
export function withoutImpliedSize(
  definition: ClientDefinition,
  clientQueueBytes: number,
): ClientDefinition | undefined {
  if (definition.kind !== 'stream' || definition.maxBytes === undefined || definition.hasRetentionBytes)
    return undefined
  const { maxBytes, keepsKeys, ...others } = definition
  // Only `retention.bytes=-1` gives this combination.
  if (keepsKeys && !definition.compact) return others
  if (maxBytes !== formerDefaultBytes && maxBytes !== clientQueueBytes) return undefined
  return keepsKeys ? { ...others, keepsKeys } : others
}
