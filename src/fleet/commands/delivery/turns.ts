import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import { type Turn, turnMs } from '../admissions.ts'
import type { Command, Recipient } from '../command.ts'
import { isPaced } from '../drafts.ts'
import type { DeliveryParts } from './delivery.ts'

/** The most recipients in one request. */
const batchSize = 256

/** @param deviceId of a device behind the client */
type Wake = (client: MqttClient, deviceId: string | undefined) => void

/** The recipients of one command that are connected to this node, by their index. */
class Line {
  /** The oldest first. */
  readonly waiting = new Map<number, Parameters<Wake>>()
  /** These need no room in the bound, so they must not wait behind others. */
  readonly reserved = new Set<number>()
  readonly granted = new Map<number, { readonly turn: Turn; readonly revision: number; untilMs: number }>()
  /** Those that have not had a first reply. */
  readonly unanswered = new Set<number>()
  /** Unused turns, until the leader has taken them back. */
  returned: Turn[] = []
  isAsking = false
}

/** Asks `Admissions` for the turns of the devices that could get a command with a rate or stages now, and holds a paused one back. */
export class Turns {
  readonly #parts: DeliveryParts
  readonly #wake: Wake
  readonly #lines = new Map<Command, Line>()

  constructor(parts: DeliveryParts, wake: Wake) {
    this.#parts = parts
    this.#wake = wake
  }

  /** True: the first copy must be sent at once. False: the device is woken when its turn has come, or is no longer needed. */
  admits(recipient: Recipient, client: MqttClient, deviceId: string | undefined): boolean {
    const { command, index } = recipient
    const isPaused = command.control?.isPaused === true
    if (!isPaced(command) && !isPaused) return true
    const line = this.#lines.getOrInsertComputed(command, () => new Line())
    // A resume can restart the stages, so an earlier turn expires unused.
    if (!isPaused && line.granted.get(index)?.revision === revisionOf(command)) return line.granted.delete(index)
    if (!isPaused && !line.waiting.has(index) && line.waiting.size < batchSize) {
      line.unanswered.add(index)
      this.#askSoon(command, line)
    }
    line.waiting.set(index, [client, deviceId])
    if (this.#parts.commands.admissions.isReserved(recipient)) line.reserved.add(index)
    return false
  }

  /** Whether a device may still get its turn at once. It is woken when that is decided. */
  isDeciding({ command, index }: Recipient): boolean {
    const line = this.#lines.get(command)
    return line !== undefined && (line.unanswered.has(index) || line.granted.has(index))
  }

  /** The connection of a device has ended. */
  leave({ command, index }: Recipient): void {
    const line = this.#lines.get(command)
    line?.waiting.delete(index)
    const grant = line?.granted.get(index)
    if (grant) grant.untilMs = -Infinity
  }

  tick(): void {
    for (const [command, line] of this.#lines) this.#askSoon(command, line)
  }

  stop(): void {
    this.#lines.clear()
  }

  #askSoon(command: Command, line: Line): void {
    if (!line.isAsking) this.#parts.clock.endOfTurn(() => this.#lines.has(command) && this.#ask(command, line))
    line.isAsking = true
  }

  #ask(command: Command, line: Line): void {
    const { clock, commands } = this.#parts
    const { waiting, granted, returned } = line
    for (const [index, { turn, untilMs }] of granted) {
      if (untilMs > clock.now()) continue
      granted.delete(index)
      returned.push(turn)
      // A pause has kept the device from using its turn, and its queued messages wait for this decision.
      if (waiting.has(index)) this.#wake(...waiting.get(index)!)
    }
    if (waiting.size + granted.size + returned.length === 0) return void this.#lines.delete(command)
    const asked = [...line.unanswered]
    const revision = revisionOf(command)
    commands.admissions.ask({ id: command.id, wanted: this.#wanted(command, line), returned }, (reply) => {
      const turns = reply ?? []
      line.isAsking = false
      if (reply) line.returned = []
      for (const turn of turns) {
        granted.set(turn[0], { turn, revision, untilMs: waiting.has(turn[0]) ? clock.now() + turnMs : -Infinity })
        this.#release(line, turn[0])
      }
      for (const index of asked)
        if (line.unanswered.delete(index) && waiting.has(index)) this.#wake(...waiting.get(index)!)
      if (turns.length + line.unanswered.size > 0) this.#askSoon(command, line)
    })
  }

  #wanted(command: Command, line: Line): number[] {
    const { commands } = this.#parts
    if (command.control?.isPaused) return []
    const first = new Set<number>()
    for (const index of line.reserved) if (!line.waiting.has(index)) line.reserved.delete(index)
    for (const indexes of [line.reserved, line.waiting.keys()])
      for (const index of indexes) if (first.add(index).size >= batchSize) break
    for (const index of first)
      if (
        line.waiting.get(index)![0].state !== 'connected' ||
        commands.progressOf({ command, index }).state !== 'waiting'
      )
        this.#release(line, index)
    return [...first].filter((index) => line.waiting.has(index))
  }

  #release({ waiting }: Line, index: number): void {
    const waiter = waiting.get(index)
    waiting.delete(index)
    if (waiter) this.#wake(...waiter)
  }
}

function revisionOf({ control }: Command): number {
  return control?.revision ?? 0
}
