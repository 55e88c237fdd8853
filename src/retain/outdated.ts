import { Message } from '../base/message/message.ts'
import type { Stamp } from '../base/message/stamp.ts'
import { type Durability, type Lsn, recordDurability, type Store } from '../store/port.ts'
import type { RetainedStore } from './retained.ts'

const noPayload = new Uint8Array(0)

/** The deletion that takes the place of a message that a limit has kept from being retained. */
export function deletionFor({ topic, qos, persistent }: Message, stamp: Stamp | undefined): Message {
  const deletion = new Message(topic, qos === 0 ? 0 : 1, true, noPayload)
  deletion.stamp = stamp
  deletion.persistent = persistent
  return deletion
}

/**
 * Deletes the topic's value because `newer` cannot be retained, so that nobody reads an outdated state. No record may be open.
 * @param stamp undefined: it leaves no tombstone, so this node can still copy `newer` from another one
 * @returns the lsn of its record; 0: it has none
 */
export function deleteOutdated(
  { retained, store }: { readonly retained: RetainedStore; readonly store: Store },
  newer: Message,
  stamp: Stamp | undefined,
  durability: Durability,
): Lsn {
  if (!retained.clear(newer.topic, stamp) || !store.hasDisk || durability === 'memory') return 0
  if (store.full) {
    store.retainedChanged(newer.topic.name)
    return 0
  }
  const deletion = deletionFor(newer, stamp)
  return store.message(deletion, true, 0, 0, recordDurability(deletion, durability))
}
