import type { CommandRequest } from '../api/commands.ts'
import type { Command, CommandDraft, Progress, RecipientName } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { linksOf } from '../../fleet/commands/older-formats/headers.ts'
import { isRemaining } from '../../fleet/commands/outcomes.ts'
import type { DeviceName } from '../../fleet/devices/device.ts'
import { ShardedMap } from '../../base/util/sharded-map.ts'
import type { Steps } from '../../base/util/steps.ts'
import { AdminProblem } from '../http/problem.ts'
import { commandBy, labelOf } from './names.ts'
import { plural } from '../../base/util/quantities.ts'

// A command that selects with `remainingIn` or `failedIn` continues another one. Commands that are linked in this way,
// directly or not, are related, and each device should get their update from only one of them.
//
//   A ─┬─ remainingIn ─▶ B ── remainingIn ─▶ C
//      └─ failedIn ────▶ D

const fields = ['failedIn', 'remainingIn'] as const
type Field = (typeof fields)[number]
type Links = Pick<CommandDraft, Field>

const conditions: Record<Field, (progress: Progress) => boolean> = {
  failedIn: ({ result }) => result === 'failed',
  remainingIn: isRemaining,
}

export function isContinuation(to: Links): boolean {
  return fields.some((field) => to[field] !== undefined)
}

/** The recipients that a resume would reach. */
interface Unreached {
  /** True: the command was never sent to the recipient. */
  readonly recipients: RecipientMap<boolean>
  /** Those to which it was never sent, and which the selection does not include. */
  left: number
}

/** Applies `failedIn` and `remainingIn` to the devices of one selection. */
export class Continuation {
  /** The IDs of the commands that the selection names. */
  readonly links: { -readonly [field in Field]?: string } = {}
  readonly #commands: Commands
  readonly #topic: string
  readonly #sources: Command[] = []
  /** For each field: the recipients that meet its condition. */
  readonly #candidates: RecipientMap<true>[] = []
  /** The recipients that a related command has reached or will reach, with that command. */
  readonly #taken = new RecipientMap<Command>()
  /** The related commands that have stopped themselves. */
  readonly #stopped = new Map<Command, Unreached>()
  readonly #replaced = new Set<Command>()
  #skipped = 0
  #skippedFor: Command | undefined

  private constructor(commands: Commands, topic: string) {
    this.#commands = commands
    this.#topic = topic
  }

  /** @throws AdminProblem that names the field */
  static *of(commands: Commands, { to, topic }: Pick<CommandRequest, 'to' | 'topic'>): Steps<Continuation> {
    const continuation = new Continuation(commands, topic)
    for (const field of fields) if (to[field] !== undefined) yield* continuation.#read(field, to[field])
    return continuation
  }

  /** Whether the device has the outcome that the fields ask for. */
  includes(device: DeviceName): boolean {
    return this.#candidates.every((candidates) => candidates.get(device))
  }

  /** Call it once for each device that meets all conditions. @returns whether it becomes a recipient */
  admit(device: DeviceName): boolean {
    if (this.#sources.length === 0) return true
    const other = this.#taken.get(device)
    if (other) {
      this.#skipped++
      this.#skippedFor ??= other
      return false
    }
    for (const [command, unreached] of this.#stopped) {
      const isUnsent = unreached.recipients.get(device)
      if (isUnsent !== undefined) this.#replaced.add(command)
      if (isUnsent) unreached.left--
    }
    return true
  }

  /** Says which devices `admit` has left out. */
  get skipped(): string[] {
    if (this.#skippedFor === undefined) return []
    return [
      `Skipped ${plural(this.#skipped, 'device')} that a related command, such as ${labelOf(this.#skippedFor)}, has already reached or will still reach.`,
    ]
  }

  get warnings(): string[] {
    return [...this.skipped, ...this.#leftBehind()]
  }

  /** `takeOver` clears the alarm of a stopped command, so nothing else reports the devices that still lack it. */
  #leftBehind(): string[] {
    return [...this.#stopped]
      .filter(([command, { left }]) => left > 0 && this.#replaced.has(command))
      .map(
        ([command, { left }]) =>
          `This command ends the stopped rollout ${labelOf(command)} and clears its alarm, but leaves out ${plural(left, 'device')} that the rollout did not reach. To reach the rest, send another command with --remaining-in ${command.id} (remainingIn).`,
      )
  }

  /** Call it just before the command is accepted. @throws AdminProblem if a related command was resumed during the selection */
  check(): void {
    const resumed = [...this.#replaced].find((command) => command.stop === undefined)
    if (resumed) throw new AdminProblem(409, 'resumed', `to: command ${labelOf(resumed)} has just been resumed`)
  }

  /** Call it when the command is accepted. Cancels the stopped commands whose devices it takes, so that none can be resumed. */
  takeOver(): void {
    // The alarm also ends for a command that has no devices left.
    const exhausted = this.#sources.filter(
      (source) => source.stop === 'new' && this.#commands.countsOf(source).statuses['not-sent'] === 0,
    )
    for (const { id } of [...this.#replaced, ...exhausted]) this.#commands.cancel(id)
  }

  *#read(field: Field, idOrName: string): Steps<void> {
    const commands = this.#commands
    const source = commandBy(commands, idOrName, `to.${field}: `)
    if (source === undefined) {
      const detail = `to.${field}: there is no command ${JSON.stringify(idOrName.slice(0, 200))}`
      throw new AdminProblem(404, 'no-such-command', detail)
    }
    const candidates = new RecipientMap<true>()
    this.links[field] = source.id
    this.#sources.push(source)
    this.#candidates.push(candidates)
    for (const command of relatedTo(source, commands)) {
      // `failedIn` with another topic sends something else to the failed devices, such as a request for their logs.
      const isSameUpdate = linksOf(command).remainingIn || [source.topic, this.#topic].includes(command.topic)
      if (!isSameUpdate) continue
      const unreached = command.stop === 'new' ? { recipients: new RecipientMap<boolean>(), left: 0 } : undefined
      if (unreached) this.#stopped.set(command, unreached)
      // `source` may be the retry for a device that has failed in an earlier command.
      const isFree = conditions[command.id > source.id ? field : 'failedIn']
      yield* commands.visit(command, (name, progress) => {
        // A resume also repeats the command for a device that has not acknowledged it.
        if (unreached && progress.state === 'cancelled') {
          unreached.recipients.set(name, isRemaining(progress))
          if (isRemaining(progress)) unreached.left++
        }
        if (command !== source) {
          if (!isFree(progress)) this.#taken.set(name, command)
        } else if (conditions[field](progress)) candidates.set(name, true)
      })
    }
  }
}

/** Includes `source`. A command that the broker no longer keeps still links its continuations. */
function relatedTo(source: Command, commands: Commands): Set<Command> {
  const neighbors = new Map<string, string[]>()
  const link = (from: string, to: string): unknown => neighbors.get(from)?.push(to) ?? neighbors.set(from, [to])
  for (const command of commands.latest(commands.size))
    for (const id of Object.values(linksOf(command))) {
      if (id === undefined) continue
      link(id, command.id)
      link(command.id, id)
    }
  const ids = new Set([source.id])
  for (const id of ids) for (const neighbor of neighbors.get(id) ?? []) ids.add(neighbor)
  return new Set([...ids].flatMap((id) => commands.get(id) ?? []))
}

/** Finds the recipient that stands for a device. */
class RecipientMap<Value> {
  readonly #values = new ShardedMap<Value>()

  set(name: RecipientName, value: Value): void {
    // A user that had never connected may have a device with another ID by now.
    this.#values.set(name.isAnyClient ? ownerOf(name) : keyOf(name), value)
  }

  get(device: DeviceName): Value | undefined {
    return this.#values.get(keyOf(device)) ?? this.#values.get(ownerOf(device))
  }
}

// Names in MQTT contain no U+0000.

function ownerOf({ user = '', tenant = '' }: DeviceName): string {
  return `${tenant}\0${user}`
}

function keyOf(name: DeviceName): string {
  return `${ownerOf(name)}\0${name.id}`
}
