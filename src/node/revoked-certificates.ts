import type { Steps } from '../base/util/steps.ts'
import type { Log } from '../base/host.ts'
import { Reason } from '../base/message/reason.ts'
import type { TlsContexts } from '../base/platform/tls/contexts.ts'
import { checkClient, type Peer } from '../peers/connections/peer.ts'
import { remedies } from '../base/message/remedies.ts'

/** TLS checks revocation lists and pre-shared keys only in the handshake, so new ones are also applied to the connected clients of its listener. */
export function* disconnectRevoked(clients: readonly Peer[], tls: TlsContexts, log: Log): Steps<void> {
  for (const client of clients) {
    yield
    checkClient(client, () => {
      if (client.state === 'closed' || !tls.revokes(client.transport)) return
      const [what, remedy] = client.transport.psk ? ['pre-shared key', remedies.psk] : ['certificate', remedies.revoked]
      log.warn({ client: client.clientId, remote: client.remote }, `a client with a revoked ${what} is disconnected`)
      if (client.session) client.session.will = undefined
      client.close(Reason.notAuthorized, `the ${what} is revoked`, { remedy })
    })
  }
}
