import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { finish, visitInSteps } from '../../../src/base/util/steps.ts'
import { largestClients } from '../../../src/admin/alarms/largest-clients.ts'
import { LimitAlarms } from '../../../src/admin/alarms/limits.ts'
import { adminServices } from '../../../src/admin/services.ts'
import { anonymous } from '../../../src/base/quotas/quotas.ts'
import { HolderUses } from '../../../src/base/quotas/holder-uses.ts'
import { sessionKey } from '../../../src/sessions/client-key.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'

type Use = readonly [key: string, amount: number]

const hex = (at: number): string => createHash('sha1').update(String(at)).digest('hex').slice(0, 12)
const many = (count: number, idOf: (at: number) => string, amount = 1): Use[] =>
  Array.from({ length: count }, (_, at) => [idOf(at), amount])
const fleet = many(100, (at) => `meter-${at}`)

test.each<[string, Use[], string | undefined]>([
  ['one client', [...fleet, ['culprit', 900]], 'client "culprit" accounts for 90% of the usage'],
  ['one client of a fleet', [...fleet, ['meter-x', 900]], 'client "meter-x" accounts for 90% of the usage'],
  [
    'random ends',
    [...fleet, ...many(900, (at) => `app-${hex(at)}`)],
    'the clients "app-*" account for 90% of the usage',
  ],
  [
    'more clients than the sample has',
    [...many(5000, (at) => `meter-${at}`), ...many(15_000, (at) => `mqttjs_${hex(at)}`)],
    'the clients "mqttjs_*" account for 75% of the usage',
  ],
  [
    'a client of a tenant',
    [[sessionKey('north', undefined, 'pump'), 5]],
    'client "pump" accounts for 100% of the usage',
  ],
  ['an id with quotes', [['a"\nb', 5]], 'client "a\\"\\nb" accounts for 100% of the usage'],
  ['wholly random ids', many(1000, hex), undefined],
  ['no clients', [], undefined],
])('%s', (_, uses, text) => {
  const used = uses.reduce((sum, [, amount]) => sum + amount, 0)
  expect(
    finish(
      largestClients({
        used,
        holders: new HolderUses(),
        visitClients: (visit) => visitInSteps(uses, uses.length, (use) => visit(...use)),
      }),
    ),
  ).toBe(text)
})

test('an alarm names the largest of very many clients when the search has ended', async () => {
  const cluster = new TestCluster(['a'])
  const { broker } = cluster.machine('a')
  const ids = Array.from({ length: 20_000 }, (_, at) => `meter-${at}`)
  const quota = broker.sessions.quotas.create('limits.meters', () => ids.length)
  quota.take(anonymous, ids.length)
  quota.visitClients = (visit) => visitInSteps(ids, ids.length, (id) => visit(id, 1))
  const alarms = new LimitAlarms(adminServices(broker))
  const text = () => [...alarms.problems(cluster.time.now())][0]!.text
  expect(text()).not.toContain('meter-')
  await expect.poll(text).toContain('"meter-*"')
})
