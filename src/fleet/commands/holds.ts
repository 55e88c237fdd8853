import { addCount } from '../../base/util/add-count.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'
import { userDeviceKey } from '../devices/keys.ts'
import type { CommandCatalog } from './catalog.ts'
import type { Command, Recipient } from './command.ts'
import { chunkSize, type Circumstances, deriveProgress, isDelivered } from './outcomes.ts'
import { isNamed, type StoredName } from './recipient-names.ts'
import { topicFor } from './topic-template.ts'

/** Counting ends here, because the dashboard and `--wait` ask repeatedly. */
const maxCounted = 10_000

export interface HeldDevices {
  /** By the earliest command that the devices wait for. */
  readonly counts: ReadonlyMap<Command, number>
  /** More devices may wait. */
  readonly isPartial: boolean
}

/**
 * Finds the devices that wait for an earlier command with a pause, stages or a rate. It only explains: `CommandBacklog` keeps the
 * order of each topic.
 */
export class Holds {
  constructor(
    readonly catalog: CommandCatalog,
    readonly circumstances: Circumstances,
  ) {}

  /** The devices that would wait if a command were sent to them now. */
  ofDraft(topic: string, names: Iterable<StoredName>): Steps<HeldDevices> {
    return this.#count({ topic }, names)
  }

  ofCommand(command: Command): Steps<HeldDevices> {
    return this.#count(command, this.#waitingNames(command))
  }

  /** The command that a waiting recipient waits for. */
  ofRecipient({ command, index }: Recipient): Command | undefined {
    const name = this.catalog.byId
      .get(command.id)
      ?.chunkOf(index)
      ?.names.at(index % chunkSize)
    return name && this.#earliest(command, name)
  }

  *#count(later: Later, names: Iterable<StoredName | undefined>): Steps<HeldDevices> {
    const counts = new Map<Command, number>()
    if (![...this.catalog.holding].some(({ id }) => isBefore(id, later))) return { counts, isPartial: false }
    let [visited, held] = [0, 0]
    for (const name of names) {
      if (++visited % itemsPerStep === 0) yield
      const earlier = name && this.#earliest(later, name)
      if (earlier === undefined) continue
      if (held++ === maxCounted) break
      addCount(counts, earlier, 1)
    }
    return { counts, isPartial: held > maxCounted }
  }

  /** Undefined stands for each other recipient, so that the caller can pause. */
  *#waitingNames(command: Command): Iterable<StoredName | undefined> {
    const stored = this.catalog.byId.get(command.id)
    if (stored?.phase !== 'open') return
    for (const chunk of stored.chunks)
      for (const [offset, name] of chunk.names.all().entries())
        yield deriveProgress(chunk.outcomeAt(offset), command, this.circumstances).state === 'waiting'
          ? name
          : undefined
  }

  #earliest(later: Later, device: StoredName): Command | undefined {
    const { index, holding } = this.catalog
    const { key, name } = device
    const anyClientKey = device.isByTopic ? key : userDeviceKey(name)
    let earliest: Command | undefined
    for (const wanted of new Set([key, anyClientKey]))
      for (const chunk of index.find(wanted)) {
        const command = chunk.owner.header!
        if (!holding.has(chunk.owner) || !isBefore(command.id, earliest ?? later)) continue
        const place = isSameTopic(command.topic, later.topic, device) ? chunk.names.find(wanted) : undefined
        if (place === undefined || !isNamed(place.name, { key, topicKey: key, anyClientKey })) continue
        const progress = deriveProgress(chunk.outcomeAt(place.offset), command, this.circumstances)
        // Only a pause also holds back the repeat of an unacknowledged command.
        const awaitsRepeat = command.control?.isPaused && progress.state === 'sent' && !isDelivered(progress)
        if (progress.state === 'waiting' || awaitsRepeat) earliest = command
      }
    return earliest
  }
}

/** A draft has no id, and follows all commands. */
type Later = Pick<Command, 'topic'> & { readonly id?: string }

function isBefore(id: string, later: Later): boolean {
  return later.id === undefined || id < later.id
}

/** A client id that is not known yet equals only itself. */
function isSameTopic(one: string, other: string, device: StoredName): boolean {
  if (one === other) return true
  const { id, user } = device.name
  const [first, second] = [one, other].map((topic) => topicFor(topic, user, device.hasKnownClient ? id : '%c', id))
  return first !== undefined && first === second
}
