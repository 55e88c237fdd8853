import type { Store } from '../store/port.ts'
import type { AedesOutgoing } from './outgoing.ts'
import type { AedesSessions } from './sessions.ts'

/**
 * Format 4 has the packet ids of QoS 2 messages to a client as subscriptions of its second session: the filter is the
 * number of the message in its queue, and the grant is the packet id.
 */
export function convertPacketIds(store: Store, sessions: AedesSessions, outgoing: AedesOutgoing): void {
  for (const [clientId, { number, subscriptions }] of sessions.clientsInFlight()) {
    const session = sessions.get(clientId)
    store.atomically(() => {
      for (const [seq, messageId] of subscriptions) {
        if (session) outgoing.storeId(session, Number(seq), messageId)
        subscriptions.delete(seq)
        store.unsubscribed(number, seq)
      }
    })
  }
}
