import { addressKey } from '../access/address.ts'
import type { ClientInfo } from '../access/hooks.ts'
import type { CredentialSource } from '../access/identity.ts'
import type { Connection } from '../mqtt/connection.ts'
import type { ListenerRules } from '../mqtt/listener-rules.ts'
import { asError } from '../message/reason.ts'
import type { Session } from '../sessions/session.ts'

/** The connection of a client, with its session once CONNECT has been accepted. */
export type Client = Connection<Session>

/** What hooks learn about a client. */
export function clientInfo({ clientId: id, username, topicPrefix, remote, version }: Client): ClientInfo {
  return { id, username, tenant: topicPrefix?.tenant, remote, version }
}

/**
 * Whether a client must log in, on a listener that has log-ins.
 * @param methods those of its listener
 * @param hasPassword its CONNECT has one
 */
export function needsLogIn(
  { username, peer }: Client,
  { allowAnonymous, trustUserNames }: ListenerRules,
  methods: readonly CredentialSource[],
  hasPassword = false,
): boolean {
  if (!allowAnonymous) return true
  if (!trustUserNames) return username !== undefined || hasPassword || peer.certificate !== undefined
  return methods.some((method) => (method === 'certificate' ? peer.certificate : username) !== undefined)
}

/** Runs a step for one client. An error closes that client, and does not stop the steps for others. */
export function checkClient(client: Client, check: () => void): void {
  try {
    check()
  } catch (error) {
    client.fail(asError(error))
  }
}

/** The address by which failed log-ins are counted. */
export function addressOf({ remote }: Client): string {
  return addressKey(remote.slice(0, Math.max(0, remote.lastIndexOf(':'))))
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
    checkClient(client, () => then(value))
    client.release()
  })
  if (state !== 'asking') return
  state = 'held'
  client.hold()
}

/** As `holdUntilAnswered`, but `then` is not called if the client has disconnected meanwhile. */
export function holdWhileConnected<T>(
  client: Client,
  ask: (answer: (value: T) => void) => void,
  then: (value: T) => void,
): void {
  holdUntilAnswered<T>(client, ask, (value) => {
    if (client.state !== 'closed') then(value)
  })
}
