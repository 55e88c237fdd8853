import { expect, test } from 'vitest'
import { type Mutant, importWithMutant } from '../support/mutant.ts'
import type * as Simulation from './permission-simulation.ts'

// Mutation tests of the permission checks in the broker: each bug changes one line, and the comparison with the model must fail.

const mutants: readonly Mutant[] = [
  [
    'a delivery to a connected client is not checked',
    'sessions/session.ts',
    'if (!this.mayReceive(message.topic)) return',
    'if (false) return',
  ],
  [
    'queued messages are not checked again',
    'sessions/outbox.ts',
    'if (rights !== undefined && !rights.receives(message.topic)) {',
    'if (state === sent && rights !== undefined && !rights.receives(message.topic)) {',
  ],
  [
    'in-flight messages are not checked again',
    'sessions/outbox.ts',
    'if (rights !== undefined && !rights.receives(message.topic)) {',
    'if (state === waiting && rights !== undefined && !rights.receives(message.topic)) {',
  ],
  ['the packet id of a denied QoS 2 message is not released', 'sessions/outbox.ts', '!== (sent | qos2)', '!== -1'],
  [
    'cached decisions of a session remain after a reload',
    'sessions/session.ts',
    ': {}\n    this.#resetDeliveryRights()',
    ': {}\n    if (!this.#subscriptionsChecked) this.#resetDeliveryRights()',
  ],
  [
    'cached decisions of a session remain after a new subscription',
    'sessions/session.ts',
    'this.#resetDeliveryRights()\n    this.#subscriptions.set(',
    'this.#subscriptions.set(',
  ],
  [
    'the last received topic remains allowed after a reload',
    'sessions/session.ts',
    'this.#lastReceivedTopic = this.#lastPublishedTopic = noTopic\n    ',
    'this.#lastPublishedTopic = noTopic\n    ',
  ],
  [
    'the last published topic remains allowed after a reload',
    'sessions/session.ts',
    'this.#lastReceivedTopic = this.#lastPublishedTopic = noTopic\n    ',
    'this.#lastReceivedTopic = noTopic\n    ',
  ],
  [
    'after one allowed delivery, all topics can be received',
    'sessions/session.ts',
    'topic.permissionKey === this.#lastReceivedTopic',
    'this.#lastReceivedTopic !== noTopic',
  ],
  [
    'after one allowed PUBLISH, all topics can be published to',
    'sessions/session.ts',
    'topic.permissionKey === this.#lastPublishedTopic',
    'this.#lastPublishedTopic !== noTopic',
  ],
  [
    'a denied PUBLISH is allowed when repeated',
    'sessions/session.ts',
    'if (!rights.publishes(topic)) return false\n    topic.lastPublisherToken = this.#permissionToken\n',
    'topic.lastPublisherToken = this.#permissionToken\n    if (!rights.publishes(topic)) return false\n',
  ],
  [
    'decisions that are cached for a topic remain after a reload',
    'sessions/session.ts',
    'this.#permissionToken = rights === undefined ? unrestricted : {}',
    'if (this.#permissionToken === unrestricted) this.#permissionToken = {}',
  ],
  [
    'a topic that one client may publish to is allowed for all',
    'sessions/session.ts',
    'topic.lastPublisherToken === this.#permissionToken',
    'topic.lastPublisherToken !== undefined',
  ],
  [
    'a topic that one client may receive is allowed for all',
    'sessions/session.ts',
    'topic.lastReceiverToken === this.#permissionToken',
    'topic.lastReceiverToken !== undefined',
  ],
  [
    'a will is not checked when it is published',
    'broker/wills.ts',
    'admission.publishers.offline(session)',
    'admission.publishers.offline({ clientId: session.clientId })',
  ],
  [
    'a will is not checked at CONNECT',
    'broker/wills.ts',
    'admission.publishers.connected(client)',
    'admission.publishers.offline({ clientId: client.clientId })',
  ],
  [
    'the permission to retain is not checked',
    'broker/publishing.ts',
    'publishActions(true, false)',
    'publishActions(false, false)',
  ],
  ['the permission to publish is not checked', 'broker/publishing.ts', ': session.mayPublish(topic)', ': true'],
  [
    'a shared group selects a member that may not receive the message',
    'routing/shared.ts',
    'if (!subscriber.mayReceive(topic)) continue',
    '',
  ],
  [
    'the permission for shared subscriptions is not checked',
    'broker/admission/permission-checks.ts',
    'group !== undefined)',
    'false)',
  ],
  [
    'a reload affects only new connections',
    'sessions/session.ts',
    'if (this.#rulesVersion !== this.#context.rulesVersion)',
    'if (this.#rulesVersion === 0)',
  ],
  [
    'the permissions of a token are ignored when there are no other rules',
    'access/permissions.ts',
    ' && identity?.permissions === undefined',
    '',
  ],
]

for (const mutant of mutants)
  test(`detects: ${mutant[0]}`, { timeout: 600_000 }, async () => {
    const { simulatePermissions } = await importWithMutant<typeof Simulation>('broker/permission-simulation.ts', mutant)
    await expect(simulatePermissions(1, 100_000)).rejects.toThrow(/^seed /)
  })
