import { describe, expect, onTestFinished, test } from 'vitest'
import { ConnectionRates } from '../../../src/clients/limits/rates/connection-rates.ts'
import { MessageRate } from '../../../src/clients/limits/rates/message-rates.ts'
import { ClientPermissions, Permissions } from '../../../src/clients/access/rules/permissions.ts'
import { Act } from '../../../src/clients/access/rules/rules.ts'
import { TokenBucket } from '../../../src/clients/limits/rates/token-bucket.ts'
import { TenantTopicPrefix } from '../../../src/mqtt/tenant-topic-prefix.ts'
import { simulatePermissions } from './authorization/permission-simulation.ts'
import { simulateTenants } from '../limits/tenant-simulation.ts'
import { patch } from '../../sim/patch.ts'
import { compare } from './permission-comparison.ts'
import { bucketsDiffer, connectionsDiffer, messagesDiffer } from '../limits/rate-limit-models.ts'

// Checks that the models of permissions, rate limits and tenants detect bugs. Each bug replaces a public method at run time.

const ignoreAction = (action: number) => () =>
  patch(
    ClientPermissions.prototype,
    'may',
    (may) =>
      function (this: ClientPermissions, actions, topic) {
        return may.call(this, actions & ~action, topic)
      },
  )

const ignoreShared = () =>
  patch(
    ClientPermissions.prototype,
    'mayFilter',
    (mayFilter) =>
      function (this: ClientPermissions, filter) {
        return mayFilter.call(this, filter, false)
      },
  )

describe.each([
  ['the permission to publish is not checked', ignoreAction(Act.publish)],
  ['the permission to retain is not checked', ignoreAction(Act.retain)],
  ['the permission to receive is not checked', ignoreAction(Act.receive)],
  ['the permission for shared subscriptions is not checked', ignoreShared],
  [
    'deliveries for allowed filters are not checked',
    () => patch(ClientPermissions.prototype, 'receivesAll', () => () => true),
  ],
  ['a reload has no effect', () => patch(Permissions.prototype, 'reload', () => () => {})],
])('%s', (_what, insert) => {
  test('the comparison of rules detects it', () => {
    onTestFinished(insert())
    expect(compare(1, 400_000)).toBeDefined()
  })

  test('the simulation of a broker detects it', async () => {
    onTestFinished(insert())
    await expect(simulatePermissions(1, 100_000)).rejects.toThrow(/^seed /)
  })
})

test.each([
  ['a token bucket never refuses', bucketsDiffer, () => patch(TokenBucket.prototype, 'take', () => () => true)],
  [
    'a closed connection still counts',
    connectionsDiffer,
    () => patch(ConnectionRates.prototype, 'close', () => () => {}),
  ],
  ['messages cost no tokens', messagesDiffer, () => patch(MessageRate.prototype, 'spend', () => () => 0)],
])('the models of rate limits detect: %s', (_what, differ, insert) => {
  onTestFinished(insert())
  expect(differ(1)).toBeDefined()
})

test.each(['filter', 'topic'] as const)('the simulation of tenants detects: a %s gets no prefix', async (method) => {
  onTestFinished(patch(TenantTopicPrefix.prototype, method, () => (written) => written))
  await expect(simulateTenants(1, 50)).rejects.toThrow(/^seed /)
})
