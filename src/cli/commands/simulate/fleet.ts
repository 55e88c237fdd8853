import { numbers, printRows } from '../../support/output.ts'
import type { ClientSettings } from '../../support/client/settings.ts'
import { CliError, Exit, note, onInterrupt, usageError, type Io } from '../../support/io.ts'
import { Progress } from '../../support/progress.ts'
import type { SimulateFlags } from '../simulate.ts'
import { type FleetContext, type FleetCounts, SimulatedDevice } from './device.ts'
import { readingsOf } from './readings.ts'
import { SimulatedUsers } from './users.ts'

/** Different error messages that are printed; further ones are only counted. */
const maxRows = 10

/** `godwit simulate`. */
export async function simulate(settings: ClientSettings, flags: SimulateFlags, io: Io): Promise<void> {
  const counts = { devices: flags.devices, connects: 0, drops: 0, readings: 0, states: 0, failures: 0 }
  if (flags.faults && (flags.devices < 4 || flags.devices > 100)) throw usageError('--faults needs -n from 4 to 100')
  const users = flags.faults && (await SimulatedUsers.open(flags, io))
  const fleet = new SimulatedFleet({ settings, flags, counts, io, users })
  // A second signal ends the process without waiting for the clean-up.
  using _interrupts = onInterrupt(io, (error) => fleet.stop(error))
  const late = new CliError(
    Exit.timeout,
    'the devices fell behind: use fewer devices, or a longer --interval or --timeout',
  )
  using _timer = setTimeout(() => fleet.stop(late), (flags.seconds + flags.timeout) * 1000)
  using progress = new Progress(io)
  progress.poll(() => `${counts.readings} readings, ${counts.drops} drops, ${counts.failures} failures`)
  await fleet.run()
  progress.end()
  const columns = Object.keys(counts).map((key) => numbers(key.toUpperCase(), () => counts[key as keyof FleetCounts]))
  printRows([counts], columns, flags, io)
  if (fleet.stopReason) throw fleet.stopReason
  if (counts.failures > 0) throw new CliError(Exit.failure, '')
}

class SimulatedFleet {
  stopReason: CliError | undefined
  readonly #context: FleetContext
  readonly #notes = new Set<string>()
  /** Each ends the pause of one device. */
  readonly #pauses = new Set<() => void>()

  constructor(context: FleetContext) {
    this.#context = context
  }

  /** @throws CliError when a user cannot be added, or the first device cannot connect: the others would fail in the same way */
  async run(): Promise<void> {
    const { flags, users } = this.#context
    const { devices: length, interval, seconds } = flags
    const devices = Array.from({ length }, (_, at) => new SimulatedDevice(this.#context, at + 1))
    try {
      if (users) for (const { name } of devices) if (!this.stopReason) await users.add(name)
      await devices[0]!.connect()
      const startMs = performance.now()
      const spacingMs = (Math.min(interval, seconds) * 1000) / length
      await Promise.all(devices.map((device, at) => this.#runDevice(device, at + 1, startMs + at * spacingMs)))
    } finally {
      if (users)
        for (const { name } of devices)
          await users.remove(name).catch(({ message }: Error) => this.#failed(`users may remain: ${message}`))
    }
  }

  stop(reason: CliError): void {
    this.stopReason ??= reason
    for (const end of this.#pauses) end()
  }

  async #runDevice(device: SimulatedDevice, number: number, startMs: number): Promise<void> {
    const { seed, seconds, interval, drop } = this.#context.flags
    for (const reading of readingsOf(seed, number, Math.max(1, Math.floor(seconds / interval + 1e-6)), drop)) {
      if (!this.stopReason) await this.#pauseUntil(startMs + reading.telemetry.sequence * interval * 1000)
      if (this.stopReason) break
      await device.report(reading).catch(({ message }: Error) => this.#failed(message))
    }
    await device.finish().catch(({ message }: Error) => this.#failed(`retained messages may remain: ${message}`))
  }

  #pauseUntil(dueMs: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer)
        this.#pauses.delete(end)
        resolve()
      }
      const timer = setTimeout(end, Math.max(0, dueMs - performance.now()))
      this.#pauses.add(end)
    })
  }

  #failed(message: string): void {
    this.#context.counts.failures++
    if (this.#notes.has(message) || this.#notes.size === maxRows) return
    this.#notes.add(message)
    note(this.#context.io, message)
  }
}
