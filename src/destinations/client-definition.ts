import { MiB } from '../base/util/units.ts'
import type { Limits } from '../clients/limits/limits.ts'
import { automatic } from '../sessions/queue-limits.ts'
import { type ClientDefinition, queueDefaults, streamDefaults } from './definition.ts'

export type ClientQueueLimits = Pick<Limits, 'clientQueueBytes'>

/** Reading frees no space in a stream, so it needs a retention limit. */
const clientStreamBytes = 64 * MiB

/** The definition of a queue or stream that a client creates by subscribing. A queue grows to the disk quota of its creator. */
export function clientDefinition(
  kind: ClientDefinition['kind'],
  filter: string | undefined,
  { clientQueueBytes }: ClientQueueLimits,
): ClientDefinition {
  const maxBytes = clientQueueBytes === automatic ? undefined : clientQueueBytes
  if (kind === 'stream') return { ...streamDefaults, filter, maxBytes: maxBytes ?? clientStreamBytes }
  return { ...queueDefaults, filter, ...(maxBytes !== undefined && { maxBytes }) }
}
