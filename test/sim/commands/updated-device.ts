import type { IPublishPacket } from 'mqtt-packet'
import { ConnectingDevice, type Connection } from './connecting-device.ts'
import type { Site } from './site.ts'

/** How the answer to the update is recognized. `none`: it is the next message on the answer topic. */
export type Identification = 'condition' | 'correlation' | 'none'

export interface Firmware {
  readonly qos: 0 | 1
  readonly identification: Identification
  /** What the update does to the device. One that dies never answers, and never connects again. */
  readonly fate: 'works' | 'fails' | 'dies'
  /** A device that reboots sends no PUBACK, and answers on its next connection. */
  readonly habit: 'acknowledges first' | 'answers first' | 'reboots'
  /** It reports its progress so many times, `reportPauseMs` apart, before the update takes effect. */
  readonly reports: number
}

/** The payload of the update. Other messages on its topic are polls. */
export const update = '{"job":7}'
const olderResult = '{"job":6,"state":"done"}'
const progressReport = '{"job":7,"state":"installing"}'
const reportPauseMs = 3000

/** A device that installs an update, and answers whether that has worked. Times are those of the simulation. */
export class UpdatedDevice extends ConnectingDevice {
  firstCopyMs = Infinity
  lastCopyMs = -Infinity
  /** When it first gave the answer that its fate decides. */
  answeredMs = Infinity
  /** Whether it holds the result of an earlier job, which it publishes on its next connection before it reads. */
  hasBuffered = false
  hasSentBuffered = false
  isDead = false
  /** It is sending progress reports, and has no result yet. */
  isInstalling = false
  readonly polls = new Set<string>()
  readonly #site: Site
  readonly #copied: (device: UpdatedDevice) => void
  #installed: IPublishPacket | undefined = undefined
  #bootedMs = 0
  /** The progress reports that it has published. */
  readonly #reports: { readonly connection: Connection; readonly packetId: number; readonly atMs: number }[] = []
  /** The answers that it has given since its last copy. */
  #answers: { readonly connection: Connection; readonly packetId: number }[] = []
  /** The messages of each connection that have no PUBACK yet, in their order. True: the device has handled it. */
  readonly #unacknowledged = new WeakMap<Connection, Map<IPublishPacket, boolean>>()

  /** @param copied called before the device records a copy of the update */
  constructor(
    id: string,
    readonly firmware: Firmware,
    site: Site,
    copied: (device: UpdatedDevice) => void,
  ) {
    const version = firmware.identification === 'correlation' ? 5 : undefined
    super({ id, user: id, filter: `update/${id}`, qos: firmware.qos, version }, site)
    this.#site = site
    this.#copied = copied
  }

  get canConnect(): boolean {
    return !this.isDead && this.#site.nowMs >= this.#bootedMs
  }

  get hasUpdate(): boolean {
    return this.firstCopyMs < Infinity
  }

  get hasSucceeded(): boolean {
    return this.firmware.fate === 'works' && this.answeredMs < Infinity
  }

  /** Whether the broker has acknowledged an answer since the last copy: on this connection, or a while ago on another one. */
  get hasConfirmedAnswer(): boolean {
    return this.#answers.some(
      ({ connection, packetId }) =>
        connection.client.hasAck(packetId) &&
        (connection.process === this.connection!.process || this.#site.nowMs > this.answeredMs + 2000),
    )
  }

  /** The time of the first copy, or of the latest progress report before `beforeMs` that the broker has acknowledged. */
  lastSignMs(beforeMs: number): number {
    const report = this.#reports.findLast(
      ({ connection, packetId, atMs }) => atMs < beforeMs && connection.client.hasAck(packetId),
    )
    return report?.atMs ?? this.firstCopyMs
  }

  protected override start(connection: Connection, subscribe: () => unknown): void {
    const steps = [subscribe, () => this.#report(connection)]
    for (const step of this.#site.random.chance(0.5) ? steps : steps.reverse()) connection.afterWork(step)
  }

  protected receive(packet: IPublishPacket, connection: Connection): void {
    if (this.isDead) return
    const unacknowledged = this.#unacknowledged.get(connection) ?? new Map<IPublishPacket, boolean>()
    if (packet.qos > 0) this.#unacknowledged.set(connection, unacknowledged.set(packet, false))
    const text = String(packet.payload)
    this.#site.log(`${this.name} gets ${text} from ${connection.machine.name}`)
    if (text !== update) {
      this.polls.add(text)
      return connection.afterWork(() => this.#acknowledge(packet, connection))
    }
    this.#copied(this)
    this.lastCopyMs = this.#site.nowMs
    this.firstCopyMs = Math.min(this.firstCopyMs, this.lastCopyMs)
    this.#answers = []
    this.#site.threaten(connection.machine)
    connection.afterWork(() => this.#install(packet, connection))
  }

  #install(packet: IPublishPacket, connection: Connection): void {
    const { fate, habit, reports } = this.firmware
    if (reports > 0 && this.#installed === undefined) {
      this.#acknowledge(packet, connection)
      if (!this.isInstalling) this.#installSlowly(packet, reports)
      return
    }
    const { nowMs } = this.#site
    const isRepeat = this.#installed !== undefined
    this.#installed = packet
    if (habit === 'acknowledges first') this.#acknowledge(packet, connection)
    if (fate === 'dies') this.#die()
    else if (habit === 'reboots' && !isRepeat) {
      this.#bootedMs = nowMs + 2000
      this.drop()
    } else {
      this.#answer(connection)
      if (habit !== 'acknowledges first') connection.afterWork(() => this.#acknowledge(packet, connection))
    }
  }

  /** The installation continues without a connection. */
  #installSlowly(packet: IPublishPacket, reportsLeft: number): void {
    const { cluster, nowMs, log } = this.#site
    this.isInstalling = true
    cluster.time.at(nowMs + reportPauseMs, () => {
      const connection = this.connection!
      if (reportsLeft > 0) {
        if (this.isSubscribed) {
          log(`${this.name} reports its progress`)
          const packetId = this.#publish(connection, packet, progressReport)
          this.#reports.push({ connection, packetId, atMs: this.#site.nowMs })
        }
        return this.#installSlowly(packet, reportsLeft - 1)
      }
      ;[this.#installed, this.isInstalling] = [packet, false]
      if (this.firmware.fate === 'dies') this.#die()
      else if (this.isOpen) connection.afterWork(() => this.#answer(connection))
    })
  }

  #die(): void {
    this.#site.log(`${this.name} dies`)
    this.isDead = true
    if (this.#site.random.chance(0.5)) this.drop()
  }

  /** An answer that names its job is repeated on each connection, because a crash of the broker can lose it. */
  #report(connection: Connection): void {
    if (this.hasBuffered) {
      this.#site.log(`${this.name} publishes an older result`)
      connection.client.publish(`result/${this.name}`, olderResult, this.firmware.qos)
      ;[this.hasBuffered, this.hasSentBuffered] = [false, true]
    }
    if (this.#installed && (this.firmware.identification !== 'none' || this.answeredMs === Infinity))
      this.#answer(connection)
  }

  #answer(connection: Connection): void {
    // The device may have died since it scheduled this response.
    if (this.isDead) return
    const text = JSON.stringify({ job: 7, state: this.firmware.fate === 'works' ? 'done' : 'failed' })
    this.#site.log(`${this.name} answers ${text}`)
    this.answeredMs = Math.min(this.answeredMs, this.#site.nowMs)
    this.#answers.push({ connection, packetId: this.#publish(connection, this.#installed!, text) })
  }

  /** @returns the packet id */
  #publish({ client }: Connection, { properties }: IPublishPacket, text: string): number {
    return this.firmware.identification === 'correlation'
      ? client.publish(properties!.responseTopic!, text, 1, { correlationData: properties!.correlationData! })
      : client.publish(`result/${this.name}`, text, 1)
  }

  /** A PUBACK waits for those of earlier messages [MQTT-4.6.0-2]. */
  #acknowledge(packet: IPublishPacket, connection: Connection): void {
    if (packet.qos === 0 || this.isDead) return
    const unacknowledged = this.#unacknowledged.get(connection)!.set(packet, true)
    for (const [oldest, isHandled] of unacknowledged) {
      if (!isHandled) return
      unacknowledged.delete(oldest)
      connection.client.answer(oldest)
    }
  }
}
