import type { Message } from '../../mqtt/message.ts'
import { checksum } from '../../platform/files/checksum.ts'
import type { Store } from '../../store/port.ts'
import { jsonCodec, numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'

export interface BridgeTables {
  /** Lists of filters. `NAME/retained`: their retained messages are in the buffer. `NAME/subscribed`: the remote session may have them. */
  readonly filters: Table<readonly string[]>
  /** Checksums of the incoming QoS 2 messages that wait for PUBREL, by `NAME/PACKET_ID`. */
  readonly packetIds: Table<number>
}

/** A value of `packetIds`. */
export function incomingChecksum({ topic, source, payloadStart, payloadEnd }: Message): number {
  return checksum(source, payloadStart, payloadEnd, checksum(topic.bytes, 0, topic.bytes.length, 0))
}

const opened = new WeakMap<Store, BridgeTables>()

/** A table can be opened only once. */
export function bridgeTables(store: Store): BridgeTables {
  const tables = opened.get(store) ?? {
    filters: store.table('bridge-filters', jsonCodec<readonly string[]>()),
    packetIds: store.table('bridge-packet-ids', numberCodec),
  }
  opened.set(store, tables)
  return tables
}
