import { delayedContract } from '../../api/delayed.ts'
import { dateOf } from '../../platform/host.ts'
import type { DelayedMessages } from '../../publish/delayed/delayed.ts'
import { selectPage } from '../pages.ts'
import { missing } from '../problem.ts'
import { bind, type Route } from '../route.ts'

/** Messages that were published to `$delayed/SECONDS/TOPIC` and wait for their time. @param node the name of this one */
export function delayedRoutes(delayed: DelayedMessages, node: string): readonly Route[] {
  return bind(delayedContract, {
    list: ({ query }) =>
      selectPage(
        delayed.scheduled(),
        query,
        { value: ({ dueSeconds }) => dueSeconds, id: ({ id }) => `${String(id).padStart(16, '0')} ${node}` },
        ({ id, dueSeconds }) => {
          const { payloadBytes: bytes, topic, qos, retain } = delayed.describe(id) ?? {}
          return { id, node, dueAt: dateOf(dueSeconds * 1000).toISOString(), topic, qos, retain, bytes }
        },
      ),
    delete: ({ path: { id } }) => {
      if (!delayed.remove(id)) throw missing('message', String(id))
      return { id }
    },
  })
}
