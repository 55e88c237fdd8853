import type { AuthenticationResult, Authenticator, Credentials } from '../identity.ts'

/** Authenticates clients by the identity of the pre-shared key that their TLS handshake has used. */
export const pskAuthenticator: Authenticator = {
  source: 'psk',
  authenticate: ({ pskIdentity: user }: Credentials): AuthenticationResult =>
    user === undefined ? 'not-mine' : { identity: { user, source: 'psk' } },
}
