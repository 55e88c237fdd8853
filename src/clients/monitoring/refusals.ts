import type { Client } from '../connections/client.ts'
import type { Clock, Log, PeerCertificate, RejectedCertificate } from '../../base/host.ts'
import { type Denial, filledRemedy, type Permission, type RemedyValues } from '../../base/message/remedy.ts'
import { cutText } from '../../base/message/own-text.ts'
import { MqttError, Reason, reasonName, type Refusal } from '../../base/message/reason.ts'
import { remedies, remedyFor } from '../../base/message/remedies.ts'
import { ClosedByBroker } from '../../mqtt/closed-by-broker.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import type { MessageProblem } from '../../sessions/ledger.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import { type CertificateRefusal, certificateProblem } from './certificate-refusal.ts'
import { type EventLog, maxText, type RefusalReport } from './events.ts'
import { isMqttClient } from '../connections/mqtt-client.ts'

interface RefusalParts {
  readonly log: Log
  readonly clock: Pick<Clock, 'now' | 'wall'>
  readonly events: EventLog
  /** Whether a file or the store has the user that a client claims to be. */
  readonly hasUser: (client: Client, user: string) => boolean
  /** Called when the connection of a client has ended with a refusal of its CONNECT, and for each of its refused messages and subscriptions. */
  readonly onRefused: (client: Client, report: RefusalReport, reason: Reason) => void
  /** Undefined: the listener does not take user names from certificates. */
  readonly certificateUserOf: (
    listener: ListenerRules,
  ) => ((certificate: PeerCertificate) => string | undefined) | undefined
  /** Why the rules deny a request of a client, or of the session key and user that have left a message. Undefined: that is not known. */
  readonly explain?: (who: Client | AbsentClient, permission: Permission, topic: string) => Denial | undefined
  readonly onCertificate: (refusal: CertificateRefusal) => void
}

interface AbsentClient {
  readonly key: string
  readonly user: string | undefined
}

/** The `reason` of the event. The ledger does not count Kafka's batches that cannot be read. */
type PublishProblem = MessageProblem | 'invalid-records'

/** Who is refused. */
type Party = Pick<RefusalReport, 'client' | 'user' | 'tenant' | 'remote'> &
  Pick<RemedyValues, 'isAnonymous'> & { readonly who?: Client | AbsentClient }

/** A site of a few hundred devices can be refused at once, and each of them needs its line. */
const linesPerMinute = { total: 1000, perGroup: 20 }

/** The reasons that are no fault of anybody. A stop is logged once by the node, so its clients need no lines. */
const logLevels = new Map<Reason, keyof Log>([
  [Reason.serverShuttingDown, 'debug'],
  [Reason.serverMoved, 'info'],
  [Reason.useAnotherServer, 'info'],
  [Reason.sessionTakenOver, 'info'],
  [Reason.administrativeAction, 'info'],
])

/**
 * Reports each refusal, and each disconnect by the broker, with the same fields to the log and to `godwit events`. Each MQTT
 * connection that ends with an error has a line, because programs such as fail2ban count them. Other repetitions have one a minute.
 */
export class Refusals {
  readonly #parts: RefusalParts
  // Separate, so that a flood of refused messages does not hide refused connections.
  readonly #connectionLog: LogThrottle
  readonly #packetLog: LogThrottle

  constructor(parts: RefusalParts) {
    this.#parts = parts
    this.#connectionLog = new LogThrottle(parts.clock, linesPerMinute)
    this.#packetLog = new LogThrottle(parts.clock, linesPerMinute)
  }

  /** A listener has closed a socket that has not sent CONNECT. */
  socket(remote: string, refusal: Refusal): void {
    this.#connect({ client: '', remote }, refusal, this.#connectionLog)
  }

  /** An MQTT client is rejected, and its certificate has failed verification. @param clientId undefined: it has sent no CONNECT */
  certificate(remote: string, listener: ListenerRules, rejected: RejectedCertificate, clientId?: string): void {
    const certificate = this.#parts.certificateUserOf(listener) && rejected.ifSigned()
    if (!certificate) return
    const problem = certificateProblem(rejected.fault, certificate, this.#parts.clock.wall())
    this.#ofCertificate(certificate, listener, { remote, clientId, ...problem })
  }

  #ofCertificate(
    certificate: PeerCertificate,
    listener: ListenerRules,
    facts: Omit<CertificateRefusal, 'user' | 'certificate'>,
  ): void {
    const user = this.#parts.certificateUserOf(listener)?.(certificate)
    const clientId = listener.userNameAsClientId ? user : facts.clientId
    if (user !== undefined) this.#parts.onCertificate({ ...facts, clientId, user, certificate })
  }

  #refusedConnect(client: Client, report: RefusalReport, { reason, facts }: Refusal): void {
    const own = { ...report, ...facts?.withoutCertificate }
    this.#parts.onRefused(client, { ...own, remedy: filledRemedy(own.remedy, report) }, reason)
    if (client.isIdentified || !isMqttClient(client) || client.isTool) return
    const { remote, listener, clientId, transport } = client
    const isDenied = reason === Reason.notAuthorized || reason === Reason.badUserNameOrPassword
    if (isDenied && transport.rejectedCertificate)
      this.certificate(remote, listener, transport.rejectedCertificate, clientId)
    // A ban, or a database that is unavailable, ends authentication before the client has the user name of its certificate.
    const isUnnamed = reason === Reason.banned || report.remedy === remedies.sqlDatabase
    if (isUnnamed && transport.certificate)
      this.#ofCertificate(transport.certificate, listener, {
        remote,
        clientId,
        detail: report.detail,
        remedy: report.remedy,
      })
  }

  /**
   * A connection has ended.
   * @returns the fields for its event `disconnected`. Undefined: the broker has not ended it, or has not accepted it
   */
  closed(client: Client, error: Error | undefined): RefusalReport | undefined {
    const refusal = refusalOf(error)
    if (refusal === undefined) return undefined
    const throttle = error instanceof MqttError && speaksMqtt(client, error) ? undefined : this.#connectionLog
    if (client.session === undefined)
      return void this.#refusedConnect(client, this.#connect(this.#partyOf(client), refusal, throttle), refusal)
    const report = this.#reportOf(this.#partyOf(client), refusal)
    this.#log(throttle, report, refusal)
    return report
  }

  /** A log-in is refused, but the connection stays open for another attempt. */
  logIn(client: Client, refusal: Refusal): void {
    this.#connect(this.#partyOf(client), refusal, this.#connectionLog)
  }

  subscription(client: Client, filter: string, refusal: Refusal): void {
    const report = this.#reportOf(this.#partyOf(client), refusal, 'SUBSCRIBE', filter)
    this.#parts.onRefused(client, report, refusal.reason)
    this.#parts.events.refused(report, refusal.message)
    this.#log(this.#packetLog, report, refusal)
  }

  message(client: Client, topic: string, refusal: Refusal, problem: PublishProblem): void {
    this.#parts.onRefused(client, this.#message(this.#partyOf(client), topic, refusal, problem), refusal.reason)
  }

  /** A will or a stored message is refused when it is to be published. @param key the session key of its client */
  storedMessage(
    key: string,
    user: string | undefined,
    topic: string,
    refusal: Refusal,
    problem: PublishProblem,
    isKept = false,
  ): void {
    this.#message(
      { client: clientIdOf(key), user, tenant: tenantOf(key), who: { key, user } },
      topic,
      refusal,
      problem,
      isKept,
    )
  }

  #message(party: Party, topic: string, refusal: Refusal, problem: PublishProblem, isKept = false): RefusalReport {
    const report = this.#reportOf(party, refusal, 'PUBLISH', topic)
    // A delayed message was acknowledged, so for its publisher it is lost.
    const loss = isKept ? 'dead-letter' : 'dropped'
    this.#parts.events.refused(report, problem, problem === 'withdrawn' ? loss : 'refused')
    this.#log(this.#packetLog, report, refusal)
    return report
  }

  #connect(party: Party, refusal: Refusal, throttle: LogThrottle | undefined): RefusalReport {
    const report = this.#reportOf(party, refusal, 'CONNECT')
    const name = reasonName(refusal.reason)
    this.#parts.events.refused(report, refusal.message === name ? name : `${name}: ${refusal.message}`)
    this.#log(throttle, report, refusal)
    return report
  }

  /** The name of an unknown user is left out, because it may be a mistyped password. */
  #partyOf(client: Client): Party {
    const { clientId, username, topicPrefix, remote } = client
    const isKnown = client.isIdentified === true || (username !== undefined && this.#parts.hasUser(client, username))
    const isAnonymous = isKnown && !username
    return {
      client: clientId,
      user: isKnown ? username : undefined,
      isAnonymous,
      tenant: topicPrefix?.tenant,
      remote,
      who: client,
    }
  }

  #reportOf(party: Party, refusal: Refusal, packet?: RefusalReport['packet'], ownTopic?: string): RefusalReport {
    const { reason, message, facts } = refusal
    const { tenant, isAnonymous } = party
    const user = facts?.user ?? party.user
    const topic = ownTopic ?? facts?.topic
    const client = party.client || (facts?.client ?? '')
    const remedy = facts?.remedy ?? remedyFor(reason)
    const permission = typeof remedy === 'string' ? undefined : remedy.permission
    // A delayed message is reported with its final topic, but may be denied for the one that it was sent to.
    const sent = topic && withoutTenant(facts?.topic ?? topic, tenant)
    const denial = permission && sent && party.who ? this.#parts.explain?.(party.who, permission, sent) : undefined
    const detail = facts?.detail ?? message
    return {
      client: cutText(client, maxText),
      user: user && cutText(user, maxText),
      tenant,
      remote: party.remote,
      packet,
      topic: topic && cutText(topic, maxText),
      detail: cutText(denial?.cause === undefined ? detail : `${detail}: ${denial.cause}`, 2 * maxText),
      remedy: denial?.remedy ?? filledRemedy(remedy, { topic: sent, user, client, tenant, isAnonymous }),
    }
  }

  #log(throttle: LogThrottle | undefined, report: RefusalReport, { reason, clause }: Refusal): void {
    const { client, tenant = '', remote = '', topic = '', detail } = report
    const who = client === '' ? remote.slice(0, remote.lastIndexOf(':')) : `${tenant}\0${client}`
    const write = (more: object): void => {
      const { detail: _detail, ...fields } = report
      this.#parts.log[logLevels.get(reason) ?? 'warn'](
        { ...fields, clause, reason: reasonName(reason), ...more },
        detail,
      )
    }
    if (throttle === undefined) write({})
    else throttle.log(`${who}\0${topic}\0${detail}`, write, who)
  }
}

/** Kafka's clients, and clients on a listener of another protocol, try again several times a second. */
function speaksMqtt(client: Client, { clause }: MqttError): boolean {
  return isMqttClient(client) && clause !== 'MQTT-3.1.0-1'
}

/** Undefined: the client or the network has ended the connection. */
function refusalOf(error: Error | undefined): Refusal | undefined {
  if (error instanceof MqttError) return error
  if (!(error instanceof ClosedByBroker)) return undefined
  return { reason: error.reason, message: error.why ?? reasonName(error.reason), facts: error.facts }
}

/** ACL rules do not name the client's own tenant, which some protocols have already added to a filter. */
function withoutTenant(topic: string, tenant: string | undefined): string {
  const root = `$tenant/${tenant}/`
  const at = topic.startsWith('$share/') ? topic.indexOf('/', '$share/'.length) + 1 : 0
  return tenant !== undefined && topic.startsWith(root, at) ? topic.slice(0, at) + topic.slice(at + root.length) : topic
}
