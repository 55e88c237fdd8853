import { addressKey, hostOf } from './address.ts'
import { certificateOf } from './certificate-facts.ts'
import { HookClient } from './hook-arguments.ts'
import type { ClientInfo } from './hooks.ts'
import type { ByteStream } from '../../base/host.ts'
import type { Allowance } from '../../base/message/allowance.ts'
import type { ProducerState } from '../../base/message/producer-offset.ts'
import { asError, type Reason, type Refusal } from '../../base/message/reason.ts'
import type { QoS } from '../../base/message/topic.ts'
import type { CloseOptions } from '../../mqtt/closed-by-broker.ts'
import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import type { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { MessageProblem } from '../../sessions/ledger.ts'
import type { Session } from '../../sessions/session.ts'
import type { Durability } from '../../store/port.ts'
import type { Publisher } from '../../base/message/publisher.ts'

/** A connected client of any protocol. A protocol implements it by extending `StreamClient`; the broker sets the members that are not `readonly`. */
export interface Client {
  /** `connecting` from the start of the log-in, `connected` when the client was told that it is accepted. */
  readonly state: 'opened' | 'connecting' | 'connected' | 'closed'
  readonly remote: string
  readonly transport: Pick<
    ByteStream,
    | 'remote'
    | 'protocol'
    | 'certificate'
    | 'psk'
    | 'handshake'
    | 'proxy'
    | 'certificateFault'
    | 'rejectedCertificate'
    | 'joinedBytes'
    | 'headers'
    | 'denial'
  >
  /** The scheme of the client's listener, if that is not the protocol of `transport`. */
  readonly scheme?: string
  readonly listener: ListenerRules
  /** The class of the messages that no rule covers. */
  readonly durability: Durability
  /** The version of MQTT. Other protocols have 5: below that, a receipt cannot carry a refusal. */
  readonly version: ClientInfo['version']
  /** The client has told that it is a bridge of another broker. */
  readonly bridge?: boolean

  clientId: string
  /** What the client claims, until the log-in replaces it. */
  username: string | undefined
  /** The client's log-in is accepted, or it needs none. */
  isIdentified?: boolean
  /** The method of the client's `ClientLogIn`. */
  readonly authenticationMethod: string | undefined
  /** Undefined: the client has no tenant. */
  topicPrefix: TenantTopicPrefix | undefined
  /** Undefined until the log-in is complete. */
  session: ClientSession | undefined
  /** Sends a step of an exchange such as SCRAM. */
  authenticate(reason: number, data: Uint8Array | undefined): void

  /** Undefined: no rate limit. */
  allowance: Allowance | undefined
  /** Until each `hold` has its `release`, the client passes nothing to the broker, not even the rest of a batch. */
  hold(): void
  release(): void
  readonly isHeld: boolean
  /** The socket has ended. What has arrived before may still be handled. */
  readonly ended: boolean
  endedWhileHeld: (() => void) | undefined
  readonly unreadBytes: number
  /** The deliveries that it has not answered, for a protocol without an `Outbox`. */
  readonly unsettled?: number
  /** `unreadBytes` and all that waits to be sent. */
  readonly heldBytes: number
  /** Memory of an incomplete packet and of topic aliases, which counts in `SendTurn.input`. */
  readonly inputBytes?: number
  readonly output: {
    readonly unsentBytes: number
    readonly writes: number
    readonly traffic?: { messagesIn: number; messagesOut: number }
  }
  /** 0: the client may be idle for ever. */
  readonly keepAliveSeconds: number
  readonly lastSeenMs: number

  /** Undefined: the client does not number its messages. */
  readonly producer?: ProducerState | undefined
  /** `AckGate` counts the receipts that wait for the store, and those that wait for a sync. Both begin with 0. */
  heldAcks: number
  heldSyncs: number
  /** The answer to `PublishPort.publish`. @param reason from 0x80 on, the message is refused */
  receipt(id: number, qos: QoS, reason: number, why?: string, durability?: Durability): void
  /** The client's latest message is refused, whatever its QoS is. A receipt may have to wait for those of earlier messages. */
  refused?(refusal: Refusal, problem: MessageProblem): void

  /** `close` and `fail` set the state `closed` and call `ConnectedClients.closed`, unless that was done before. */
  close(reason: Reason, why?: string, options?: CloseOptions): void
  fail(error: Error): void
  /** Closes the socket, and discards what was not sent. */
  destroy(): void
}

/** Who waits for the check of a password: a client, or an HTTP request. */
export interface Applicant extends Pick<
  Client,
  'state' | 'ended' | 'endedWhileHeld' | 'unreadBytes' | 'hold' | 'release' | 'fail'
> {
  readonly transport: Pick<ByteStream, 'protocol'>
}

/** The permissions, shares and counters of a client. It is the `publisher` of its messages. */
export interface ClientSession extends Pick<Session, OfEveryProtocol>, Partial<Pick<Session, OnlyOfMqtt>> {
  readonly connection: Client | undefined
  /** The session's client id is not reserved for its user. Bans and rules for that id restrict it, but allow it nothing. */
  readonly sharesId?: true
  /** See `namedHolder`. An MQTT session has none. */
  readonly holder?: string
  published: number
  refused: number
  copies: number
  /** Counts subscriptions to queues and streams in the tenant. An MQTT session counts them with its other subscriptions. */
  countFeeds?(change: number): void
}

type OfEveryProtocol = 'clientId' | 'username' | 'account' | 'authName' | 'tenant' | 'owner' | 'rights' | 'mayPublish'
type OnlyOfMqtt = 'will' | 'persistent' | 'number' | 'addIncoming' | 'acks'

/** The connection of a publisher that is a client, and not a bridge or another node. */
export function clientOfPublisher(publisher: Publisher | undefined): Client | undefined {
  return isClientSession(publisher) ? publisher.connection : undefined
}

function isClientSession(publisher: Publisher | undefined): publisher is ClientSession {
  return publisher !== undefined && 'mayPublish' in publisher
}

/** What rules and hooks need to know about a client. */
export interface ClientFacts extends Pick<
  Client,
  'clientId' | 'username' | 'topicPrefix' | 'remote' | 'version' | 'session'
> {
  readonly transport: Pick<ByteStream, 'certificate' | 'headers'>
  /** For a copy of a client's facts: `clientInfo` of that client. */
  readonly info?: HookClient
}

const hookClients = new WeakMap<ClientFacts, HookClient>()

/** The object that all hooks of a connection get. */
export function clientInfo(client: ClientFacts): HookClient {
  if (client.info) return client.info
  const known = hookClients.get(client)
  if (known === undefined) hookClients.set(client, new HookClient(currentInfo(client)))
  else HookClient.update(known, currentInfo(client))
  return hookClients.get(client)!
}

/** A shared id gets a suffix, so that it gains nothing that a hook allows the owner of the id. */
function currentInfo(client: ClientFacts): ClientInfo {
  const { clientId, username, topicPrefix, remote, version, session } = client
  const id = session?.sharesId ? `${clientId}~` : clientId
  const info = { id, username, tenant: topicPrefix?.tenant, remote, version }
  const certificate = certificateOf(client.transport)
  const { headers } = client.transport
  if (certificate === undefined && headers === undefined) return info
  return { ...info, ...(certificate && { certificate }), ...(headers && { headers }) }
}

/** Runs a step for one client. An error closes that client, and does not stop the steps for others. */
export function checkClient(client: Pick<Client, 'fail'>, check: () => void): void {
  try {
    check()
  } catch (error) {
    client.fail(asError(error))
  }
}

/** The address by which failed log-ins are counted. */
export function addressOf({ remote }: Client): string {
  return addressKey(hostOf(remote))
}

/**
 * Passes the answer of `ask` to `then`. Reads nothing more from the client until the answer has come, so that its packets are
 * handled in order. An answer that comes before `ask` returns is handled before this returns.
 */
export function holdUntilAnswered<T>(
  client: Pick<Client, 'hold' | 'release' | 'fail'>,
  ask: (answer: (value: T) => void) => void,
  then: (value: T) => void,
): void {
  let state: 'asking' | 'answered' | 'held' = 'asking'
  ask((value) => {
    if (state === 'asking') {
      state = 'answered'
      return then(value)
    }
    // The connection catches errors only while it handles a packet.
    checkClient(client, () => then(value))
    client.release()
  })
  if (state !== 'asking') return
  state = 'held'
  client.hold()
}

/** As `holdUntilAnswered`, but `then` is not called if the client has disconnected meanwhile. */
export function holdWhileConnected<T>(
  client: Client,
  ask: (answer: (value: T) => void) => void,
  then: (value: T) => void,
): void {
  holdUntilAnswered<T>(client, ask, (value) => {
    if (client.state !== 'closed') then(value)
  })
}
