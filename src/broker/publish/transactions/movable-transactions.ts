import { fitQuotas } from '../../../base/quotas/quotas.ts'
import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { RecordReader, RecordWriter } from '../../../store/records/codec.ts'
import {
  type ArrivingItems,
  type MovableState,
  type MovableItem,
  readAnnotated,
  writeAnnotated,
} from '../../../coordination/port/transfer/movable.ts'
import { json, readToEnd, struct, varint } from '../../../coordination/port/wire/fields.ts'
import type { LocalTransactions } from './local-transactions.ts'
import { keyOf, stateShape, type Transaction } from './transaction.ts'
import { checkedPublisher } from '../../../clients/access/authorization/stored-publisher.ts'

type MovableTransactionsParts = Pick<BrokerServices, 'store' | 'topics' | 'limits'>

/** `count` is the number of half messages. The readable ones follow, each behind 1 (u8), and then 0 (u8). */
const transactionHead = struct({ state: json(stateShape), count: varint })

/** Open transactions, each as a whole. One that is committed publishes its messages here. */
export class MovableTransactions implements MovableState {
  readonly nouns = ['open transaction', 'open transactions'] as const
  readonly limits = 'limits.transactions and the other limits of transactions'
  readonly #parts: MovableTransactionsParts
  readonly #local: LocalTransactions

  constructor(parts: MovableTransactionsParts, local: LocalTransactions) {
    this.#parts = parts
    this.#local = local
  }

  left(): number {
    return this.#local.byKey.size
  }

  *next(): Iterable<MovableItem> {
    for (const transaction of this.#local.byKey.values())
      if (transaction.current.phase === 'open')
        yield {
          key: transaction.key,
          write: (writer) => this.#write(writer, transaction),
          remove: () => this.#local.remove(transaction),
        }
  }

  read(reader: RecordReader, shiftMs: number): ArrivingItems {
    const { store, topics, limits } = this.#parts
    const items = readToEnd(reader, () => {
      const { state, count } = transactionHead.read(reader)
      const halves = []
      while (reader.u8() === 1) halves.push(readAnnotated(reader, topics, store.offsetMs - shiftMs))
      checkedPublisher(state.checkPublisher)
      for (const { annotation } of halves) checkedPublisher(annotation)
      const bytes = halves.reduce((sum, { message }) => sum + message.bytes, 0)
      return { state, count, halves, bytes, owner: state.scope }
    })
    const fit = (): boolean => {
      const arriving = Map.groupBy(items, ({ owner }) => owner)
      const isAllowed = ({ owner, count, bytes }: (typeof items)[number]): boolean =>
        count <= limits.transactionMessages &&
        bytes <= limits.transactionBytes &&
        this.#local.countQuota.of(owner) + arriving.get(owner)!.length <= limits.transactionsPerUser
      return items.every(isAllowed) && fitQuotas(this.#local, items)
    }
    const add = (): void => {
      for (const { state, count, halves } of items) this.#local.adopt(state, halves, halves.length === count)
    }
    return { fit, add, unpublished: { count: items.length, keys: items.map(({ state }) => keyOf(state)) } }
  }

  #write(writer: RecordWriter, transaction: Transaction): void {
    transactionHead.write(writer, { state: transaction.current, count: transaction.next })
    for (const seq of transaction.numbers()) {
      const half = transaction.copyOf(seq, true)
      if (half === undefined) continue
      writer.u8(1)
      writeAnnotated(writer, half, this.#parts.store.offsetMs)
    }
    writer.u8(0)
  }
}
