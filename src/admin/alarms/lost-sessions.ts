import type { LostWait } from '../../cluster/forwarding/lost-subscribers.ts'
import type { AlarmCause } from './alarm.ts'
import { plural } from '../../base/util/quantities.ts'

/** One alarm for each node whose lost sessions have messages waiting on this node. */
export function lostSessionAlarms(waits: readonly LostWait[]): AlarmCause[] {
  return waits.map(({ node, sessions, messages, leftMs }) => {
    const minutes = Math.ceil(leftMs / 60_000)
    const left = minutes > 90 ? plural(Math.round(minutes / 60), 'hour') : plural(minutes, 'minute')
    const recipients = sessions > 0 ? plural(sessions, 'session') : 'subscriptions'
    return {
      alarm: 'sessions-lost',
      names: { node },
      text: `${plural(messages, 'message')} kept for ${recipients} that node ${node} has lost, for another ${left}`,
      remedy:
        'reconnect the clients to any node with a persistent session and subscribe again; ' +
        'uncollected messages, and QoS 2 messages that a client may already have received, become dead letters ' +
        '(godwit dlq ls, godwit dlq replay --to-client)',
    }
  })
}
