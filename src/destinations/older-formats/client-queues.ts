import { clientDefinition, type ClientQueueLimits } from '../client-definition.ts'
import type { DestinationState } from '../tables.ts'

/**
 * Up to format 13, a queue that a client has created by subscribing drops its oldest messages at a fixed size. No client can ask for
 * that, and an operator's change gives the queue another origin.
 * @returns the same state if it needs no change
 */
export function convertClientQueue<State extends DestinationState>(state: State, limits: ClientQueueLimits): State {
  const { origin, definition } = state
  if (origin !== 'client' || definition.kind !== 'queue' || definition.declared !== undefined) return state
  if (definition.overflow !== 'drop-oldest') return state
  return { ...state, definition: clientDefinition('queue', definition.filter, limits) }
}
