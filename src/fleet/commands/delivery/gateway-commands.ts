import type { Steps } from '../../../base/util/steps.ts'
import type { Command, Recipient, RecipientName } from '../command.ts'
import { deviceIn, namesDevice } from '../topic-template.ts'
import { AnswerTopics } from './answer-topics.ts'
import type { DeliveryParts } from './delivery.ts'

/** The pause after a round grows with its size, so that rounds take a small part of the time. */
const pause = { msPerRecipient: 0.2, idleMs: 5000, cleanUpMs: 60_000 } as const

/**
 * The open commands for devices behind gateways. A client that connects does not say for which devices it speaks, and the rows of
 * other nodes come late. So the open recipients are offered to their gateways again in rounds.
 */
export class GatewayCommands {
  readonly answerTopics = new AnswerTopics()
  readonly #parts: DeliveryParts
  readonly #offer: (name: RecipientName, recipient: Recipient) => void
  // By their topic: those with placeholders, and the others.
  readonly #byTemplate = new Map<string, Set<Command>>()
  readonly #byTopic = new Map<string, Set<Command>>()
  #round: Steps<void> | undefined = undefined
  #pauseEndMs = 0
  /** When the idle devices are next looked at, because a command has finished. */
  #cleanUpMs = Infinity
  #haveClientsChanged = false

  constructor(parts: DeliveryParts, offer: (name: RecipientName, recipient: Recipient) => void) {
    this.#parts = parts
    this.#offer = offer
  }

  get isEmpty(): boolean {
    return this.#byTemplate.size + this.#byTopic.size === 0
  }

  get isDue(): boolean {
    return !this.isEmpty && this.#parts.clock.now() >= this.#pauseEndMs + (this.#haveClientsChanged ? 0 : pause.idleMs)
  }

  add(command: Command): void {
    const groups = command.topic.includes('%') ? this.#byTemplate : this.#byTopic
    const group = groups.getOrInsertComputed(command.topic, () => new Set())
    group.add(command)
    this.answerTopics.add(command, this.#parts.commands.nameOf({ command, index: 0 })?.id)
    this.#parts.commands.whenFinished(command, () => {
      group.delete(command)
      this.#cleanUpMs = Math.min(this.#cleanUpMs, this.#parts.clock.now() + pause.cleanUpMs)
      if (group.size === 0) groups.delete(command.topic)
    })
  }

  /** True once after a command has finished, and at most once a minute. */
  takeCleanUp(): boolean {
    const { clock } = this.#parts
    if (clock.now() <= this.#cleanUpMs) return false
    this.#cleanUpMs = Infinity
    this.answerTopics.forgetExpired(clock.wall())
    return true
  }

  clientsChanged(): void {
    this.#haveClientsChanged = true
  }

  /** The ids of the devices for which a gateway may have a command on this topic. */
  devicesOn(topic: string, user: string | undefined, clientId: string): Set<string> {
    // A command without `%d` has only one recipient.
    const idsIn = (group: Iterable<Command> = []): (string | undefined)[] =>
      Array.from(group, (command) => this.#parts.commands.nameOf({ command, index: 0 })?.id)
    const ofTemplates = [...this.#byTemplate].flatMap(([template, group]) =>
      namesDevice(template) ? deviceIn(topic, template, user, clientId) : idsIn(group),
    )
    return new Set([...idsIn(this.#byTopic.get(topic)), ...ofTemplates].filter((id) => id !== undefined))
  }

  /** @returns whether there was work */
  step(): boolean {
    if (this.#round === undefined && !this.isDue) return false
    this.#round ??= this.#offerAll()
    if (this.#round.next().done) this.#round = undefined
    return true
  }

  *#offerAll(): Steps<void> {
    const { commands, clock } = this.#parts
    this.#haveClientsChanged = false
    let recipients = 0
    for (const command of [...this.#byTemplate.values(), ...this.#byTopic.values()].flatMap((group) => [...group])) {
      recipients += command.size
      yield* commands.visit(command, (name, { result }, index) => {
        if (name.isByTopic && result === 'open') this.#offer(name, { command, index })
      })
    }
    this.#pauseEndMs = clock.now() + recipients * pause.msPerRecipient
  }
}
