import type { QoS } from '../../../base/message/topic.ts'
import { ClientLink } from '../../support/client/link.ts'
import type { ClientSettings } from '../../support/client/settings.ts'
import { CliError, Exit, type Io } from '../../support/io.ts'
import type { SimulateFlags } from '../simulate.ts'
import { escapeControls } from '../../support/text.ts'
import type { DeviceReading } from './readings.ts'
import type { SimulatedUsers } from './users.ts'

export type FleetCounts = Record<'devices' | 'connects' | 'drops' | 'readings' | 'states' | 'failures', number>

export interface FleetContext {
  readonly settings: ClientSettings
  readonly flags: SimulateFlags
  readonly counts: FleetCounts
  readonly io: Io
  /** Only with `--faults`. */
  readonly users: SimulatedUsers | undefined
}

type Fault = 'silent' | 'refused' | 'never-seen'

/** By the last digit of the number of a device. */
const faultsByDigit: Readonly<Record<number, Fault>> = { 2: 'silent', 3: 'refused', 4: 'never-seen' }

/** The MQTT client of one device. After a failure it is disconnected, and the next call connects again. */
export class SimulatedDevice {
  /** Its client id, and with `--faults` its user name. */
  readonly name: string
  readonly #fault: Fault | undefined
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
    this.name = `${context.flags.prefix}-${number}`
    this.#fault = context.flags.faults && faultsByDigit[number % 10]
  }

  /** Does nothing when it is connected. @throws CliError */
  async connect(): Promise<void> {
    if (this.#link) return
    await this.#logIn(this.#context.users?.passwordOf(this.name))
    this.#hasConnected = true
    this.#context.counts.connects++
    await this.#publish('status', 'online')
  }

  /** @throws CliError */
  async report({ telemetry, heating, drops }: DeviceReading): Promise<void> {
    const { flags, counts } = this.#context
    if (this.#fault === 'never-seen' || (this.#fault && telemetry.sequence > 0)) return
    await this.connect()
    await this.#publish('telemetry', JSON.stringify(telemetry), flags.qos)
    counts.readings++
    if (heating !== this.#heating) {
      await this.#publish('state', JSON.stringify({ heating }))
      this.#heating = heating
      counts.states++
    }
    if (this.#fault === 'refused') return this.#useWrongPassword()
    if (!drops && !this.#fault) return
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

  /** @param password of its own user; undefined: it logs in as the flags say */
  #logIn(password: string | undefined): Promise<void> {
    const { settings, io } = this.#context
    const will = { topic: this.#topic('status'), payload: 'offline', qos: 1, retain: true } as const
    const options = {
      ...settings.options,
      clientId: this.name,
      will,
      ...(password && { username: this.name, password }),
    }
    const link = (this.#link = new ClientLink({ ...settings, options }, io, undefined, false))
    link.lost.catch((error: unknown) => this.#link === link && this.#fail(error))
    return this.#wait(link.ready)
  }

  /** Only once, because a broker may slow down or ban an address with many failed log-ins. */
  async #useWrongPassword(): Promise<void> {
    await this.#link!.close(true)
    await this.#logIn('wrong').catch((error: CliError) => {
      if (error.exit === Exit.timeout) throw error
    })
    this.#drop()
  }

  /** Closes the connection without DISCONNECT, so that the broker publishes the will. */
  #drop(): void {
    this.#link?.client.end(true)
    this.#link = undefined
  }

  #topic(name: string): string {
    const { faults, prefix } = this.#context.flags
    // The rules of `godwit init` allow a user only these topics.
    return faults ? `devices/${this.name}/${name}` : `${prefix}/${this.#number}/${name}`
  }

  #publish(name: 'telemetry' | 'state' | 'status', payload: string, qos: QoS = 1): Promise<void> {
    const { client, lost } = this.#link!
    const options = { qos, retain: name !== 'telemetry' }
    return this.#wait(client.connected ? client.publishAsync(this.#topic(name), payload, options) : lost)
  }

  async #wait(answer: Promise<unknown>): Promise<void> {
    const { timeout } = this.#context.flags
    const timer = setTimeout(
      () => this.#fail(new CliError(Exit.timeout, `no response within ${timeout} s`)),
      timeout * 1000,
    )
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
