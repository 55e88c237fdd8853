import { eventContract } from '../../api/events.ts'
import { positionOf } from '../../api/positions.ts'
import type { EventLog } from '../../services/monitoring/events.ts'
import { dateOf } from '../../platform/host.ts'
import { bind, type Route } from '../route.ts'

/** Recent events of all nodes. @param node the name of this one */
export function eventRoutes(events: EventLog, node: string): readonly Route[] {
  return bind(eventContract, {
    list: ({ query: { after, ...query } }) => {
      const { events: found, ...page } = events.read({ ...query, after: positionOf(after, node) })
      return {
        ...page,
        events: found.map(({ wallMs, ...rest }) => ({ at: dateOf(wallMs).toISOString(), ...rest })),
      }
    },
  })
}
