import type { Identity, SentPassword } from '../identity.ts'
import type { Holder } from '../rules/permissions.ts'
import type { Clock } from '../../../base/host.ts'
import { Reason } from '../../../base/message/reason.ts'
import type { Timed, TimingWheel } from '../../../sessions/wheel.ts'
import type { Client } from '../../connections/client.ts'

export interface ClientIdentitiesOptions {
  readonly wheel: TimingWheel
  readonly clock: Clock
  /** The host program verifies user names. */
  readonly hostAuthenticates: boolean
}

/** The verified identities of connected clients. When an identity expires, its client is disconnected. */
export class ClientIdentities {
  onLogIn: (client: Client, identity: Identity) => void = () => {}
  readonly #options: ClientIdentitiesOptions
  readonly #logIns = new Map<Client, VerifiedLogIn>()

  constructor(options: ClientIdentitiesOptions) {
    this.#options = options
  }

  /** Undefined: the client is anonymous, or only the host program has verified it. */
  get(client: Client): VerifiedLogIn | undefined {
    return this.#logIns.get(client)
  }

  set(client: Client, identity: Identity): void {
    this.delete(client)
    const logIn = new VerifiedLogIn(client, identity)
    this.#logIns.set(client, logIn)
    this.onLogIn(client, identity)
    if (identity.expiresAt === undefined) return
    const { clock, wheel } = this.#options
    wheel.schedule(logIn, clock.now() + identity.expiresAt * 1000 - clock.wall())
  }

  delete(client: Client): void {
    const logIn = this.#logIns.get(client)
    if (!logIn) return
    this.#options.wheel.cancel(logIn)
    this.#logIns.delete(client)
  }

  /** Whose permissions a client has; undefined: those of anonymous clients. */
  holderOf(client: Client): Holder | undefined {
    const { username, authenticationMethod } = client
    const identity = this.#logIns.get(client)?.identity
    if (identity) return identity
    // A client without a method never takes part in an exchange with the host program.
    const isVerifiedByHost = this.#options.hostAuthenticates || authenticationMethod !== undefined
    return username !== undefined && (isVerifiedByHost || client.listener.trustUserNames)
      ? { user: username }
      : undefined
  }
}

class VerifiedLogIn implements Timed {
  /** Not set if a file or the store has checked the password. */
  sent: SentPassword | undefined = undefined
  dueMs = Infinity
  tick = -1

  constructor(
    readonly client: Client,
    public identity: Identity,
  ) {}

  due(): void {
    this.client.close(Reason.maximumConnectTime, 'the credentials have expired')
  }
}
