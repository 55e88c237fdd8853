import { neighbourOf } from '../access/address.ts'
import type { ClientInfo } from '../access/hooks.ts'
import type { Connection } from '../mqtt/connection.ts'
import type { Session } from '../sessions/session.ts'

/** The connection of a client, with its session once CONNECT has been accepted. */
export type Client = Connection<Session>

/** What hooks learn about a client. */
export function clientInfo({ clientId: id, username, topicPrefix, remote, version }: Client): ClientInfo {
  return { id, username, tenant: topicPrefix?.tenant, remote, version }
}

/** The address by which failed log-ins are counted. */
export function addressOf({ remote }: Client): string {
  return neighbourOf(remote.slice(0, Math.max(0, remote.lastIndexOf(':'))))
}

/**
 * Passes the answer of `ask` to `then`. Reads nothing more from the client until the answer has come, so that its packets are
 * handled in order. An answer that comes before `ask` returns is handled before this returns.
 */
export function holdUntilAnswered<T>(
  client: Client,
  ask: (answer: (value: T) => void) => void,
  then: (value: T) => void,
): void {
  let state: 'asking' | 'answered' | 'held' = 'asking'
  ask((value) => {
    if (state === 'asking') {
      state = 'answered'
      return then(value)
    }
    // The connection catches errors only while it handles a packet.
    try {
      then(value)
    } catch (fault) {
      client.fail(fault instanceof Error ? fault : new Error(String(fault)))
    }
    client.release()
  })
  if (state !== 'asking') return
  state = 'held'
  client.hold()
}
