import { checkClient, type Client, type ClientSession } from '../clients/connections/client.ts'
import type { ProtocolListener } from '../clients/connections/protocol-server.ts'
import type { Bytes, ByteStream, StreamEvents } from '../base/host.ts'
import { cutText } from '../base/message/own-text.ts'
import { MqttError, Reason, type RefusalFacts } from '../base/message/reason.ts'
import type { QoS } from '../base/message/topic.ts'
import { ClosedByBroker } from '../mqtt/closed-by-broker.ts'
import { ConnectionBase } from '../mqtt/connection-base.ts'
import { SendBuffer } from '../mqtt/send-buffer.ts'
import type { Durability } from '../store/port.ts'
import type { InputBuffer } from '../base/util/input-buffer.ts'
import type { Broker } from './broker.ts'
import type { ClientLogIn } from './connect/authentication.ts'

/** While frames wait, the socket is read up to this many bytes, so that its end is noticed. */
const readAheadBytes = 64 * 1024
const maxLoggedIdChars = 256

/**
 * The base of a connection of any protocol but MQTT. It keeps the input while the client is held or does not read, shares
 * the time with other clients, counts the traffic, logs the client in, and closes. A protocol implements the abstract members, and
 * its server calls `open`. An error that `nextFrame` or `handle` throws closes the connection.
 *
 *   data ─▶ input ── unless mustWait ──▶ nextFrame ─▶ handle ─▶ logIn, PublishPort, ConsumePort ─▶ receipt ─▶ output
 */
export abstract class StreamClient extends ConnectionBase<ClientSession> implements Client, StreamEvents {
  readonly output: SendBuffer
  readonly scheme: string
  ended = false
  abstract readonly keepAliveSeconds: number
  protected readonly broker: Broker
  /** Create it with `SendTurn.input`, so that its memory is limited. */
  protected abstract readonly input: InputBuffer
  /** When the client was last active. Each complete frame sets it. */
  protected activeMs: number
  /** What `Pace` releases. It continues at once, so that `Pace` sees the time that the frames take. */
  readonly #paced = {
    release: (): void => {
      this.#holds--
      this.#continue(true)
    },
  }
  #holds = 0
  /** `Pace` has just released the client, so the next frame need not wait again. */
  #hasTurn = false
  #isPaused = false
  #isScheduled = false
  /** As the client has sent it. A token or a service can give it another `username`. */
  #sentUsername: string | undefined = undefined

  constructor(stream: ByteStream, listener: ProtocolListener, broker: Broker) {
    super()
    const { parts } = broker
    this.broker = broker
    this.scheme = listener.scheme
    this.listener = listener.rules
    this.durability = listener.durability ?? parts.durabilityPolicy.durability
    this.output = new SendBuffer(stream, parts.turn, parts.limits.unsentBytes)
    this.output.listener = this
    this.activeMs = parts.now()
  }

  /** Takes the next frame from `input`. Undefined: it is incomplete. @throws MqttError as soon as it is known to be too large */
  protected abstract nextFrame(): Buffer | undefined

  protected abstract handle(frame: Buffer): void

  abstract receipt(id: number, qos: QoS, reason: number, why?: string, durability?: Durability): void

  /** The last chance to tell the client why its connection ends. `MqttError` and `ClosedByBroker` have a reason. */
  protected abstract failing(error: Error): void

  /** Called when the socket has ended, before the rest of the input is handled. */
  protected streamEnded?(): void

  /** Frees what the protocol keeps for the connection, before the broker does the same. */
  protected finished?(): void

  get version(): 5 {
    return 5
  }

  get isHeld(): boolean {
    return this.#holds > 0
  }

  /** A client that waits for the broker counts as active. */
  get lastSeenMs(): number {
    return this.isHeld ? this.broker.parts.now() : this.activeMs
  }

  get unreadBytes(): number {
    return this.input.unreadBytes
  }

  get inputBytes(): number {
    return this.input.memoryBytes
  }

  get heldBytes(): number {
    return this.inputBytes + this.output.waitingBytes
  }

  /** The fields that name this client in the log. */
  get logFields(): object {
    return { client: cutText(this.clientId, maxLoggedIdChars), remote: this.remote, protocol: this.scheme }
  }

  /** Adds the client to the broker, or closes it if the broker is stopping. */
  open(): this {
    if (!this.broker.clients.open(this, this.transport.openedMs)) this.close(Reason.serverShuttingDown)
    return this
  }

  /**
   * Logs the client in, or closes the connection. The client is held while the broker checks the credentials.
   * @param accept tells the client. It gets the last data of an exchange such as SCRAM
   */
  logIn(sent: Partial<ClientLogIn>, accept: (data: Uint8Array | undefined) => void): void {
    this.authenticationMethod = sent.authenticationMethod
    this.#sentUsername = sent.username
    this.beginLogIn()
    const request = {
      clientId: this.clientId,
      username: undefined,
      password: undefined,
      bytes: this.heldBytes,
      ...sent,
    }
    this.broker.clients.logIn(this, request, (data) => {
      this.state = 'connected'
      this.output.traffic = this.session?.tenant?.traffic ?? this.output.traffic
      accept(data)
    })
  }

  /** Repeats the log-in with a new password or token of the same user, whose expiry and permissions then apply, or closes the connection. */
  renewLogIn(password: Uint8Array, accept: () => void): void {
    const { clients, parts, consuming } = this.broker
    const request = { clientId: this.clientId, username: this.#sentUsername, password, bytes: this.heldBytes }
    clients.authentication.connect(this, request, () => {
      const session = this.session!
      session.account = clients.accountOf(this)
      session.rights = parts.permissions.of(this)
      consuming.port.reviewPermissionsOf(this)
      if (this.state === 'connected') accept()
    })
  }

  /** A protocol that passes an `authenticationMethod` to `logIn` must override this method. */
  authenticate(_reason: number, _data: Uint8Array | undefined): void {
    this.fail(new Error(`${this.scheme} cannot send a step of ${this.authenticationMethod}`))
  }

  data(chunk: Bytes): void {
    if (this.state === 'closed') return
    this.output.traffic.bytesIn += chunk.length
    this.input.add(chunk)
    this.#continue()
    const { input } = this.broker.parts.turn
    if (input.bytes > input.maxBytes && this.inputBytes >= readAheadBytes) input.makeSpace()
  }

  /** The socket has ended. Frames that have arrived are still handled, because a client need not wait for their answers. */
  closed(): void {
    this.ended = true
    this.output.close()
    this.streamEnded?.()
    this.endedWhileHeld?.()
    this.#continue()
  }

  /** `SendBuffer` calls this when the socket has taken most of the data. */
  drained(): void {
    this.continueLater()
  }

  hold(): void {
    this.#holds++
  }

  release(): void {
    if (--this.#holds === 0) this.continueLater()
  }

  close(reason: Reason, why?: string, facts?: RefusalFacts): void {
    this.fail(new ClosedByBroker(reason, why, facts))
  }

  fail(error: Error): void {
    if (this.state === 'closed') return
    if (!(error instanceof MqttError || error instanceof ClosedByBroker))
      this.broker.parts.host.log.error(
        { ...this.logFields, err: error },
        'internal broker error; the connection is closed',
      )
    this.failing(error)
    this.finish(error)
  }

  /** Whether the next frame must wait. A protocol that adds a reason calls `continueLater` when that reason ends. */
  protected get mustWait(): boolean {
    return this.state === 'closed' || this.isHeld || this.isFull || (this.hasUnreadAnswers && !this.ended)
  }

  /** Whether the client must read before it gets further answers. `drained` ends that. */
  protected get hasUnreadAnswers(): boolean {
    return this.output.congested
  }

  /** Whether the last frame took so little time that the clock need not be read after it. */
  protected get wasShortFrame(): boolean {
    return false
  }

  /** Whether too many frames wait for their answers. The further ones are handled later, even if the socket has ended. */
  protected get isFull(): boolean {
    return false
  }

  /** Call it in `nextFrame` before a frame that can take long. True: other clients come first, so take no frame now. */
  protected waitsForTurn(): boolean {
    if (this.#hasTurn || !this.broker.parts.pace.longMustWait(this, this.#paced)) return false
    this.hold()
    return true
  }

  /** Handles the input at the end of the turn, because the caller may be in the middle of a change that the next frame would see. */
  protected continueLater(): void {
    if (this.#isScheduled || (this.unreadBytes === 0 && !this.ended)) return
    this.#isScheduled = true
    this.broker.parts.clock.endOfTurn(() => {
      this.#isScheduled = false
      this.#continue()
    })
  }

  protected discardInput(): void {
    this.input.clear()
  }

  protected reportClosed(error: Error | undefined): void {
    this.finished?.()
    this.broker.clients.closed(this, error)
  }

  #continue(hasTurn = false): void {
    this.#hasTurn = hasTurn
    checkClient(this, () => this.#handleFrames())
    if (this.ended && !this.isHeld && !this.isFull) this.finish(undefined)
    if (this.ended || this.state === 'closed') return
    const mustPause = this.mustWait && this.unreadBytes >= readAheadBytes
    if (mustPause !== this.#isPaused) this.transport.pause((this.#isPaused = mustPause))
  }

  #handleFrames(): void {
    const { pace, now } = this.broker.parts
    const sinceMs = now()
    while (!this.mustWait) {
      const frame = this.nextFrame()
      if (frame === undefined) return
      this.#hasTurn = false
      this.activeMs = sinceMs
      this.output.traffic.othersIn++
      this.handle(frame)
      if (this.wasShortFrame && --pace.steps >= 0) continue
      if (this.unreadBytes > 0 && !this.mustWait && pace.mustWait(this, sinceMs, this.#paced)) this.hold()
    }
  }
}
