import type { PeerCertificate } from '../../base/host.ts'
import type { Audit } from '../../clients/access/audit.ts'
import type { Attempt } from '../../clients/access/login/attempt.ts'
import type { Chain, LogIn } from '../../clients/access/login/chain.ts'
import { HookTimeoutError } from '../../clients/connections/hook-results.ts'
import { Denied, type ExchangeStep } from '../../clients/connections/hooks.ts'
import {
  bannedDenial,
  type Credentials,
  type CredentialSource,
  type Denial,
  type Identity,
  type IdentityReview,
  isExternalSource,
  logInRefusal,
  type Presented,
  type SentPassword,
  sources,
  type UserTraits,
} from '../../clients/access/identity.ts'
import { tokenIn } from '../../clients/access/login/jwt.ts'
import { type ScramExchange, scramMethod } from '../../clients/access/login/scram.ts'
import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import type { AuthPacket, ConnectPacket } from '../../mqtt/packets.ts'
import { assert, MqttError, Reason, temporary } from '../../base/message/reason.ts'
import {
  addressOf,
  type Client,
  clientInfo,
  holdUntilAnswered,
  holdWhileConnected,
} from '../../clients/connections/client.ts'
import type { ClientBans } from './client-bans.ts'
import { unnamedUser, userVerifiedBy } from './hook-user.ts'
import { type DelayCounts, LogInDelays, type LogInDelaysParts } from './log-in-delays.ts'
import { clientLeft, PasswordQueue, type PasswordQueueParts } from './password-queue.ts'
import { RequestLogIns } from './request-log-ins.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { isCheckedElsewhere, type LogInDenial, logInError } from './log-in-denial.ts'

interface AuthenticationParts
  extends
    PasswordQueueParts,
    LogInDelaysParts,
    Pick<
      BrokerServices,
      'accounts' | 'hooks' | 'tenants' | 'pace' | 'identities' | 'permissions' | 'audit' | 'hookRunner'
    > {
  readonly access: Access
}

/** Where log-ins are checked and recorded. A reload replaces the members: read them on each use. */
export interface Access {
  /** Undefined: clients need not log in. */
  logIns: LogInSources | undefined
  /** What replaces `logIns` for some listeners, by their `authName`. */
  byListener?: ReadonlyMap<string, LogInSources> | undefined
  audit: Audit | undefined
}

export function requiresLogIn({ logIns, byListener }: Access): boolean {
  return logIns !== undefined || byListener !== undefined
}

export interface LogInSources {
  readonly chain: Pick<Chain, 'authenticate'> & Partial<Pick<Chain, 'sameUsers'>>
  /** The methods of `chain`. Default: all. */
  readonly methods?: readonly CredentialSource[]
  /** The user that a certificate names, by `auth.certificate.user`. */
  readonly certificateUser?: ((certificate: PeerCertificate) => string | undefined) | undefined
  /** Begins a log-in by SCRAM-SHA-256; undefined: no user has a verifier for it. */
  readonly scram: (() => ScramExchange) | undefined
  /** Called for a user that has logged in by SCRAM. */
  readonly onListed?: ((user: string) => void) | undefined
  /** Users have separate client ids. */
  readonly separate: boolean
  /** A client may have the session of another user. */
  readonly takesOver?: boolean
  /** The entries of the users file. */
  readonly fileUsers?: ReadonlyMap<string, UserTraits> | undefined
}

/** What a client sends to log in, in any protocol. */
export type ClientLogIn = Pick<ConnectPacket, 'clientId' | 'username' | 'password' | 'bytes'> &
  Partial<Pick<ConnectPacket, 'authenticationMethod' | 'authenticationData' | 'isTool'>>

/** Takes the authentication data for the answer to a successful log-in. */
type LoggedIn = (data: Uint8Array | undefined) => void

/** Who denied a log-in. `nobody`: no source knew the user; `busy`: no source could check the log-in. */
const denyingSources = [...sources, 'host-program', 'nobody', 'busy'] as const

export interface LogInCounts extends DelayCounts {
  readonly denied: Record<(typeof denyingSources)[number], number>
}

/** An enhanced authentication that has begun. */
interface AuthExchange {
  /** The CONNECT that began it; undefined for a re-authentication. */
  readonly packet: ClientLogIn | undefined
  /** Undefined: the host program decides. */
  readonly scram: ScramLogIn | undefined
  readonly then: LoggedIn
}

interface ScramLogIn {
  readonly exchange: ScramExchange
  /** The users that were known when it began. */
  readonly sources: LogInSources
}

/**
 * Finds out who a client is (MQTT 5.0, 3.1.4 and 4.12).
 *
 *   CONNECT ─▶ no method ─▶ must log in? ─▶ back-off ─▶ log-in chain ──────┬─▶ hook authenticate ─▶ authenticated
 *          ├─▶ SCRAM ─▶ client-first ⇄ AUTH, client-final ─▶ back-off ─────┘                          ▲
 *          └─▶ other method ─▶ back-off ─▶ hook exchange ⇄ AUTH ──────────────────────────────────────┘
 *   AUTH after CONNACK: the same exchange once more, for the same user; then the permissions are renewed
 */
export class ClientAuthentication {
  readonly requests: RequestLogIns
  readonly #parts: AuthenticationParts
  readonly #exchanges = new Map<Client, AuthExchange>()
  /** Clients that wait for the answer of the log-in chain. */
  readonly #loggingIn = new Set<Client>()
  readonly #delays: LogInDelays
  readonly #passwords: PasswordQueue
  readonly #bans: ClientBans
  #hasIgnoredName = false
  readonly #denied = Object.fromEntries(denyingSources.map((by) => [by, 0])) as LogInCounts['denied']

  constructor(parts: AuthenticationParts, bans: ClientBans) {
    this.#bans = bans
    this.#parts = parts
    this.#passwords = new PasswordQueue(parts)
    this.#delays = new LogInDelays(parts)
    this.requests = new RequestLogIns(parts, this.#delays, this.#passwords)
  }

  /** Without log-ins, the hook `exchange` gets every method. */
  offersScram(client: Client): boolean {
    const logIns = this.#logInsOf(client)
    return logIns ? logIns.scram !== undefined : this.#parts.hooks.exchange !== undefined
  }

  /** Undefined: the client need not log in. */
  #logInsOf({ listener: { authName, isProgram } }: Client): LogInSources | undefined {
    if (isProgram) return undefined
    const { logIns, byListener } = this.#parts.access
    if (authName === undefined) return logIns
    const own = byListener?.get(authName)
    assert(own !== undefined, 'a reload keeps the log-ins of open listeners')
    return own
  }

  get counts(): LogInCounts {
    return { denied: { ...this.#denied }, ...this.#delays.counts }
  }

  // ── CONNECT ────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Calls `then` with the authentication data for CONNACK when the client is authenticated; else refuses the client. */
  connect(client: Client, packet: ClientLogIn, then: LoggedIn): void {
    const { authenticationMethod: method, authenticationData: data } = packet
    if (method !== undefined) this.#beginExchange(client, { method, data, step: 'connect' }, packet, then)
    else if (this.#needsLogIn(client, packet.password !== undefined))
      this.#logIn(client, packet, () => this.#askHost(client, packet, undefined, then))
    else this.#askHost(client, packet, undefined, then)
  }

  #needsLogIn(client: Client, hasPassword = false): boolean {
    const logIns = this.#logInsOf(client)
    return logIns !== undefined && needsLogIn(client, client.listener, logIns.methods ?? sources, hasPassword)
  }

  #logIn(client: Client, packet: ClientLogIn, then: () => void): void {
    this.#loggingIn.add(client)
    const user = packet.username ?? ''
    const attempt = this.#delays.attemptOf(client, user, packet.clientId, packet.password)
    const turn = this.#passwords.turnOf({
      client,
      address: addressOf(client),
      group: this.#delays.groupOf(attempt),
      secret: attempt.secret,
      packetBytes: packet.bytes,
    })
    const refuses = (tenant = '', spelling?: string): boolean => this.#bans.refusesBeforeLogIn(client, tenant, spelling)
    const bannedSpellings = (name: string): string[] => this.#bans.index.spellings.othersOf(name)
    const credentials = credentialsOf(client, packet, { turn, refuses, bannedSpellings })
    this.#whenPaced(client, () => this.#backOff(client, user, attempt, () => this.#askChain(client, credentials, then)))
  }

  /** Hundreds of log-ins can arrive in one turn, and each takes as long as a closed connection. */
  #whenPaced(client: Client, then: () => void): void {
    const ask = (release: () => void): void => {
      if (!this.#parts.pace.endMustWait({ release })) release()
    }
    holdWhileConnected<void>(client, ask, then)
  }

  #askChain(client: Client, credentials: Credentials, then: () => void): void {
    const logIns = this.#logInsOf(client)
    if (!logIns) {
      this.#delays.abandoned(client)
      this.#loggingIn.delete(client)
      return then()
    }
    holdUntilAnswered<LogIn>(
      client,
      (answer) => this.#delays.whenChecked(client, logIns.chain.authenticate(credentials), answer),
      (logIn) => {
        if ('denied' in logIn && (logIn.denied === clientLeft.message || logIn.denied === bannedDenial.denied)) return
        // A reload has replaced the sources that gave this answer.
        if (this.#logInsOf(client) !== logIns) this.#askChain(client, credentials, then)
        else
          this.#handleLogIn(client, credentials.username, logIn, () => {
            this.#notePassword(client, credentials)
            then()
          })
      },
    )
  }

  /** For `presentedBy`: a reload can put a method first that would check this password. */
  #notePassword(client: Client, { username, password }: Credentials): void {
    const logIn = this.#parts.identities.get(client)!
    const { source } = logIn.identity
    if (password === undefined || source === 'users' || source === 'mosquitto') return
    logIn.sent = { username, isToken: source === 'jwt' || (source !== 'sql' && tokenIn(password) !== undefined) }
  }

  /** Handles the answer of the chain or of SCRAM, also when the client has disconnected: failed guesses count. */
  #handleLogIn(client: Client, username: string | undefined, logIn: LogIn, then: () => void): void {
    if ('denied' in logIn) return this.#deny(client, username, logIn)
    const { identity } = logIn
    const refusal = this.#changesUser(client, identity) ? anotherUser.message : this.#refusal(client, identity)
    if (refusal !== undefined)
      return this.#deny(client, username, { denied: refusal, by: identity.source, verifiedUser: identity.user })
    // If the host program decides next, only its answer ends the back-off: otherwise its denials would cause no delay.
    if (!this.#parts.hooks.authenticate || client.state === 'connected') this.#delays.succeeded(client)
    this.#parts.audit.loggedIn(client, identity.source, identity.user, identity.tenant)
    if (client.state === 'closed') return
    this.#loggingIn.delete(client)
    client.username = identity.user
    if (identity.tenant !== undefined) client.topicPrefix = this.#parts.tenants.get(identity.tenant).topicPrefix
    this.#parts.identities.set(client, identity)
    then()
  }

  #changesUser(client: Client, { user, tenant }: Identity): boolean {
    const known = this.#parts.identities.get(client)?.identity
    return client.state === 'connected' && (known?.user !== user || known.tenant !== tenant)
  }

  #refusal(client: Client, identity: Identity): string | undefined {
    const { tenant } = identity
    // Listeners with log-ins of their own have no users file, but the same sessions.
    const limit = limitRefusal(client, client.listener, identity, this.#parts.access.logIns?.fileUsers)
    return limit ?? (tenant === undefined ? undefined : this.#parts.tenants.refusal(tenant))
  }

  // ── AUTH ───────────────────────────────────────────────────────────────────────────────────────────────────────

  /** Continues an exchange, or begins a re-authentication. */
  auth(client: Client, { reason, method, data }: AuthPacket): void {
    assert(method !== undefined, 'AUTH was checked against the method of CONNECT')
    const exchange = this.#exchanges.get(client)
    if ((reason === Reason.continueAuthentication) !== (exchange !== undefined))
      return client.fail(
        new MqttError(
          Reason.protocolError,
          'MQTT-4.12.0-3',
          exchange ? 'an exchange is under way' : 'no authentication exchange is in progress',
        ),
      )
    const scram = exchange?.scram
    if (scram)
      this.#backOffProof(client, scram.exchange.user, exchange, () => this.#scramFinal(client, exchange, scram, data))
    else if (exchange) this.#askExchange(client, { method, data, step: 'continue' }, exchange)
    else
      this.#beginExchange(client, { method, data, step: 'reauthenticate' }, undefined, (answer) => {
        client.session!.rights = this.#parts.permissions.of(client)
        client.authenticate(Reason.success, answer)
      })
  }

  #beginExchange(client: Client, step: ExchangeStep, packet: ClientLogIn | undefined, then: LoggedIn): void {
    const { hooks } = this.#parts
    const logIns = this.#logInsOf(client)
    const begin = step.method === scramMethod ? logIns?.scram : undefined
    // Where clients must log in, the host program alone cannot accept them.
    if (!begin && (logIns || !hooks.exchange))
      return client.fail(
        new MqttError(
          Reason.badAuthenticationMethod,
          'MQTT-4.12.0-1',
          `authentication method "${step.method}" is not supported`,
        ),
      )
    const scram = begin && { exchange: begin(), sources: logIns! }
    const exchange = { packet, scram, then }
    this.#exchanges.set(client, exchange)
    if (scram) this.#scramFirst(client, scram.exchange, step.data)
    else this.#askExchange(client, step, exchange)
  }

  /** Answers client-first with server-first (RFC 5802, 3). */
  #scramFirst(client: Client, exchange: ScramExchange, message: Uint8Array | undefined): void {
    const answer = message ? exchange.first(message) : noScramData
    if ('denied' in answer) this.#deny(client, undefined, { ...answer, by: 'scram' })
    else client.authenticate(Reason.continueAuthentication, answer.data)
  }

  /** Checks client-final. */
  #scramFinal(client: Client, exchange: AuthExchange, scram: ScramLogIn, message: Uint8Array | undefined): void {
    const { user } = scram.exchange
    const deny = (denial: Denial) => this.#deny(client, user, { ...denial, by: 'scram' })
    if (scram.sources !== this.#logInsOf(client))
      return deny({ denied: 'SCRAM: the users were reloaded during authentication', busy: true })
    const answer = message ? scram.exchange.final(message) : noScramData
    if ('denied' in answer) return deny(answer)
    if (this.#changesUser(client, answer.identity)) return deny({ denied: `SCRAM: ${anotherUser.message}` })
    scram.sources.onListed?.(answer.identity.user)
    this.#handleLogIn(client, user, answer, () => {
      this.#exchanges.delete(client)
      if (exchange.packet) this.#askHost(client, exchange.packet, answer.data, exchange.then)
      else exchange.then(answer.data)
    })
  }

  /** Leaves the step to the hook `exchange` of the host program. */
  #askExchange(client: Client, step: ExchangeStep, exchange: AuthExchange): void {
    this.#backOffProof(client, client.username, exchange, () => this.#runExchangeHook(client, step, exchange))
  }

  #runExchangeHook(client: Client, step: ExchangeStep, exchange: AuthExchange): void {
    this.#parts.hookRunner.exchange({ info: clientInfo(client), waiting: client }, step, (result) => {
      if ('denied' in result) return this.#deniedByHost(client, result.denied)
      const { done, data, username } = result.value
      if (!done) {
        this.#delays.abandoned(client)
        return client.authenticate(Reason.continueAuthentication, data)
      }
      if (!exchange.packet && username !== undefined && username !== client.username)
        return this.#deniedByHost(client, anotherUser)
      this.#acceptedByHost(client, username)
      if (exchange.packet) client.username = username ?? unnamedUser(client)
      this.#exchanges.delete(client)
      exchange.then(data)
    })
  }

  // ── the host program ───────────────────────────────────────────────────────────────────────────────────────────

  /** The configuration accepts the client: asks the hook `authenticate`, if there is one. */
  #askHost(client: Client, { clientId, password }: ClientLogIn, data: Uint8Array | undefined, then: LoggedIn): void {
    const { hooks, hookRunner } = this.#parts
    if (!hooks.authenticate)
      return hooks.exchange && !this.#logInsOf(client) ? this.#deniedByHost(client, lacksMethod) : then(data)
    const ask = (): void =>
      hookRunner.authenticate({ info: clientInfo(client), waiting: client }, password, (result) => {
        if ('denied' in result) return this.#deniedByHost(client, result.denied)
        const verified = userVerifiedBy(result.value, client)
        const denied = verified instanceof Denied ? verified : this.#useHookUser(client, verified)
        if (denied) return this.#deniedByHost(client, denied)
        this.#acceptedByHost(client, client.username)
        then(data)
      })
    // A client that the configuration has authenticated has waited already.
    if (this.#parts.identities.get(client)) return ask()
    const user = client.username ?? ''
    this.#backOff(client, user, this.#delays.attemptOf(client, user, clientId, password), ask)
  }

  /** @param user undefined: the hook has verified no name. @returns why the client cannot be this user */
  #useHookUser(client: Client, user: string | undefined): MqttError | undefined {
    if (user === client.username) return undefined
    // The configured authentication, or the first one of this connection, has already determined the user.
    if (this.#parts.identities.get(client) || client.state === 'connected')
      return user === undefined ? undefined : renamedByHook
    if (user !== undefined && this.#logInsOf(client)) return renamedByHook
    if (user === undefined && !this.#hasIgnoredName) {
      this.#hasIgnoredName = true
      this.#parts.host.log.warn({ client: client.clientId }, ignoredName)
    }
    client.username = user
    return undefined
  }

  /** @param user the verified name; `client` still has the one of CONNECT */
  #acceptedByHost(client: Client, user: string | undefined): void {
    const logIn = this.#parts.identities.get(client)
    this.#delays.succeeded(client)
    // The log-in of a client that the configuration knows is in the audit log already.
    if (!logIn) this.#parts.audit.loggedIn(client, 'host-program', user ?? client.username)
  }

  /** A hook that is busy or does not answer in time says nothing about the client: that is no failed attempt. */
  #deniedByHost(client: Client, denied: MqttError): void {
    const isLate = denied instanceof HookTimeoutError
    const error = isLate
      ? temporary(new MqttError(Reason.serverUnavailable, denied.clause, denied.message, denied.facts))
      : denied
    const busy = error.reason === Reason.serverBusy || error.reason === Reason.serverUnavailable
    this.#recordDenial(client, client.username, { denied: error.message, busy, by: 'host-program' })
    this.#refuse(client, error, busy)
  }

  // ── denied log-ins and back-off ────────────────────────────────────────────────────────────────────────────────

  #deny(client: Client, username: string | undefined, denial: LogInDenial): void {
    this.#recordDenial(client, username, denial)
    const { accounts } = this.#parts
    const { certificateFault } = client.transport
    const isMissing = username !== undefined && accounts.mayReturn(username) && accounts.isInFiles(username) === false
    this.#refuse(
      client,
      logInError({ ...denial, isMissing, certificateFault }, username, this.#knownUser(client, username, denial)),
      denial.busy,
    )
  }

  #recordDenial(client: Client, username: string | undefined, denial: LogInDenial): void {
    const { denied, busy, by } = denial
    this.#denied[busy ? 'busy' : (by ?? 'nobody')]++
    const user = isCheckedElsewhere(denial) ? username : this.#knownUser(client, username, denial)
    this.#parts.audit.logInDenied(client, by, user, denied)
  }

  /** Undefined: the name is not known to be a user's, and may be a mistyped password. */
  #knownUser(
    client: Client,
    username: string | undefined,
    { verifiedUser, by, busy }: LogInDenial,
  ): string | undefined {
    // The database has a row for this name.
    if (by === 'sql' && !busy) return username
    const isListed = username !== undefined && this.#parts.permissions.hasUser(client, username)
    return verifiedUser ?? (isListed ? username : undefined)
  }

  /** @param busy the credentials were not checked, so this is no failed attempt */
  #refuse(client: Client, error: MqttError, busy = false): void {
    if (!busy) return this.#delays.failed(client, () => client.fail(error))
    this.#delays.abandoned(client)
    client.fail(error)
  }

  /** Each step of an exchange can be a guess, so it is delayed when it arrives and not when the exchange begins. */
  #backOffProof(client: Client, user: string | undefined, { packet }: AuthExchange, check: () => void): void {
    const attempt = this.#delays.attemptOf(client, user ?? '', (packet ?? client).clientId, 'proof')
    this.#backOff(client, user ?? '', attempt, check)
  }

  /** Delays the attempt if earlier ones from this address as this user have failed. */
  #backOff(client: Client, user: string, attempt: Attempt, check: () => void): void {
    this.#delays.begin(client, attempt, check, (denied) =>
      this.#deny(client, user, { denied, busy: true, by: undefined }),
    )
  }

  // ── reload and disconnect ──────────────────────────────────────────────────────────────────────────────────────

  /**
   * Applies new log-in sources to the connected clients.
   * @param judge gives the current identity for an earlier one; undefined: the client must log in again
   * @returns the clients that must log in again, also those that cannot be checked
   */
  review(judge: IdentityReview, clients: Iterable<Client>): readonly Client[] {
    return [...clients].filter((client) => {
      try {
        return this.#mustLogInAgain(client, judge)
      } catch (error) {
        const fields = { client: client.clientId, remote: client.remote, err: error }
        this.#parts.host.log.error(fields, 'internal broker error; the connection is closed')
        return true
      }
    })
  }

  #mustLogInAgain(client: Client, judge: IdentityReview): boolean {
    const logIn = this.#parts.identities.get(client)
    if (!logIn) return this.#isPastLogIn(client) && this.#needsLogIn(client)
    const identity = judge(logIn.identity, client.listener.authName, presentedBy(client, logIn))
    if (!identity || this.#refusal(client, identity) !== undefined) return true
    logIn.identity = identity
    return false
  }

  /** A log-in that is not complete is checked against the new sources anyway. */
  #isPastLogIn(client: Client): boolean {
    return client.state !== 'opened' && !this.#loggingIn.has(client) && !this.#exchanges.get(client)?.scram
  }

  /** The client has disconnected. */
  forget(client: Client): void {
    this.#exchanges.delete(client)
    this.#loggingIn.delete(client)
    this.#passwords.forget(client)
    this.#delays.forget(client)
    this.#parts.identities.delete(client)
  }
}

const noScramData: Denial = { denied: 'SCRAM: no data was sent' }

const ignoredName =
  'the authenticate hook returned no user name for a client with HTTP headers, so the client is anonymous; return { username } from the hook'

const lacksMethod = new Denied(
  Reason.notAuthorized,
  'the client has named no authentication method, and there is no authenticate hook to accept it without one',
)

const renamedByHook = new Denied(
  Reason.notAuthorized,
  'the authenticate hook cannot change the user of a connected client, or a user that auth has already identified',
)

const anotherUser = new MqttError(Reason.notAuthorized, 'MQTT-4.12.1-2', 'a re-authentication cannot change the user')

/**
 * Whether a client must log in, on a listener that has log-ins.
 * @param methods the log-in methods of the client's listener
 * @param hasPassword the client has sent a password
 */
export function needsLogIn(
  { username, transport, topicPrefix }: Client,
  { allowAnonymous, trustUserNames }: ListenerRules,
  methods: readonly CredentialSource[],
  hasPassword = false,
): boolean {
  // A client may have chosen its tenant before the broker had log-ins.
  if (!allowAnonymous || topicPrefix !== undefined) return true
  if (transport.psk && methods.includes('psk')) return true
  if (!trustUserNames) return username !== undefined || hasPassword || transport.certificate !== undefined
  if (username !== undefined && methods.some((method) => method !== 'certificate' && method !== 'psk')) return true
  return methods.some((method) => method === 'certificate' || method === 'http') && transport.certificate !== undefined
}

/** Why the limits of its user reject a client. @param fileUsers the entries of the users file */
export function limitRefusal(
  { clientId }: Client,
  { userNameAsClientId }: ListenerRules,
  identity: Identity,
  fileUsers: ReadonlyMap<string, UserTraits> | undefined,
): string | undefined {
  const { source, user, tenant } = identity
  // A token, a certificate, a database or the HTTP service gives the rules and sessions of a name, so the limits of that name apply too.
  const entry =
    source === 'certificate' || source === 'psk' || isExternalSource(source) ? fileUsers?.get(user) : undefined
  // Another tenant may have a user with the same name.
  const limits = entry !== undefined && (tenant === undefined || tenant === entry.tenant) ? entry : identity
  return logInRefusal(limits, userNameAsClientId ? user : clientId)
}

export function presentedBy(
  { transport }: Client,
  { identity, sent }: { identity: Identity; sent: SentPassword | undefined },
): Presented {
  const isListed = identity.source === 'users' || identity.source === 'mosquitto'
  return { transport, password: isListed ? { username: identity.user, isToken: false } : sent }
}

function credentialsOf(
  { clientId, remote, scheme, transport }: Client,
  packet: ClientLogIn,
  { turn, refuses, bannedSpellings }: Required<Pick<Credentials, 'turn' | 'refuses' | 'bannedSpellings'>>,
): Credentials {
  const { username, password } = packet
  const { certificate, psk } = transport
  return {
    clientId,
    username,
    password,
    remote,
    protocol: scheme ?? transport.protocol ?? 'tcp',
    turn,
    refuses,
    bannedSpellings,
    ...(packet.clientId === '' && { idIsOurs: true }),
    ...(packet.isTool && { isTool: true }),
    ...(certificate && { certificate }),
    ...(psk && { pskIdentity: psk.identity }),
  }
}
