import type { EventRecord } from '../../admin/api/events.ts'
import { api, type ApiCall } from '../../admin/api/index.ts'
import { LivePositions } from '../../admin/api/live-positions.ts'
import { isOutage } from './http-calls.ts'
import type { SignalOption } from './methods.ts'
import { pause } from './waiting.ts'

export interface EventOptions extends SignalOption {
  readonly type?: EventRecord['type'] | undefined
  /** Client ID. */
  readonly client?: string | undefined
  /** Begin with this many recent events from each node, up to 1,000. Default: 0. */
  readonly last?: number | undefined
}

/** The type `missed` says that a node has overwritten events before they were read. */
export type StreamedEvent = (EventRecord | { readonly type: 'missed' }) & { readonly node: string }

const pageEvents = 1000
const pollMs = 500

/** Follows the events of all nodes. After its first response, it outlasts a broker that is unreachable. */
export async function* followEvents(
  call: ApiCall,
  { last = 0, signal, ...filter }: EventOptions,
): AsyncGenerator<StreamedEvent, void, void> {
  const positions = new LivePositions()
  const first = await call(api.events.list, { ...filter, limit: last || 1 })
  yield* positions.read(first, ({ events }) => (last === 0 ? [] : events))
  for (;;) {
    const answer = await call(api.events.list, { ...filter, after: positions.after, limit: pageEvents }).catch(
      duringOutage,
    )
    for (const { node, missed } of answer.nodes) if (missed) yield { type: 'missed', node }
    yield* positions.read(answer, ({ events }) => events)
    if (answer.nodes.every(({ events }) => events.length < pageEvents)) await pause(pollMs, signal)
  }
}

function duringOutage(error: unknown): { nodes: never[] } {
  if (isOutage(error)) return { nodes: [] }
  throw error
}
