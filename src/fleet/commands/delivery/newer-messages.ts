import type { Message } from '../../../base/message/message.ts'
import { maxAheadMs } from '../../../coordination/collections/hybrid-clock.ts'
import type { Command } from '../command.ts'
import { timeOfId } from '../rows.ts'
import { topicFor } from '../topic-template.ts'
import type { DeliveryParts } from './delivery.ts'

/** With more templates, each topic counts as that of a command, so that the time for a message stays bounded. */
const maxComparedTemplates = 32
const mark = '\u0001'

/** The open commands with one topic, which has this text before its first placeholder and after its last one. */
interface TopicUse {
  readonly start: string
  readonly end: string
  commands: number
}

/**
 * Tells which messages are newer than a command. A message on the topic of an open command gets the time in the latest id as its
 * `Origin.command.latestMs`. That stays with the message, so the order holds after a restart and on other nodes, whatever their clocks say.
 */
export class NewerMessages {
  readonly #parts: DeliveryParts
  // The topics without placeholders, and the others.
  readonly #topics = new Map<string, TopicUse>()
  readonly #templates = new Map<string, TopicUse>()
  #latestMs = 0

  constructor(parts: DeliveryParts) {
    this.#parts = parts
  }

  opened(command: Command): void {
    const topic = topicFor(command.topic, mark, mark, mark)!
    const texts = topic.split(mark)
    const uses = texts.length === 1 ? this.#topics : this.#templates
    const use = uses.getOrInsert(topic, { start: texts[0]!, end: texts.at(-1)!, commands: 0 })
    use.commands++
    this.#latestMs = Math.max(this.#latestMs, timeOfId(command.id))
    const { commands } = this.#parts
    const release = (): void => {
      if (--use.commands > 0) return
      uses.delete(topic)
      // Later messages are not marked as newer. If a crash lost the outcome, the command would be repeated after them.
      commands.writeSoon()
    }
    commands.whenFinished(command, release, true)
  }

  /** 0: the message is neither queued nor retained, or no open command can have its topic. */
  commandMsOf({ qos, retain, topic }: Message): number {
    return (qos > 0 || retain) && this.#mayHaveCommand(topic.shown) ? this.#latestMs : 0
  }

  /** Whether the retained message of a topic is newer than a command. The stamp of a node with a wrong clock says nothing. */
  isRetainedAfter({ id }: Command, topic: string): boolean {
    const { retained, clock } = this.#parts
    const stampMs = retained.serialOf(topic) === undefined ? 0 : (retained.stampOf(topic)?.ms ?? 0)
    return stampMs >= timeOfId(id) && stampMs <= Math.max(this.#latestMs, clock.wall() + maxAheadMs)
  }

  #mayHaveCommand(topic: string): boolean {
    if (this.#topics.has(topic) || this.#templates.size > maxComparedTemplates) return true
    for (const { start, end } of this.#templates.values())
      if (topic.startsWith(start) && topic.endsWith(end)) return true
    return false
  }
}
