import { type PeerLogIn, ClientAuthentication } from './authentication.ts'
import { TransientSession } from './transient-session.ts'
import type { Peer, PeerSession } from '../../peers/connections/peer.ts'
import { isMqttClient } from '../../peers/connections/mqtt-client.ts'
import type { ConsumePort } from '../../destinations/consumers/consume-port.ts'
import { ClosedByBroker } from '../../mqtt/closed-by-broker.ts'
import type { Limits } from '../../peers/limits/limits.ts'
import { Watchdog } from '../../peers/limits/watchdog.ts'
import { assert, errorOf, MqttError, Reason, type RefusalFacts } from '../../base/message/reason.ts'
import { sessionKey } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { BrokerParts } from '../parts.ts'
import type { ClientBans } from './client-bans.ts'
import type { Revocation } from './revocation.ts'
import { remedies, raiseLimit, foreignSession, noCapacity } from '../../base/message/remedies.ts'
import type { RefusalReport } from '../../peers/monitoring/events.ts'

/**
 * Admits the clients of all protocols, and frees what they have used.
 *
 *   open ─▶ identify ─▶ refuses? ─▶ attach ─▶ closed
 *           └──────────  logIn  ─────────┘      MQTT has further steps between these: see `steps` in connect.ts
 */
export class ConnectedPeers {
  readonly authentication: ClientAuthentication
  /** The sessions of the peers that `logIn` has accepted. */
  readonly transient = new Set<TransientSession>()
  readonly #parts: BrokerParts
  readonly #bans: ClientBans
  readonly #revocation: Revocation
  readonly #consumers: ConsumePort
  #isStopped = false

  constructor(parts: BrokerParts, bans: ClientBans, revocation: Revocation, consumers: ConsumePort) {
    this.#consumers = consumers
    this.#parts = parts
    this.#bans = bans
    this.#revocation = revocation
    this.authentication = new ClientAuthentication(parts, bans)
  }

  /** A client has opened a socket. False: the broker is stopping, and the caller must close it. */
  open(peer: Peer, openedMs?: number): boolean {
    const { watchdogs, wheel, limits } = this.#parts
    if (!this.#isStopped) watchdogs.set(peer, new Watchdog(peer, wheel, limits, openedMs))
    return !this.#isStopped
  }

  stop(): void {
    this.#isStopped = true
  }

  /**
   * Logs a peer in whose session ends with its connection, or closes it. Libraries have default ids, so its id may
   * be that of any other client.
   * @param accept tells the client and sets the state `connected`. It gets the last data of an exchange such as SCRAM
   */
  logIn(peer: Peer, request: PeerLogIn, accept: (data: Uint8Array | undefined) => void): void {
    const { memory, watchdogs, events, now } = this.#parts
    assert(watchdogs.has(peer) && peer.state === 'connecting' && !peer.session, 'an open peer logs in once')
    if (memory.refusesNew) return memory.refuse(peer)
    this.identify(peer, request, (data) => {
      const sessionId = this.sessionIdOf(peer)
      if (this.refuses(peer, sessionId)) return
      const session = new TransientSession(sessionId, peer, this.#parts)
      const why = session.refuse()
      if (why !== undefined) return peer.fail(errorOf(noCapacity(why), 'MQTT-3.2.2'))
      this.attach(peer, session)
      events.connected(peer)
      accept(data)
      watchdogs.get(peer)?.connectAccepted(now())
    })
  }

  /** Calls `then` when client id, user and tenant of the peer are known; else closes it. */
  identify(peer: Peer, request: PeerLogIn, then: (data: Uint8Array | undefined) => void): void {
    const { host, limits } = this.#parts
    const { listener } = peer
    if (listener.isProgram) {
      peer.clientId = request.clientId
      peer.isIdentified = true
      return then(undefined)
    }
    const { denial } = peer.transport
    const refusal = denial
      ? new MqttError(Reason.notAuthorized, 'MQTT-3.1.4-2', denial.why, { remedy: denial.remedy })
      : clientIdRefusal(request.clientId, limits)
    if (refusal) return peer.fail(refusal)
    if (request.clientId === '' && listener.requireClientId)
      return peer.fail(invalidClientId('this listener requires a client ID', { remedy: remedies.requiredClientId }))
    peer.clientId = request.clientId || `auto-${Buffer.from(host.random.bytes(12)).toString('hex')}`
    // For Mosquitto, an empty user name is none.
    peer.username = request.username === '' && listener.trustUserNames ? undefined : request.username
    if (this.#bans.refusesBeforeLogIn(peer)) return
    this.authentication.connect(peer, request, (data) => {
      peer.isIdentified = true
      if (!listener.userNameAsClientId || this.#useNameAsClientId(peer)) then(data)
    })
  }

  /** @returns false when the client is refused */
  #useNameAsClientId(peer: Peer): boolean {
    const { username = '' } = peer
    const refusal =
      username === ''
        ? new MqttError(
            Reason.notAuthorized,
            'MQTT-3.1.4-2',
            'this listener requires a user name, which it uses as the client ID',
            {
              remedy: remedies.userAsClientId,
            },
          )
        : clientIdRefusal(username, this.#parts.limits)
    if (refusal) peer.fail(refusal)
    else peer.clientId = username
    return !refusal
  }

  /** Client ids are separate for each tenant, and for each user if so configured. */
  sessionIdOf({ clientId, username, topicPrefix }: Peer): string {
    return sessionKey(topicPrefix?.tenant, this.#parts.access.logIns?.separate ? username : undefined, clientId)
  }

  /** Closes an identified peer that is banned or has no space. */
  refuses(peer: Peer, sessionId: string): boolean {
    if (peer.listener.isProgram) return false
    if (this.#bans.refuses(peer)) return true
    const session = this.#parts.sessions.get(sessionId)
    if (session) this.#revocation.review(session, session.username === peer.username ? this.accountOf(peer) : undefined)
    const refusal =
      userNameRefusal(peer) ??
      (session && this.#foreignSession(peer, sessionId)) ??
      (peer.topicPrefix && this.#tenantLimit(peer, peer.topicPrefix.tenant, sessionId)) ??
      // A takeover needs no further connection.
      (session && this.#takenSession(peer, sessionId)?.connection ? undefined : this.#connectionShare(peer))
    if (!refusal) return false
    this.#parts.audit.refused(peer, 'connect', '', refusal.message)
    peer.fail(refusal)
    return true
  }

  /** The session of another user can be neither resumed nor ended, even while its client is offline. */
  #foreignSession(peer: Peer, sessionId: string): MqttError | undefined {
    const { sessions, host } = this.#parts
    const session = this.#takenSession(peer, sessionId)
    if (!session || !this.#isForeign(peer, session)) return undefined
    // It may have expired since the last tick.
    sessions.due(session, host.clock.now())
    if (!this.#isForeign(peer, sessions.get(sessionId))) return undefined
    const { message, facts } = foreignSession(session.username)
    return invalidClientId(message, facts)
  }

  /** A session that began without a user name belongs to every user. */
  #isForeign(peer: Peer, session: Session | undefined): boolean {
    return this.needsOwnSession(peer) && session?.username !== undefined && session.username !== peer.username
  }

  /** If not, the peer may have the session of any user. Its own permissions then apply to each message in it. */
  needsOwnSession({ listener: { authName } }: Peer): boolean {
    const { access, sessions } = this.#parts
    const logIns = authName === undefined ? access.logIns : access.byListener?.get(authName)
    return sessions.quotas.verifiesUsers() && logIns?.takesOver !== true
  }

  /** A takeover needs no further connection, and a resumed session no further session. */
  #tenantLimit(peer: Peer, name: string, sessionId: string): MqttError | undefined {
    const { tenants } = this.#parts
    const tenant = tenants.get(name)
    const session = this.#takenSession(peer, sessionId)
    const { limits } = tenant
    if (session === undefined) this.#parts.sessions.charges.makeRoomInTenant(tenant, peer.username)
    let key: 'connections' | 'sessions'
    if (tenant.connections >= limits.connections && session?.connection === undefined) key = 'connections'
    else if (tenant.sessions >= limits.sessions && session === undefined) key = 'sessions'
    else return undefined
    tenant.refused++
    const remedy = raiseLimit(`${tenants.keyOf(tenant.name)}.${key}`)
    return errorOf(noCapacity(`the tenant is limited to ${limits[key]} ${key}`, remedy), 'MQTT-3.2.2')
  }

  #connectionShare(peer: Peer): MqttError | undefined {
    const why = this.#parts.connectionShares.refusal(peer)
    return why === undefined ? undefined : errorOf(noCapacity(why), 'MQTT-3.2.2')
  }

  #takenSession(peer: Peer, sessionId: string): Session | undefined {
    return isMqttClient(peer) ? this.#parts.sessions.get(sessionId) : undefined
  }

  accountOf(peer: Peer): string | undefined {
    const { accounts, identities } = this.#parts
    return peer.username === undefined ? undefined : accounts.of(identities.get(peer)?.identity)
  }

  /** Gives an admitted peer its session, permissions, rate and share of the connections. */
  attach(peer: Peer, session: PeerSession): void {
    const { permissions, throttle, connectionShares } = this.#parts
    session.username = peer.username
    session.account = this.accountOf(peer)
    session.authName = peer.listener.authName
    session.rights = permissions.of(peer, session)
    peer.session = session
    connectionShares.connected(peer)
    if (session instanceof TransientSession) {
      session.begin()
      this.transient.add(session)
      this.#parts.clientObserver?.connected(peer)
    }
    throttle.begin(peer)
  }

  /**
   * @param error undefined: the client has left in an orderly way. After `Peer.close` it is a `ClosedByBroker`
   * @returns the result of `Refusals.closed`
   */
  closed(peer: Peer, error: Error | undefined): RefusalReport | undefined {
    const { watchdogs, connectionShares, ledger, events, refusals } = this.#parts
    const { session } = peer
    watchdogs.get(peer)?.connectionClosed()
    watchdogs.delete(peer)
    // In other protocols, many connections share a client id, so their ends are no reconnect loop.
    if (session && isMqttClient(peer) && !peer.listener.isProgram) this.#bans.closed(peer, error)
    this.authentication.forget(peer)
    peer.allowance?.end()
    connectionShares.closed(peer)
    if (error instanceof MqttError) ledger.refusal(error.reason)
    const report = refusals.closed(peer, error)
    if (!(session instanceof TransientSession)) return report
    this.#consumers.closed(peer, error !== undefined && !(error instanceof ClosedByBroker))
    this.#parts.clientObserver?.closed(peer, error)
    session.end()
    this.transient.delete(session)
    events.disconnected(peer, error?.message ?? 'disconnected', report)
    return report
  }
}

/** The reason code is 0x85, or 2 in 3.x [MQTT-3.1.3-8, -9]. */
function invalidClientId(why: string, facts?: RefusalFacts): MqttError {
  return new MqttError(Reason.clientIdNotValid, 'MQTT-3.1.3-8', why, facts)
}

function clientIdRefusal(clientId: string, limits: Limits): MqttError | undefined {
  const bytes = Buffer.byteLength(clientId)
  if (bytes > limits.clientIdBytes)
    return invalidClientId(`the client ID is ${bytes} bytes long; the limit is ${limits.clientIdBytes}`, {
      remedy: remedies.clientIdBytes,
    })
  // They could forge output, and two of them mark session keys. Not every protocol forbids them.
  return /\p{Cc}/u.test(clientId) ? invalidClientId('the client ID contains a control character') : undefined
}

/** The name is stored with sessions and messages. Some clients send a token as their name. */
const maxUserNameChars = 8192

/** After the log-in, which may have replaced the name of CONNECT. */
function userNameRefusal({ username = '' }: Peer): MqttError | undefined {
  if (username.length <= maxUserNameChars) return undefined
  const why = `the user name has more than ${maxUserNameChars} characters`
  return new MqttError(Reason.badUserNameOrPassword, 'MQTT-3.1.4-2', why, { remedy: remedies.faultyClient })
}
