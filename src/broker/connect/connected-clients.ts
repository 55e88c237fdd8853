import { type ClientLogIn, ClientAuthentication } from './authentication.ts'
import { TransientSession } from './transient-session.ts'
import type { Client, ClientSession } from '../../clients/connections/client.ts'
import { isMqttClient } from '../../clients/connections/mqtt-client.ts'
import type { ConsumePort } from '../../destinations/consumers/consume-port.ts'
import { ClosedByBroker } from '../../mqtt/closed-by-broker.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { Watchdog } from '../../clients/limits/watchdog.ts'
import { assert, errorOf, MqttError, Reason, type RefusalFacts } from '../../base/message/reason.ts'
import { sessionKey } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { BrokerParts } from '../parts.ts'
import type { TopicRewriting } from '../rewrite/topic-rewriting.ts'
import type { ClientBans } from './client-bans.ts'
import type { Revocation } from './revocation.ts'
import { remedies, raiseLimit, foreignSession, noCapacity } from '../../base/message/remedies.ts'
import type { RefusalReport } from '../../clients/monitoring/events.ts'

/**
 * Admits the clients of all protocols, and frees what they have used.
 *
 *   open ─▶ identify ─▶ refuses? ─▶ attach ─▶ closed
 *           └──────────  logIn  ─────────┘      MQTT has further steps between these: see `steps` in connect.ts
 */
export class ConnectedClients {
  readonly authentication: ClientAuthentication
  /** The sessions of the clients that `logIn` has accepted. */
  readonly transient = new Set<TransientSession>()
  readonly #parts: BrokerParts
  readonly #bans: ClientBans
  readonly #revocation: Revocation
  readonly #consumers: ConsumePort
  readonly #rewriting: TopicRewriting
  #isStopped = false

  constructor(
    parts: BrokerParts,
    bans: ClientBans,
    revocation: Revocation,
    consumers: ConsumePort,
    rewriting: TopicRewriting,
  ) {
    this.#rewriting = rewriting
    this.#consumers = consumers
    this.#parts = parts
    this.#bans = bans
    this.#revocation = revocation
    this.authentication = new ClientAuthentication(parts, bans)
  }

  /** A client has opened a socket. False: the broker is stopping, and the caller must close it. */
  open(client: Client, openedMs?: number): boolean {
    const { watchdogs, wheel, limits } = this.#parts
    if (!this.#isStopped) watchdogs.set(client, new Watchdog(client, wheel, limits, openedMs))
    return !this.#isStopped
  }

  stop(): void {
    this.#isStopped = true
  }

  /**
   * Authenticates a client whose session ends with its connection, or closes it. Libraries have default ids, so its id may
   * be that of any other client.
   * @param accept tells the client and sets the state `connected`. It gets the last data of an exchange such as SCRAM
   */
  logIn(client: Client, request: ClientLogIn, accept: (data: Uint8Array | undefined) => void): void {
    const { memory, watchdogs, events, now } = this.#parts
    assert(watchdogs.has(client) && client.state === 'connecting' && !client.session, 'an open client logs in once')
    if (memory.refusesNew) return memory.refuse(client)
    this.identify(client, request, (data) => {
      const sessionId = this.sessionIdOf(client)
      if (this.refuses(client, sessionId)) return
      const confined = this.#rewriting.mountPointRefusal(client)
      if (confined) {
        this.#parts.audit.refused(client, 'connect', '', confined.message)
        return client.fail(confined)
      }
      const session = new TransientSession(sessionId, client, this.#parts)
      const why = session.refuse()
      if (why !== undefined) return client.fail(errorOf(noCapacity(why), 'MQTT-3.2.2'))
      this.attach(client, session)
      events.connected(client)
      accept(data)
      watchdogs.get(client)?.connectAccepted(now())
    })
  }

  /** Calls `then` when client id, user and tenant of the client are known; else closes it. */
  identify(client: Client, request: ClientLogIn, then: (data: Uint8Array | undefined) => void): void {
    const { host, limits } = this.#parts
    const { listener } = client
    if (listener.isProgram) {
      client.clientId = request.clientId
      client.isIdentified = true
      return then(undefined)
    }
    const { denial } = client.transport
    const refusal = denial
      ? new MqttError(Reason.notAuthorized, 'MQTT-3.1.4-2', denial.why, { remedy: denial.remedy })
      : clientIdRefusal(request.clientId, limits)
    if (refusal) return client.fail(refusal)
    if (request.clientId === '' && listener.requireClientId)
      return client.fail(invalidClientId('this listener requires a client ID', { remedy: remedies.requiredClientId }))
    client.clientId = request.clientId || `auto-${Buffer.from(host.random.bytes(12)).toString('hex')}`
    // For Mosquitto, an empty user name is none.
    client.username = request.username === '' && listener.trustUserNames ? undefined : request.username
    if (this.#bans.refusesBeforeLogIn(client)) return
    this.authentication.connect(client, request, (data) => {
      client.isIdentified = true
      if (!listener.userNameAsClientId || this.#useNameAsClientId(client)) then(data)
    })
  }

  /** @returns false when the client is refused */
  #useNameAsClientId(client: Client): boolean {
    const { username = '' } = client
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
    if (refusal) client.fail(refusal)
    else client.clientId = username
    return !refusal
  }

  /** Client ids are separate for each tenant, and for each user if so configured. */
  sessionIdOf({ clientId, username, topicPrefix }: Client): string {
    return sessionKey(topicPrefix?.tenant, this.#parts.access.logIns?.separate ? username : undefined, clientId)
  }

  /** Closes an identified client that is banned or has no space. */
  refuses(client: Client, sessionId: string): boolean {
    if (client.listener.isProgram) return false
    if (this.#bans.refuses(client)) return true
    const session = this.#parts.sessions.get(sessionId)
    if (session)
      this.#revocation.review(session, session.username === client.username ? this.accountOf(client) : undefined)
    const refusal =
      userNameRefusal(client) ??
      (session && this.#foreignSession(client, sessionId)) ??
      (client.topicPrefix && this.#tenantLimit(client, client.topicPrefix.tenant, sessionId)) ??
      // A takeover needs no further connection.
      (session && this.#takenSession(client, sessionId)?.connection ? undefined : this.#connectionShare(client))
    if (!refusal) return false
    this.#parts.audit.refused(client, 'connect', '', refusal.message)
    client.fail(refusal)
    return true
  }

  /** The session of another user can be neither resumed nor ended, even while its client is offline. */
  #foreignSession(client: Client, sessionId: string): MqttError | undefined {
    const { sessions, host } = this.#parts
    const session = this.#takenSession(client, sessionId)
    if (!session || !this.#isForeign(client, session)) return undefined
    // It may have expired since the last tick.
    sessions.due(session, host.clock.now())
    if (!this.#isForeign(client, sessions.get(sessionId))) return undefined
    const { message, facts } = foreignSession(session.username)
    return invalidClientId(message, facts)
  }

  /** A session that began without a user name belongs to every user. */
  #isForeign(client: Client, session: Session | undefined): boolean {
    return this.needsOwnSession(client) && session?.username !== undefined && session.username !== client.username
  }

  /** If not, the client may have the session of any user. Its own permissions then apply to each message in it. */
  needsOwnSession({ listener: { authName } }: Client): boolean {
    const { access, sessions } = this.#parts
    const logIns = authName === undefined ? access.logIns : access.byListener?.get(authName)
    return sessions.quotas.verifiesUsers() && logIns?.takesOver !== true
  }

  /** A takeover needs no further connection, and a resumed session no further session. */
  #tenantLimit(client: Client, name: string, sessionId: string): MqttError | undefined {
    const { tenants } = this.#parts
    const tenant = tenants.get(name)
    const session = this.#takenSession(client, sessionId)
    const { limits } = tenant
    if (session === undefined) this.#parts.sessions.charges.makeRoomInTenant(tenant, client.username)
    let key: 'connections' | 'sessions'
    if (tenant.connections >= limits.connections && session?.connection === undefined) key = 'connections'
    else if (tenant.sessions >= limits.sessions && session === undefined) key = 'sessions'
    else return undefined
    tenant.refused++
    const remedy = raiseLimit(`${tenants.keyOf(tenant.name)}.${key}`)
    return errorOf(noCapacity(`the tenant is limited to ${limits[key]} ${key}`, remedy), 'MQTT-3.2.2')
  }

  #connectionShare(client: Client): MqttError | undefined {
    const why = this.#parts.connectionShares.refusal(client)
    return why === undefined ? undefined : errorOf(noCapacity(why), 'MQTT-3.2.2')
  }

  #takenSession(client: Client, sessionId: string): Session | undefined {
    return isMqttClient(client) ? this.#parts.sessions.get(sessionId) : undefined
  }

  accountOf(client: Client): string | undefined {
    const { accounts, identities } = this.#parts
    return client.username === undefined ? undefined : accounts.of(identities.get(client)?.identity)
  }

  /** Gives an admitted client its session, permissions, rate and share of the connections. */
  attach(client: Client, session: ClientSession): void {
    const { permissions, throttle, connectionShares } = this.#parts
    session.username = client.username
    session.account = this.accountOf(client)
    session.authName = client.listener.authName
    session.rights = permissions.of(client, session)
    client.session = session
    connectionShares.connected(client)
    if (session instanceof TransientSession) {
      session.begin()
      this.transient.add(session)
      this.#parts.clientObserver?.connected(client)
    }
    throttle.begin(client)
  }

  /**
   * @param error undefined: the client has left in an orderly way. After `Client.close` it is a `ClosedByBroker`
   * @returns the result of `Refusals.closed`
   */
  closed(client: Client, error: Error | undefined): RefusalReport | undefined {
    const { watchdogs, connectionShares, ledger, events, refusals } = this.#parts
    const { session } = client
    watchdogs.get(client)?.connectionClosed()
    watchdogs.delete(client)
    // In other protocols, many connections share a client id, so their ends are no reconnect loop.
    if (session && isMqttClient(client) && !client.listener.isProgram) this.#bans.closed(client, error)
    client.allowance?.end()
    connectionShares.closed(client)
    if (error instanceof MqttError) ledger.refusal(error.reason)
    const report = refusals.closed(client, error)
    // Only now, because the report of a denied will names the rules of the client's identity.
    this.authentication.forget(client)
    if (!(session instanceof TransientSession)) return report
    this.#consumers.closed(client, error !== undefined && !(error instanceof ClosedByBroker))
    this.#parts.clientObserver?.closed(client, error)
    session.end()
    this.transient.delete(session)
    events.disconnected(client, error?.message ?? 'disconnected', report)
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
function userNameRefusal({ username = '' }: Client): MqttError | undefined {
  if (username.length <= maxUserNameChars) return undefined
  const why = `the user name has more than ${maxUserNameChars} characters`
  return new MqttError(Reason.badUserNameOrPassword, 'MQTT-3.1.4-2', why, { remedy: remedies.faultyClient })
}
