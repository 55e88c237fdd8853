import { expect, test } from 'vitest'
import { importWithMutant, type Mutant } from '../support/mutant.ts'
import type * as Simulation from './tenant-simulation.ts'

// Mutation tests of the separation of tenants: each bug changes one line, and the comparison with one broker per tenant must fail.

const mutants: readonly Mutant[] = [
  [
    'sessions of different tenants share their client ids',
    'broker/connect.ts',
    'sessionKey(topicPrefix?.tenant, ',
    'sessionKey(undefined, ',
  ],
  [
    'a filter does not get the prefix of the tenant',
    'broker/subscribing.ts',
    'const within = topicPrefix.filter(filter)',
    'const within = filter',
  ],
  [
    'the filter of a shared subscription loses its group',
    'mqtt/tenant-topic-prefix.ts',
    '`$share/${group}/${inside}`',
    'inside',
  ],
  [
    'UNSUBSCRIBE does not find a filter with the prefix',
    'broker/subscribing.ts',
    'return topicPrefix ? topicPrefix.filter(filter) : filter',
    'return filter',
  ],
  ['the topic of a will does not get the prefix', 'broker/connect.ts', 'topicPrefix.topic(will.topic)', 'will.topic'],
  [
    'a published topic does not get the prefix',
    'mqtt/connection.ts',
    'topics.atPrefix(prefix.bytes, chunk, start, end)',
    'topics.at(chunk, start, end)',
  ],
  ['clients receive topics with the prefix', 'mqtt/output.ts', 'message.topic.wire', 'message.topic.bytes'],
  [
    'the prefix counts towards the maximum packet size',
    'mqtt/sender.ts',
    'message.topic.wire.length + (packetId',
    'message.topic.bytes.length + (packetId',
  ],
  [
    'rules are compared with topics that have the prefix',
    'access/permissions.ts',
    'new RequestedTopic(topic.shown)',
    'new RequestedTopic(topic.name)',
  ],
  [
    'rules are compared with filters that have the prefix',
    'broker/subscribing.ts',
    'topicPrefix ? parseFilter(request.entry.filter) : request.parsed',
    'request.parsed',
  ],
  [
    'clients without a tenant can publish to topics of a tenant',
    'broker/admission/address.ts',
    ' || isTenantTopic(name)',
    '',
  ],
  [
    'clients without a tenant can subscribe to topics of a tenant',
    'broker/admission/permission-checks.ts',
    'return isTenantTopic(filter) || ',
    'return ',
  ],
  [
    'subscriptions of an ended session still count',
    'sessions/session.ts',
    'this.tenant.subscriptions -= this.#subscriptions.size',
    '',
  ],
  [
    'restored subscriptions do not count',
    'sessions/sessions.ts',
    'tenant.subscriptions += session.subscriptions.size',
    '',
  ],
  [
    'deleted retained messages still count',
    'retain/retained.ts',
    'this.#count(kept.name, -1,',
    'this.#count(kept.name, 0,',
  ],
  [
    'ended sessions still count',
    'broker/tenants.ts',
    'if (--tenant.sessions > 0) return',
    'if (tenant.sessions > 0) return',
  ],
]

for (const mutant of mutants)
  test(`detects: ${mutant[0]}`, { timeout: 600_000 }, async () => {
    const { simulateTenants } = await importWithMutant<typeof Simulation>('broker/tenant-simulation.ts', mutant)
    await expect(simulateTenants(1, 50)).rejects.toThrow(/^seed /)
  })
