import { timeText } from '../../base/platform/host.ts'
import { ownerOf, ownerText } from '../../base/quotas/quotas.ts'
import type { Broker } from '../../broker/broker.ts'
import type { KafkaServer } from '../../protocols/kafka/server.ts'
import type { KafkaTransactions } from '../../protocols/kafka/transactions/transactions.ts'
import { type KafkaTransactionItem, kafkaTransactionContract } from '../api/kafka-transactions.ts'
import { untilStored } from '../full-disk.ts'
import { AdminProblem } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'
import { selectPage, shortKey } from '../pages.ts'

type TransactionName = Pick<KafkaTransactionItem, 'id' | 'user' | 'tenant'>

/** The transactions of Kafka producers. Only their coordinator has them. @param node the name of this one */
export function kafkaTransactionRoutes(broker: Broker, node: string): readonly Route[] {
  return bind(kafkaTransactionContract, {
    list: ({ query }) =>
      selectPage(
        transactionsOf(broker)?.open() ?? [],
        query,
        {
          value: ({ beganMs }) => beganMs,
          id: ({ id, user, tenant }) => shortKey(ownerOf(tenant, user) + id),
          where: ({ user, tenant }) => (query.user ?? user) === user && (query.tenant ?? tenant) === tenant,
        },
        ({ id, user, tenant, state, beganMs, timeoutMs, partitions, offsetPartitions }) => {
          return { id, user, tenant, state, since: timeText(beganMs), timeoutMs, partitions, offsetPartitions, node }
        },
      ),
    abort: ({ body }) => abort(broker, body),
  })
}

/** Undefined: the node has no Kafka listener. */
function transactionsOf({ protocols }: Broker): KafkaTransactions | undefined {
  return (protocols.get('kafka') as KafkaServer | undefined)?.transactions
}

async function abort(broker: Broker, name: TransactionName): Promise<TransactionName> {
  const transactions = transactionsOf(broker)
  if (transactions === undefined) throw problems['not-open'](name)
  let problem: AdminProblem | undefined
  await untilStored(broker.parts, (done) =>
    transactions.abort(name.tenant, name.user, name.id, (outcome) => {
      if (outcome !== 'aborted') problem = problems[outcome](name)
      done()
    }),
  )
  if (problem) throw problem
  return name
}

const problems = {
  'not-open': (name: TransactionName): AdminProblem =>
    new AdminProblem(404, 'no-such-transaction', `there is no open ${nameText(name)}`),
  committing: (name: TransactionName): AdminProblem =>
    new AdminProblem(
      409,
      'committed',
      `${nameText(name)} is committed, and will finish once all its partitions have stored the commit`,
    ),
  unavailable: (name: TransactionName): AdminProblem =>
    new AdminProblem(
      503,
      'not-stored',
      `the abort of ${nameText(name)} is not confirmed, because its coordinator is starting, moving or without its replica: try again`,
    ),
} as const

function nameText({ id, user, tenant }: TransactionName): string {
  return `transaction ${JSON.stringify(id)} of ${ownerText(ownerOf(tenant, user))}`
}
