import { Entry, type Lsn, type QueueView } from '../../src/store/port.ts'

/** All entries of a queue. */
export function entriesOf(queue: QueueView): { seq: number; entry: number; lsn: Lsn; expiry: number }[] {
  return Array.from({ length: queue.next - queue.head }, (_, at) => {
    const seq = queue.head + at
    return { seq, entry: queue.entryOf(seq), lsn: queue.lsnOf(seq), expiry: queue.expiryOf(seq) }
  })
}

export function aliveIn(queue: QueueView): ReturnType<typeof entriesOf> {
  return entriesOf(queue).filter(({ entry }) => (entry & Entry.stateBits) !== Entry.gone)
}
