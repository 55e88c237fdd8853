import type { QoS } from '../../../message/topic.ts'
import { ClientLink } from '../../support/client/link.ts'
import type { ClientSettings } from '../../support/client/settings.ts'
import { CliError, Exit, type Io } from '../../support/io.ts'
import type { SimulateFlags } from '../simulate.ts'
import { escapeControls } from '../../support/terminal.ts'
import type { DeviceReading } from './readings.ts'

export type FleetCounts = Record<'devices' | 'connects' | 'drops' | 'readings' | 'states' | 'failures', number>

export interface FleetContext {
  readonly settings: ClientSettings
  readonly flags: SimulateFlags
  readonly counts: FleetCounts
  readonly io: Io
}

/** The MQTT client of one device. After a failure it is disconnected, and the next call connects again. */
export class SimulatedDevice {
  readonly #context: FleetContext
  readonly #number: number
  #link: ClientLink | undefined
  /** The last published state. */
  #heating: boolean | undefined
  #hasConnected = false
  /** Rejects the current wait for the broker. */
  #fail: (error: unknown) => void = () => {}

  constructor(context: FleetContext, number: number) {
    this.#context = context
    this.#number = number
  }

  /** Does nothing when it is connected. @throws CliError */
  async connect(): Promise<void> {
    if (this.#link) return
    const { settings, flags, counts, io } = this.#context
    const will = { topic: this.#topic('status'), payload: 'offline', qos: 1, retain: true } as const
    const options = { ...settings.options, clientId: `${flags.prefix}-${this.#number}`, will }
    const link = (this.#link = new ClientLink({ ...settings, options }, io, undefined, false))
    link.lost.catch((error: unknown) => this.#link === link && this.#fail(error))
    await this.#wait(link.ready)
    this.#hasConnected = true
    counts.connects++
    await this.#publish('status', 'online')
  }

  /** @throws CliError */
  async report({ telemetry, heating, drops }: DeviceReading): Promise<void> {
    const { flags, counts } = this.#context
    await this.connect()
    await this.#publish('telemetry', JSON.stringify(telemetry), flags.qos)
    counts.readings++
    if (heating !== this.#heating) {
      await this.#publish('state', JSON.stringify({ heating }))
      this.#heating = heating
      counts.states++
    }
    if (!drops) return
    counts.drops++
    this.#drop()
  }

  /** Removes the retained messages unless they are to be kept, and disconnects. @throws CliError */
  async finish(): Promise<void> {
    if (!this.#hasConnected) return
    const { keep } = this.#context.flags
    await this.connect()
    await this.#publish('status', keep ? 'offline' : '')
    if (!keep) await this.#publish('state', '')
    await this.#link!.close(true)
  }

  /** Closes the connection without DISCONNECT, so that the broker publishes the will. */
  #drop(): void {
    this.#link?.client.end(true)
    this.#link = undefined
  }

  #topic(name: string): string {
    return `${this.#context.flags.prefix}/${this.#number}/${name}`
  }

  #publish(name: 'telemetry' | 'state' | 'status', payload: string, qos: QoS = 1): Promise<void> {
    const { client, lost } = this.#link!
    const options = { qos, retain: name !== 'telemetry' }
    return this.#wait(client.connected ? client.publishAsync(this.#topic(name), payload, options) : lost)
  }

  async #wait(answer: Promise<unknown>): Promise<void> {
    const { timeout } = this.#context.flags
    const timer = setTimeout(() => this.#fail(new CliError(Exit.timeout, `no answer in ${timeout} s`)), timeout * 1000)
    try {
      await new Promise((resolve, reject) => void answer.then(resolve, (this.#fail = reject)))
    } catch (error) {
      this.#drop()
      throw error instanceof CliError ? error : new CliError(Exit.refused, escapeControls((error as Error).message))
    } finally {
      clearTimeout(timer)
    }
  }
}
