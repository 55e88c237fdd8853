import { ownerText, tenantOfOwner, userOfOwner } from '../../base/quotas/quotas.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import type { OpenTransaction } from '../../destinations/stream/transactions.ts'
import { type AlarmCause, shortened } from './alarm.ts'

/** Half of the default `transaction.timeout.ms`, so the alarm also explains the pause after the crash of a producer. */
const longSeconds = 30

/**
 * One alarm for each Kafka transaction that holds back readers on this node. It comes from the partitions, because a transaction
 * stays open longest when its coordinator is not reachable.
 */
export function* transactionAlarms({ hosted }: Destinations, wallMs: number): Generator<AlarmCause> {
  const named = new Set<string>()
  for (const { destination } of hosted.values()) {
    for (const transaction of destination.transactions?.open ?? []) {
      const { owner, id, first, sinceMs } = transaction
      if (first === undefined || wallMs - sinceMs < longSeconds * 1000 || named.has(owner + id)) continue
      named.add(owner + id)
      yield alarmOf(transaction, destination.address)
    }
  }
}

function alarmOf({ owner, id, first }: OpenTransaction, source: string): AlarmCause {
  const [transaction, user, tenant] = [shortened(id), shortened(userOfOwner(owner)), tenantOfOwner(owner)]
  return {
    alarm: 'transaction-open',
    names: { transaction, ...(user !== '' && { user }), ...(tenant !== undefined && { tenant }), source },
    text:
      `Kafka transaction ${JSON.stringify(transaction)} of ${shortened(ownerText(owner))} has been open for over ${longSeconds} s ` +
      `and is blocking readers of ${source} at offset ${first}`,
    remedy: (values) =>
      `restart its producer, or abort it (godwit streams abort ${values.transaction}); if godwit streams transactions does not ` +
      'list it as open, check that all nodes run with a Kafka listener',
  }
}
