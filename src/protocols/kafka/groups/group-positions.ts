import type { Destinations } from '../../../destinations/destinations.ts'
import type { StreamReader } from '../../../destinations/stream/reader.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import type { PendingOffset } from '../../../destinations/stream/pending-offsets.ts'
import type { OffsetCommit } from '../../../destinations/tables.ts'
import { logStartOf } from '../records/leader.ts'

// Converts between the positions of consumer groups and the offsets that Kafka clients commit and fetch.

/** KafkaJS resets a group by committing this or -1, and expects to read it back. */
const earliest = -2

/** Undefined: this node does not have the partition, or may not change its positions now. */
export function servedStream({ hosted, directory, self }: Destinations, address: string): MessageStream | undefined {
  const { stream, life } = hosted.get(address) ?? {}
  if (!life?.allows('commit-offset')) return undefined
  return !directory.isCopied(address) && directory.nodesOf(address)[0] === self ? stream : undefined
}

export function committedOffset({ hosted }: Destinations, stream: MessageStream, reader: StreamReader): number {
  const ahead = reader.commit?.ahead ?? 0
  // Offsets below `first` are of an earlier stream with this name.
  return ahead < 0 ? ahead : Math.max(reader.offset, ahead, hosted.get(stream.address)?.state.first ?? 0)
}

export function applyCommit(
  stream: MessageStream,
  reader: StreamReader,
  offset: number,
  commit: Omit<OffsetCommit, 'ahead'>,
): void {
  // `seekGroup` would skip gaps, but clients expect the offset that they have committed.
  if (offset >= 0) reader.seek(Math.min(offset, stream.log.end))
  else if (offset === earliest) reader.seek(logStartOf(stream))
  stream.setCommit(reader, { ...commit, ahead: offset < 0 || offset > stream.log.end ? offset : undefined })
  reader.usedMs = stream.context.clock.now()
}

export function pendingOf(reader: StreamReader): readonly PendingOffset[] {
  return reader.commit?.transactions?.pending ?? []
}

export function hasMqttMembers(reader: StreamReader): boolean {
  return reader.dispatcher.members.all.length > 0
}
