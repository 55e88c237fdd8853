import { refuseAssignedHooks } from '../../clients/connections/hook-arguments.ts'
import { hookNames, type Hooks } from '../../clients/connections/hooks.ts'
import { silentLog } from '../../admin/api/log-level.ts'
import { givenLimits, type LimitOptions } from '../../node/config/options.ts'
import type { Observer } from '../../clients/monitoring/observer.ts'
import type { Log } from '../../base/host.ts'
import { ownMessageOf, type PublishOptions } from '../client/publish-options.ts'
import { disconnectReasons, Reason } from '../../base/message/reason.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import { TestClock } from './clock.ts'
import { type Duration, millisecondsOf } from './duration.ts'
import { Faults, type RefusablePacket } from './faults.ts'
import { MemoryDisk } from './memory-disk.ts'
import { PublishedMessages, recorded, type RecordedMessage } from './messages.ts'
import { runBroker, type RunningBroker } from './running-broker.ts'

export interface TestBrokerOptions extends Hooks {
  readonly limits?: LimitOptions
  /** The broker's log. Default: none. */
  readonly log?: Log
}

/** A connected client. */
export interface ConnectedClient {
  readonly id: string
  readonly username: string | undefined
  readonly keepAliveSeconds: number
  /** Its topic filters. */
  readonly subscriptions: readonly string[]
  /** Topic of its will. */
  readonly will: string | undefined
}

/** What happens to sessions, queues and retained messages while the broker is stopped. */
export interface StartOptions {
  /** Default: true. */
  readonly keepData?: boolean
}

const defaultWithin = '2s'

/** A broker for tests, in this process and in memory. */
export class TestBroker {
  /** Moves the broker's time: keep alive, expiry, delays. */
  readonly clock: Pick<TestClock, 'advance' | 'stop' | 'start'>
  /** An API token with the scope `admin`, for `apiUrl`. */
  readonly token: string = crypto.randomUUID()
  readonly #clock = new TestClock()
  readonly #options: TestBrokerOptions
  readonly #faults = new Faults()
  readonly #messages = new PublishedMessages()
  #disk = this.#emptyDisk()
  #running: RunningBroker | undefined
  #urls: readonly string[] = []

  private constructor(options: TestBrokerOptions) {
    this.#options = options
    this.clock = this.#clock
  }

  static async start(options: TestBrokerOptions): Promise<TestBroker> {
    const broker = new TestBroker(options)
    await broker.start()
    return refuseAssignedHooks(broker, hookNames)
  }

  /** `mqtt://127.0.0.1:PORT` */
  get url(): string {
    return this.#urls[0]!.replace('tcp:', 'mqtt:')
  }

  /** `ws://127.0.0.1:PORT/mqtt` */
  get wsUrl(): string {
    return this.#urls[1]!
  }

  /** `http://127.0.0.1:PORT`, the REST API: `connect({ url: broker.apiUrl, token: broker.token })` */
  get apiUrl(): string {
    return this.#urls[2]!
  }

  // ── what has happened ──────────────────────────────────────────────────────────────────────────────────────────

  /** What clients have published, and their wills; oldest first. Messages of `publish` are not included. */
  published(filter = '#'): RecordedMessage[] {
    return this.#messages.matching(filter)
  }

  /**
   * The first matching message that no earlier call has returned, or else the next one.
   * @param options.within real time; default: `2s`
   * @throws Error with the messages that were published instead
   */
  waitForMessage(filter: string, { within = defaultWithin }: { within?: Duration } = {}): Promise<RecordedMessage> {
    return this.#messages.next(filter, within)
  }

  /** The connected clients. */
  clients(): ConnectedClient[] {
    return [...this.#broker.sessions.values()].flatMap(({ clientId, username, connection, subscriptions, will }) =>
      connection === undefined
        ? []
        : {
            id: clientIdOf(clientId),
            username,
            keepAliveSeconds: connection.keepAliveSeconds,
            subscriptions: [...subscriptions.keys()],
            will: will?.topic,
          },
    )
  }

  /** The retained messages. */
  retained(filter = '#'): RecordedMessage[] {
    const { retained } = this.#broker
    const nowMs = this.#clock.now()
    return [...retained.matching(parseFilter(filter).filter, nowMs)].flatMap((message) =>
      message === undefined ? [] : recorded(message, undefined, nowMs),
    )
  }

  // ── what the test does ─────────────────────────────────────────────────────────────────────────────────────────

  /** Publishes a message to the clients. */
  publish(message: PublishOptions): void {
    this.#broker.inject(ownMessageOf(message, 0))
  }

  /**
   * Closes the connection of a client.
   * @param reason sent in DISCONNECT to clients of MQTT 5. Without it the connection is lost without a packet
   */
  disconnect(client: string, reason?: Reason): void {
    const { connection } = this.#session(client)
    if (connection === undefined) throw new Error(`disconnect: ${JSON.stringify(client)} is not connected`)
    if (reason === undefined) {
      connection.destroy()
      return connection.closed(new Error('the test closed the connection'))
    }
    if (!disconnectReasons.includes(reason))
      throw new TypeError(`disconnect: DISCONNECT cannot have the reason code ${reason}`)
    connection.close(reason, 'disconnected by the test')
  }

  /** Closes the connection of a client and deletes its session, as if the broker had lost it. */
  loseSession(client: string): void {
    const session = this.#session(client)
    session.will = undefined
    if (session.online) this.disconnect(client)
    const { sessions } = this.#broker
    if (sessions.get(session.clientId) === session) sessions.end(session)
  }

  /**
   * Refuses the next packet of this type. Each call refuses one more.
   * @param reason default: 0x87, not authorized
   * @param client only packets of this client id
   */
  refuseNext(packet: RefusablePacket, reason: Reason = Reason.notAuthorized, client?: string): void {
    this.#faults.refuse({ packet, reason, client })
  }

  /** Does not acknowledge the next packets: PUBLISH with QoS 1 or 2, PUBREL, SUBSCRIBE or UNSUBSCRIBE. */
  loseAcks(count = 1): void {
    this.#faults.loseAcks(count)
  }

  /** Delays each acknowledgement by this time; 0 ends that. */
  delayAcks(delay: Duration): void {
    this.#faults.ackDelayMs = millisecondsOf(delay, 'delayAcks')
  }

  /** Delays each packet to clients by this time; 0 ends that. */
  slowDown(delay: Duration): void {
    this.#faults.delayMs = millisecondsOf(delay, 'slowDown')
  }

  /** Stops the broker: its clients are disconnected and cannot connect. */
  async stop(): Promise<void> {
    const running = this.#running
    this.#running = undefined
    await running?.close()
  }

  /** Starts a stopped broker again, on the same ports. */
  async start({ keepData = true }: StartOptions = {}): Promise<void> {
    if (this.#running !== undefined) throw new Error('start: the broker is already running')
    if (!keepData) this.#disk = this.#emptyDisk()
    const { log = silentLog } = this.#options
    const limits = givenLimits(this.#options.limits)
    const [tcp = 0, ws = 0, api = 0] = this.#urls.map((url) => Number(new URL(url).port))
    this.#running = await runBroker({
      disk: this.#disk,
      clock: this.#clock,
      faults: this.#faults,
      observer: this.#observer,
      hooks: this.#options,
      limits,
      log,
      ports: [tcp, ws, api],
      token: this.token,
    })
    this.#urls = this.#running.urls
  }

  async restart(options?: StartOptions): Promise<void> {
    await this.stop()
    await this.start(options)
  }

  /** Ends the broker. Nothing of it keeps the process running. */
  async close(): Promise<void> {
    await this.stop()
    this.#clock.close()
  }

  get #broker(): RunningBroker['broker'] {
    if (this.#running === undefined) throw new Error('the broker is stopped')
    return this.#running.broker
  }

  #session(client: string): Session {
    const sessions = [...this.#broker.sessions.values()]
    const found = sessions.find(({ clientId }) => clientIdOf(clientId) === client)
    if (found !== undefined) return found
    const known = sessions.map(({ clientId }) => JSON.stringify(clientIdOf(clientId))).join(', ')
    throw new Error(`there is no session for ${JSON.stringify(client)}; existing sessions: ${known || 'none'}`)
  }

  readonly #observer: Observer = {
    published: (message, client) => this.#messages.add(recorded(message, client, this.#clock.now())),
    willPublished: (message, client) => this.#messages.add(recorded(message, client, this.#clock.now())),
  }

  #emptyDisk(): MemoryDisk {
    return new MemoryDisk((run) => this.#clock.endOfTurn(run))
  }
}
