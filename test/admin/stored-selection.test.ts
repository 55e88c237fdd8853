import { expect, test } from 'vitest'
import { adminServices } from '../../src/admin/services.ts'
import { DeadLetterAdmin } from '../../src/admin/stored/dead-letter-admin.ts'
import { delayedSelector } from '../../src/admin/stored/delayed-selector.ts'
import type { DelayedSelection, LetterSelection } from '../../src/admin/api/stored-messages.ts'
import { Message } from '../../src/base/message/message.ts'
import { DestinationCluster } from '../destinations/destination-cluster.ts'

const dayMs = 86_400_000
const flags = { all: false, dryRun: true }

/** Node a has a dead letter for each topic. */
function clusterWith(...names: string[]) {
  const cluster = new DestinationCluster('ab')
  const { broker, process } = cluster.machine('a')
  const { deadLetters, topics } = broker.parts
  for (const name of names) {
    const message = new Message(topics.named(name), 1, false, new Uint8Array(1), 0, 1, undefined, Infinity)
    process.enter(() => deadLetters.add('expired', '$queue/q', message, 1))
  }
  const letters = async (node: string, selection: Partial<LetterSelection>) => {
    const admin = new DeadLetterAdmin(adminServices(cluster.machine(node).broker), node)
    return (await admin.removeAll({ ...flags, ...selection })).messages
  }
  const delayed = (selection: Partial<DelayedSelection>) =>
    [...broker.parts.delayed.numbers()].filter(delayedSelector(broker.parts, { ...flags, ...selection })).length
  return { cluster, letters, delayed }
}

test.each([30, -30])('ages and delays are elapsed time after a step of the clock by %i days', async (days) => {
  const { cluster, letters, delayed } = clusterWith('job/a')
  cluster.send('a', ['later'], undefined, '$delayed/3600/job/a')
  cluster.run(4000)
  cluster.machine('a').process.stepWall(days * dayMs)
  expect([delayed({ dueWithinSeconds: 3600 }), delayed({ dueAfterSeconds: 3500 })]).toEqual([1, 1])
  const expectAge = async (node: string) => {
    // The age does not depend on the current lifetime of letters.
    cluster.machine(node).broker.parts.deadLetters.policy = { filters: [], messages: 10, seconds: 90 * 86_400 }
    const selections = [{ olderSeconds: 3 }, { olderSeconds: 100 }, { newerSeconds: 3 }, { newerSeconds: 100 }]
    expect(await Promise.all(selections.map((selection) => letters(node, selection)))).toEqual([1, 0, 0, 1])
  }
  await expectAge('a')
  const result = cluster.drain('a')
  cluster.until(() => result() !== undefined, 60_000)
  cluster.powerCycle('b')
  await expectAge('b')
})

test('a topic filter selects the messages of a tenant only if the tenant is named', async () => {
  const { letters } = clusterWith('job/a', '$tenant/north/job/a', '$tenant/north/job/b', '$tenant/south/job/a')
  for (const [selection, count] of [
    [{ filter: 'job/#' }, 1],
    [{ filter: '#' }, 1],
    [{ filter: 'job/#', tenant: 'north' }, 2],
    [{ filter: '$tenant/north/#' }, 2],
    [{ reason: 'expired' }, 4],
  ] as const)
    expect(await letters('a', selection as Partial<LetterSelection>), JSON.stringify(selection)).toBe(count)
})
