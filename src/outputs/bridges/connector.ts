import type { IConnackPacket, IConnectPacket } from 'mqtt-packet'
import type { Clock } from '../../base/host.ts'
import { producerOffsetProperty, producerOffsetVersion } from '../../base/message/producer-offset.ts'
import { connackCodes, Reason, reasonName } from '../../base/message/reason.ts'
import type { Blocked, Retry } from '../sink.ts'
import { BridgeLink, type BridgeLinkEvents } from './link.ts'
import type { BridgeSettings, DialUrl } from './settings.ts'

/** A connection that the remote broker has accepted. */
export interface AcceptedLink {
  readonly type: 'accepted'
  readonly link: BridgeLink
  readonly url: string
  readonly clientId: string
  readonly connack: IConnackPacket
  /** The remote broker has offered `producer-offset`. */
  readonly isGodwit: boolean
  /** MQTT 3.1.1 without the bridge flag: own messages come back, and live ones have no retain flag. */
  readonly isPlain: boolean
}

interface ProtocolVariant {
  readonly protocolVersion: 4 | 5
  /** Mosquitto's bit in the protocol level, which stands for No Local and Retain As Published. */
  readonly bridgeMode: boolean
  /** CONNECT has the user property `producer-offset`. Azure Event Grid refuses any user property there. */
  readonly asksForOffsets?: boolean
  /** The connection only finds out whether the broker has this version. */
  readonly isCheck?: boolean
}

const version5: ProtocolVariant = { protocolVersion: 5, bridgeMode: false }
/** With these reason codes, a broker may refuse a property. */
const unexplained = new Set<number>([
  Reason.unspecifiedError,
  Reason.malformedPacket,
  Reason.protocolError,
  Reason.implementationError,
])
/** Incoming QoS 1 and 2 messages that may wait for their acknowledgement. */
const receiveMaximum = 1024
const primaryCheckMs = 60_000
const needsOperator = new Set<number>([
  Reason.unsupportedProtocolVersion,
  Reason.clientIdNotValid,
  Reason.badUserNameOrPassword,
  Reason.notAuthorized,
  Reason.banned,
  Reason.retainNotSupported,
  Reason.topicNameInvalid,
])

/** Finds an address and a protocol version with which the remote broker accepts the bridge. */
export class BridgeConnector {
  readonly #settings: BridgeSettings
  readonly #clientId: string
  readonly #dial: DialUrl
  readonly #clock: Clock
  /** Aedes 1, which has no MQTT 5, accepts the flag, but then repeats old messages at each reconnect. */
  readonly #mayOmitFlag: boolean
  readonly #variants: readonly ProtocolVariant[]
  /** The variant that each address has last accepted. */
  readonly #accepted = new Map<string, ProtocolVariant>()
  /** Addresses that have closed a connection without an answer; then, whether the first answer had a session. */
  readonly #silent = new Map<string, boolean | undefined>()
  /** Addresses that have last offered `producer-offset`. */
  readonly #godwits = new Set<string>()
  #lastUrl: string | undefined = undefined
  #checkedMs = 0
  #attempt: { readonly deadlineMs: number; expire(): void; cancel(): void } | undefined = undefined

  constructor(settings: BridgeSettings, clientId: string, dial: DialUrl, clock: Clock) {
    this.#settings = settings
    this.#clientId = clientId
    this.#dial = dial
    this.#clock = clock
    const { protocol, bridgeFlag } = settings
    this.#mayOmitFlag = bridgeFlag === undefined && protocol !== '5' && settings.in.length > 0
    this.#variants = [
      ...(protocol === '3.1.1' && this.#mayOmitFlag ? [{ ...version5, isCheck: true }] : []),
      ...(protocol === '3.1.1' ? [] : [{ ...version5, asksForOffsets: true }, version5]),
      ...(protocol === '5' || bridgeFlag === false ? [] : [{ protocolVersion: 4, bridgeMode: true } as const]),
      ...(protocol === '5' ? [] : [{ protocolVersion: 4, bridgeMode: false } as const]),
    ]
  }

  /** Tries each address once. @param events of the connection, from its acceptance on */
  connect(events: Omit<BridgeLinkEvents, 'connack'>, done: (result: AcceptedLink | Retry | Blocked) => void): void {
    const { urls, roundRobin } = this.#settings
    const first = roundRobin ? urls.indexOf(this.#lastUrl ?? '') + 1 : 0
    const failures: (Retry | Blocked)[] = []
    const next = (): void => {
      const url = urls[(first + failures.length) % urls.length]!
      const isChecked = this.#variants[0]!.isCheck && this.#accepted.get(url)?.bridgeMode
      this.#try(url, isChecked ? 1 : 0, false, events, (result) => {
        if (result.type === 'accepted') return done(result)
        if (failures.push({ ...result, why: `${url}: ${result.why}` }) < urls.length) return next()
        const why = failures.map((failure) => failure.why).join('; ')
        done({ type: failures.some(({ type }) => type === 'blocked') ? 'blocked' : 'retry', why })
      })
    }
    next()
  }

  /**
   * Another broker may have taken an address, so all variants are tried again. That of a godwit stays: if its proxy recovered between two
   * variants, the bridge would connect without offsets, and could deliver messages twice.
   */
  forgetVariants(): void {
    for (const url of this.#accepted.keys()) if (!this.#godwits.has(url)) this.#accepted.delete(url)
  }

  tick(nowMs: number): void {
    if (this.#attempt && nowMs > this.#attempt.deadlineMs) this.#attempt.expire()
  }

  /** Call it while connected. On a fallback address, it calls `then` when a broker answers at the first address again. */
  checkPrimary(nowMs: number, then: () => void): void {
    const { urls, roundRobin } = this.#settings
    if (roundRobin || this.#lastUrl === urls[0] || this.#attempt || nowMs - this.#checkedMs < primaryCheckMs) return
    this.#checkedMs = nowMs
    this.#check(urls[0]!, this.#settings.cleanStart, then)
  }

  /** @param clean removes the session that the check before has created, for which MQTT 3.1.1 needs another connection */
  #check(url: string, clean: boolean, then: () => void): void {
    const stop = (): void => this.cancel()
    // A load balancer accepts connections also without a broker. The client id of the check may be refused.
    const connect = this.#packet({ ...(this.#accepted.get(url) ?? this.#variants.at(-1)!), isCheck: true })
    const ignore = (): void => {}
    let link: BridgeLink | undefined
    const events: BridgeLinkEvents = {
      incoming: ignore,
      acknowledged: ignore,
      subscribed: ignore,
      pinged: ignore,
      ended: stop,
      connack: (connack) => {
        endCheck(link!, connack)
        stop()
        const reason = reasonOf(connack.reasonCode!)
        if (reason === 0 && link!.version === 4 && !connack.sessionPresent && !clean) this.#check(url, true, then)
        else if (reason === 0 || needsOperator.has(reason)) then()
      },
    }
    const stopDialing = this.#dial(
      url,
      (stream) => (link = new BridgeLink(stream, { ...connect, clean }, this.#clock, events)),
      stop,
    )
    const cancel = (): void => (link ? link.close() : stopDialing())
    this.#attempt = { deadlineMs: this.#checkedMs + this.#settings.timeoutSeconds * 1000, expire: stop, cancel }
  }

  cancel(): void {
    const attempt = this.#attempt
    this.#attempt = undefined
    attempt?.cancel()
  }

  #try(
    url: string,
    index: number,
    isRepeated: boolean,
    events: Omit<BridgeLinkEvents, 'connack'>,
    done: (result: AcceptedLink | Retry | Blocked) => void,
  ): void {
    const variant = this.#variants[index]!
    const hasNext = index + 1 < this.#variants.length
    const { timeoutSeconds } = this.#settings
    let link: BridgeLink | undefined
    let isAccepted = false
    const fail = (why: string, type: 'retry' | 'blocked' = 'retry'): void => (this.cancel(), done({ type, why }))
    const again = (at: number): void => (this.cancel(), this.#try(url, at, at === index, events, done))
    const own: BridgeLinkEvents = {
      ...events,
      connack: (connack) => {
        const reason = reasonOf(connack.reasonCode!)
        if (variant.isCheck) endCheck(link!, connack)
        const next = this.#mayOmitFlag && hasNext ? this.#variants.length - 1 : index + (variant.asksForOffsets ? 2 : 1)
        if (reason === Reason.unsupportedProtocolVersion && next < this.#variants.length) return again(next)
        if (variant.isCheck) return again(index + 1)
        if (variant.asksForOffsets && unexplained.has(reason) && this.#accepted.get(url) !== variant)
          return again(index + 1)
        const advice = reason === Reason.clientIdNotValid ? clientIdAdvice(this.#clientId) : ''
        if (reason !== 0)
          return fail(
            `the connection was rejected: ${reasonName(reason)}${advice}`,
            needsOperator.has(reason) ? 'blocked' : 'retry',
          )
        const hadSession = this.#silent.get(url)
        if (this.#silent.has(url) && hadSession === undefined && variant.protocolVersion === 4) {
          // The broker behind a proxy may have started meanwhile, so the better variants get another try.
          this.#silent.set(url, connack.sessionPresent)
          endCheck(link!, connack)
          return again(0)
        }
        this.#silent.delete(url)
        if (hadSession === false) connack.sessionPresent = false
        isAccepted = true
        this.#attempt = undefined
        this.#accepted.set(url, variant)
        this.#lastUrl = url
        this.#checkedMs = this.#clock.now()
        const isGodwit = connack.properties?.userProperties?.[producerOffsetProperty] !== undefined
        if (isGodwit) this.#godwits.add(url)
        else this.#godwits.delete(url)
        const isPlain = variant.protocolVersion === 4 && !variant.bridgeMode
        done({ type: 'accepted', link: link!, url, clientId: this.#clientId, connack, isGodwit, isPlain })
      },
      ended: (end) => {
        if (isAccepted) return events.ended(end)
        // Some brokers refuse a version without an answer. So does a proxy whose broker is down, which must not lower the version.
        if (!(end.isByRemote || variant.isCheck) || !hasNext || this.#accepted.get(url) === variant)
          return fail(end.why)
        if (isRepeated && !this.#accepted.has(url)) this.#silent.set(url, this.#silent.get(url))
        again(isRepeated ? index + 1 : index)
      },
    }
    const stopDialing = this.#dial(
      url,
      (stream) => (link = new BridgeLink(stream, this.#packet(variant), this.#clock, own)),
      (error) => fail(error.message),
    )
    this.#attempt = {
      deadlineMs: this.#clock.now() + timeoutSeconds * 1000,
      expire: () => (variant.isCheck && link ? again(index + 1) : fail(`no response within ${timeoutSeconds} s`)),
      cancel: () => (link ? link.close() : stopDialing()),
    }
  }

  #packet({ asksForOffsets, isCheck, ...variant }: ProtocolVariant): IConnectPacket {
    const { cleanStart, keepAliveSeconds, sessionExpirySeconds, username, password, retain } = this.#settings
    const topic = isCheck ? undefined : this.#settings.remoteStateTopic?.(this.#clientId)
    return {
      cmd: 'connect',
      ...variant,
      clientId: isCheck ? `${this.#clientId}-check` : this.#clientId,
      // A broker that takes the user name as the client id gives a check the session of the bridge.
      clean: cleanStart,
      keepalive: keepAliveSeconds,
      ...(username !== undefined && { username }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      ...(topic !== undefined && { will: { topic, payload: Buffer.from('0'), qos: 1, retain } }),
      properties: {
        sessionExpiryInterval: cleanStart ? 0 : sessionExpirySeconds,
        receiveMaximum,
        ...(asksForOffsets && !isCheck && { userProperties: { [producerOffsetProperty]: producerOffsetVersion } }),
      },
    }
  }
}

function clientIdAdvice(clientId: string): string {
  const remedy = 'set another `clientId`; remove that session on the remote broker only if this bridge created it'
  return `; the client ID "${clientId}" is not allowed there, or its session belongs to another user: ${remedy}`
}

/** Leaves a session and its messages as they were, and ends one that the check has created. */
function endCheck(link: BridgeLink, { reasonCode, sessionPresent }: IConnackPacket): void {
  link.ignoreInput()
  if (reasonCode === 0)
    link.send({ cmd: 'disconnect', reasonCode, properties: sessionPresent ? {} : { sessionExpiryInterval: 0 } })
  link.leave(false)
}

/** The reason code for a code in CONNACK of either version. */
function reasonOf(code: number): number {
  return [...connackCodes].find(([, old]) => old === code)?.[0] ?? code
}
