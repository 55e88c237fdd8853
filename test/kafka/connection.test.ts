import { expect, test } from 'vitest'
import { apiVersions } from '../../src/kafka/api-versions.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { kafkaOf, KafkaTestClient } from './support/client.ts'

test.each([0, 1, 2, 3])('ApiVersions %i lists the APIs', (version) => {
  const server = new InProcessBroker()
  const client = new KafkaTestClient(kafkaOf(server.broker), () => server.runTurns())
  expect(client.call(apiVersions, {}, version).apis).toContainEqual({ key: 18, minVersion: 0, maxVersion: 3 })
})
