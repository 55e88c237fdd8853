import type { Message } from '../message/message.ts'
import { checksum } from '../platform/files/checksum.ts'
import type { Store } from '../store/port.ts'
import { jsonCodec, numberCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'
import type { OutputState } from '../outputs/states.ts'

/** The keys in the `OutputState` of a bridge. */
export const BridgeKey = {
  /** The end of its default client id, and its mark against loops. */
  id: 'id',
  /** The filters that the remote session may have. */
  subscribed: 'subscribed',
  /** Those of them that a SUBACK has granted. Earlier releases have not stored them. */
  granted: 'granted',
  /** The latest changes of `in` to overlapping filters, see `FilterChanges`. */
  filterChanges: 'filter-changes',
  /** The last message of such a change, until its second copy comes. */
  firstCopy: 'first-copy',
  /** `CopiedFilters` */
  retained: 'retained',
  /** `CopyBasis` */
  copyBasis: 'copy-basis',
  /** True: the remote broker may have lost its data, so missing retained messages of `both` are sent to it, and not deleted here. */
  restores: 'restores',
  /** Whether, in spite of the bridge flag, a subscription gets the retained messages that the bridge has sent. Undefined: not known. */
  showsOwn: 'shows-own',
  /** With a number: some topics of `ExportedTopics`. */
  exported: 'exported/',
  /** With a number: some topics of `UrlCopies`. */
  copies: 'copies/',
  /** The current and former entries of `in`, the latest first. */
  inRules: 'in-rules',
  /** `Rewind` */
  rewind: 'rewind',
  /** With a packet id: the `incomingChecksum` of a QoS 2 message that waits for PUBREL. */
  incoming: 'in/',
  /** With a packet id: an outgoing QoS 2 message, see `RemotePacketIds`. */
  outgoing: 'out/',
  /** With the fingerprint of a topic: see `DeliveredPayloads`. */
  delivered: 'delivered/',
  /** With an offset: a message whose echo waits in the remote session, see `Echoes`. */
  echo: 'echo/',
  /** True: with plain MQTT 3.1.1, the retained messages of a subscription may still wait in the remote session. */
  replaying: 'replaying',
  /** `RemoteSession` */
  session: 'session',
  /** The local topics at which it may have retained the state of its connection. */
  stateTopics: 'state-topics',
  /** `LeftBirths` of Sparkplug, while there is no connection. */
  births: 'births',
} as const

/** The filters whose retained messages were added to a buffer. */
export interface CopiedFilters {
  readonly stream: string
  readonly filters: readonly string[]
}

/** The remote broker has all retained messages of `out` while these stay the same. */
export interface CopyBasis {
  readonly url: string
  /** As in `BufferFigures`. */
  readonly dropped: number
}

/** The messages before `end` are sent again on purpose. */
export interface Rewind {
  readonly stream: string
  readonly generation: number
  readonly end: number
}

export function incomingChecksum({ topic, source, payloadStart, payloadEnd }: Message): number {
  return checksum(source, payloadStart, payloadEnd, checksum(topic.bytes, 0, topic.bytes.length, 0))
}

/** The state of bridges up to format 6, by `NAME/KEY`. The import of `mosquitto.db` writes it too, because it has no broker. */
export function bridgeTables(store: Store): { filters: Table<readonly string[]>; packetIds: Table<number> } {
  return {
    filters: store.table('bridge-filters', jsonCodec<readonly string[]>()),
    packetIds: store.table('bridge-packet-ids', numberCodec),
  }
}

/**
 * Empties `bridgeTables` into the states of their bridges.
 * @param open undefined: the buffer is not on this node, so the rows are left over from an earlier time
 */
export function convertBridgeTables(
  store: Store,
  open: (name: string) => { readonly stream: string; readonly state: OutputState } | undefined,
): void {
  const { filters, packetIds } = bridgeTables(store)
  const opened = new Map<string, ReturnType<typeof open>>()
  for (const table of [filters, packetIds])
    for (const [row, value] of [...table]) {
      const [name, key] = row.split('/') as [string, string]
      if (!opened.has(name)) opened.set(name, open(name))
      const { stream, state } = opened.get(name) ?? {}
      if (table === packetIds) state?.set(BridgeKey.incoming + key, value)
      else state?.set(key, key === BridgeKey.retained ? { stream, filters: value } : value)
      table.delete(row)
    }
}
