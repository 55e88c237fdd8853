import { expect, onTestFinished } from 'vitest'
import type { Api } from '../../src/protocols/kafka/api.ts'
import { findCoordinator } from '../../src/protocols/kafka/groups/membership.ts'
import { initProducerId } from '../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../src/protocols/kafka/tables/produce.ts'
import { addPartitionsToTxn } from '../../src/protocols/kafka/transactions/apis.ts'
import { kafkaOf, KafkaTestClient, type Request } from '../protocols/kafka/support/client.ts'
import { encodeBatch, produceRequest } from '../protocols/kafka/support/record-batches.ts'
import { destinations, patient } from './alarms/kit.ts'
import { type AdminNode, adminNode } from './node.ts'

/** Starts a node in whose stream `s` an anonymous Kafka producer has an open transaction. */
export async function nodeWithTransaction(transactionalId: string): Promise<AdminNode> {
  const node = await adminNode({ config: destinations({ '$stream/s': {} }) })
  const client = new KafkaTestClient(kafkaOf(node.broker.node.broker))
  onTestFinished(() => client.close())
  const ask = async <A extends Api>(api: A, request: Request<A>) => {
    const sent = client.send(api, request)
    await expect.poll(() => sent.response, patient).toBeDefined()
    return sent.response!
  }
  await ask(findCoordinator, { keyType: 1, keys: [transactionalId] })
  const producerId = Number((await ask(initProducerId, { transactionalId, timeoutMs: 900_000 })).producerId)
  await ask(addPartitionsToTxn, { transactionalId, producerId, topics: [{ name: 's', partitions: [0] }] })
  await ask(
    produce,
    produceRequest(encodeBatch([{ value: 'x' }], { producer: producerId, sequence: 0, attributes: 0x10 })),
  )
  return node
}
