import { type ClientLogIn, requiresLogIn } from '../../../broker/connect/authentication.ts'
import type { BrokerParts } from '../../../broker/parts.ts'
import type { Client } from '../../../clients/connections/client.ts'

export type Credentials = Pick<ClientLogIn, 'username' | 'password'>

export const noCredentials: Credentials = { username: undefined, password: undefined }
/** The user and the password that all client libraries send if the application has set none. */
const libraryDefault = 'guest'

/** An AMQP client cannot leave out its credentials. So where anonymous clients are allowed, the default stands for none. */
export function isAnonymous(
  client: Client,
  { username, password }: Credentials,
  { access, permissions }: BrokerParts,
): boolean {
  if (username !== libraryDefault || !Buffer.from(libraryDefault).equals(password!)) return false
  return client.listener.allowAnonymous && requiresLogIn(access) && !permissions.hasUser(client, username)
}
