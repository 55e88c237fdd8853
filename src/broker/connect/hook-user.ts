import { isName } from '../../clients/access/identity.ts'
import type { Client } from '../../clients/connections/client.ts'
import { Denied } from '../../clients/connections/hooks.ts'

/**
 * The user that a hook has verified by accepting a client.
 *
 *   returns { username }                            ─▶ that user
 *   accepts a client that came with HTTP headers    ─▶ no user: a cookie says nothing about the name in CONNECT
 *   accepts another client                          ─▶ the name in CONNECT
 *
 * @returns undefined for an anonymous client
 */
export function userVerifiedBy(accepted: unknown, client: Client): string | undefined | Denied {
  if (typeof accepted !== 'object' || accepted === null || !('username' in accepted)) return unnamedUser(client)
  const { username } = accepted
  return isName(username) ? username : new Denied(undefined, 'the authenticate hook returned no valid username')
}

/** The user of a client that a hook has accepted without naming one. */
export function unnamedUser({ transport, username }: Client): string | undefined {
  return transport.headers === undefined ? username : undefined
}
