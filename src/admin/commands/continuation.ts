import type { CommandRequest } from '../api/commands.ts'
import type { Command, CommandDraft, Progress } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { isRemaining } from '../../fleet/commands/outcomes.ts'
import type { DeviceName } from '../../fleet/devices/device.ts'
import type { Steps } from '../../base/util/steps.ts'
import { AdminProblem } from '../http/problem.ts'
import { continuedCommand, labelOf } from './names.ts'
import { RecipientMap, sameUpdates } from './related.ts'
import { plural } from '../../base/util/quantities.ts'

const fields = ['failedIn', 'remainingIn'] as const
type Field = (typeof fields)[number]
type Links = Pick<CommandDraft, Field>

const descriptions: Record<Field, string> = { failedIn: 'failed in', remainingIn: 'not reached by' }

/** The command has failed on the device, or has ended before it was sent. */
function lacksUpdate({ result }: Progress): boolean {
  return result === 'failed'
}

/** What one of the fields selects. */
interface Part {
  readonly source: Command
  /** False: the source was never sent to the recipient, so `failedIn` selects it only if it has failed in a retry. */
  readonly candidates: RecipientMap<boolean>
  /** The recipients that a related command has reached or will reach, with that command. */
  readonly taken: RecipientMap<Command>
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

/** Applies `failedIn` and `remainingIn` to the devices of one selection. With both, a device must meet one of them. */
export class Continuation {
  /** The IDs of the commands that the selection names. */
  readonly links: { -readonly [field in Field]?: string } = {}
  /** Such as `failed in "firmware-2.1"`. Empty: the selection continues no command. */
  description = ''
  readonly #commands: Commands
  readonly #topic: string
  readonly #owner: string | undefined
  readonly #parts: Part[] = []
  /** The related commands that have stopped themselves. */
  readonly #stopped = new Map<Command, Unreached>()
  readonly #replaced = new Set<Command>()
  #skipped = 0
  #skippedFor: Command | undefined

  private constructor(commands: Commands, topic: string, owner: string | undefined) {
    this.#commands = commands
    this.#owner = owner
    this.#topic = topic
  }

  /** @throws AdminProblem that names the field */
  static *of(
    commands: Commands,
    { to, topic }: Pick<CommandRequest, 'to' | 'topic'>,
    owner?: string,
  ): Steps<Continuation> {
    const continuation = new Continuation(commands, topic, owner)
    for (const field of fields) if (to[field] !== undefined) yield* continuation.#read(field, to[field])
    return continuation
  }

  /** Whether the device has the outcome that the fields ask for. */
  includes(device: DeviceName): boolean {
    return this.#parts.length === 0 || this.#parts.some(({ candidates }) => candidates.get(device))
  }

  /** Call it once for each device that meets all conditions. @returns whether it becomes a recipient */
  admit(device: DeviceName): boolean {
    if (this.#parts.length === 0) return true
    const takers = this.#parts.filter(({ candidates }) => candidates.get(device)).map(({ taken }) => taken.get(device))
    if (!takers.includes(undefined)) {
      this.#skipped++
      this.#skippedFor ??= takers[0]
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
    return [...this.skipped, ...this.#endings()]
  }

  /** `takeOver` clears the alarm of a stopped command, so nothing else reports the devices that still lack it. */
  #endings(): string[] {
    return [...this.#replaced].map((command) => {
      const { left } = this.#stopped.get(command)!
      const ending = `This command ends the stopped rollout ${labelOf(command)} and clears its alarm`
      return left === 0
        ? `${ending}. That rollout can then no longer be resumed.`
        : `${ending}, but leaves out ${plural(left, 'device')} that the rollout did not reach. That rollout can then no longer be resumed. To reach the rest, send another command with --remaining-in ${command.id} (remainingIn).`
    })
  }

  /** Call it just before the command is accepted. @throws AdminProblem if a related command was resumed during the selection */
  check(): void {
    const resumed = [...this.#replaced].find((command) => command.stop === undefined)
    if (resumed) throw new AdminProblem(409, 'resumed', `to: command ${labelOf(resumed)} has just been resumed`)
  }

  /** Call it when the command is accepted. Cancels the stopped commands whose devices it takes, so that none can be resumed. */
  takeOver(): void {
    // The alarm also ends for a command that has no devices left.
    const exhausted = this.#parts
      .map(({ source }) => source)
      .filter((source) => source.stop === 'new' && this.#commands.countsOf(source).statuses['not-sent'] === 0)
    for (const { id } of [...this.#replaced, ...exhausted]) this.#commands.cancel(id)
  }

  *#read(field: Field, idOrName: string): Steps<void> {
    const commands = this.#commands
    const source = continuedCommand(commands, idOrName, `to.${field}: `, this.#owner)
    if (source === undefined) {
      const detail = `to.${field}: there is no command ${JSON.stringify(idOrName.slice(0, 200))}`
      throw new AdminProblem(404, 'no-such-command', detail)
    }
    const [candidates, taken] = [new RecipientMap<boolean>(), new RecipientMap<Command>()]
    const isWanted = field === 'failedIn' ? lacksUpdate : isRemaining
    this.links[field] = source.id
    this.description += `${this.description && ' or '}${descriptions[field]} ${labelOf(source)}`
    this.#parts.push({ source, candidates, taken })
    for (const command of sameUpdates(source, commands, this.#topic)) {
      // A limited sender can take over only its own commands.
      const mayEnd = command.stop === 'new' && (this.#owner === undefined || command.owner === this.#owner)
      const unreached = mayEnd ? { recipients: new RecipientMap<boolean>(), left: 0 } : undefined
      if (unreached) this.#stopped.set(command, unreached)
      // `source` may be the retry for a device that has failed in an earlier command.
      const isFree = command.id > source.id ? isWanted : lacksUpdate
      yield* commands.visit(command, (name, progress) => {
        // A resume also repeats the command for a device that has not acknowledged it.
        if (unreached && progress.state === 'cancelled') {
          unreached.recipients.set(name, isRemaining(progress))
          if (isRemaining(progress)) unreached.left++
        }
        if (command === source) {
          if (isWanted(progress)) candidates.set(name, field === 'remainingIn' || !isRemaining(progress))
        } else if (!isFree(progress)) taken.set(name, command)
        else if (!isRemaining(progress) && candidates.get(name) === false) candidates.set(name, true)
      })
    }
  }
}
