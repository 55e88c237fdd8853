import { ShardedMap } from '../../base/util/sharded-map.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { Command, Progress, RecipientName } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { linksOf } from '../../fleet/commands/older-formats/headers.ts'
import { isRemaining, statusOf } from '../../fleet/commands/outcomes.ts'
import type { RecipientStatus } from '../../fleet/commands/states.ts'
import { emptyCounts } from '../../fleet/commands/stored-command.ts'
import type { DeviceName } from '../../fleet/devices/device.ts'

// A command that selects with `remainingIn` or `failedIn` continues another one. Commands that are linked in this way,
// directly or not, are related, and each device should get their update from only one of them.
//
//   A ─┬─ remainingIn ─▶ B ── remainingIn ─▶ C
//      └─ failedIn ────▶ D

/** The latest retry that has reached a device, or will reach it. */
interface Retry {
  readonly command: Command
  readonly status: RecipientStatus
}

/** What later commands have done for the devices that a command has failed on or has not reached. */
export class Retries {
  readonly #latest = new RecipientMap<Retry>()

  /** @param commands the oldest first */
  private constructor(readonly commands: readonly Command[]) {}

  static *of(commands: Commands, source: Command): Steps<Retries> {
    const retries = new Retries(sameUpdates(source, commands).filter(({ id }) => id > source.id))
    for (const command of retries.commands)
      yield* commands.visit(command, (name, progress) => {
        if (!isRemaining(progress)) retries.#latest.set(name, { command, status: statusOf(progress) })
      })
    return retries
  }

  /** @param progress in the original. A late success there outweighs the retry */
  of(name: DeviceName, progress: Progress): Retry | undefined {
    return progress.result === 'failed' ? this.#latest.get(name) : undefined
  }

  /** Counts each recipient of the original by the status of its latest attempt. */
  *statuses(commands: Commands, source: Command): Steps<Record<RecipientStatus, number>> {
    const { statuses } = emptyCounts()
    yield* commands.visit(source, (name, progress) => statuses[this.of(name, progress)?.status ?? statusOf(progress)]++)
    return statuses
  }
}

/**
 * The related commands that send the update of `source`, which is one of them, the oldest first. `failedIn` with another topic
 * sends something else to the failed devices, such as a request for their logs.
 * @param topic another topic that counts as the same update
 */
export function sameUpdates(source: Command, commands: Commands, topic = source.topic): Command[] {
  return [...relatedTo(source, commands)]
    .filter((command) => linksOf(command).remainingIn || [source.topic, topic].includes(command.topic))
    .sort((a, b) => (a.id < b.id ? -1 : 1))
}

/** Includes `source`. A command that the broker no longer keeps still links its continuations. */
function relatedTo(source: Command, commands: Commands): Set<Command> {
  const neighbors = new Map<string, string[]>()
  const link = (from: string, to: string): unknown => neighbors.getOrInsert(from, []).push(to)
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
export class RecipientMap<Value> {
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
