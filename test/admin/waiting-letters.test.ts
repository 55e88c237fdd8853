import { expect, test, vi } from 'vitest'
import { sumOfTotals, withLetters } from '../../src/admin/stored/waiting-letters.ts'
import type { ApiCall } from '../../src/admin/api/index.ts'
import { cborFormat } from '../../src/payloads/formats/formats.ts'
import { Message } from '../../src/base/message/message.ts'
import { cells, startAdministered } from '../cli/administered.ts'
import { temporaryFolder, type TestBroker } from '../support/broker.ts'
import { alarmsAt, destinations, patient, useClock, useCluster } from './alarms/kit.ts'
import { adminNode } from './node.ts'

const config = destinations({ '$queue/jobs': {}, '$stream/jobs': {} })

function addLetters({ node }: TestBroker, recipients: readonly string[], payload = Buffer.from('x')): void {
  const { deadLetters, topics } = node.broker.parts
  for (const recipient of recipients) {
    const message = new Message(topics.named('job/a'), 1, false, payload, 0, payload.length, undefined, Infinity)
    deadLetters.add('too-many-attempts', recipient, message, 1)
  }
}

test('the counts follow a replay, a removal, a restart and the expiry, without reading letters', async () => {
  const pass = useClock()
  const data = temporaryFolder()
  let broker = await startAdministered({ config }, data)
  const out = async (line: string): Promise<string> => (await broker.run(line.split(' '))).out
  const listed = async (kind: string) => cells(await out(`${kind}s ls --no-headers`))[0]?.at(-1)
  const counts = async () => [await listed('queue'), await listed('stream')]
  const alarms = async () => (await alarmsAt(broker)).map(({ text }) => text)
  addLetters(broker, ['$queue/jobs', '$queue/jobs:1', '$queue/jobs', '$queue/jobs@north'])
  addLetters(broker, ['$share/a/$stream/jobs', '$share/b/$stream/jobs:2'])
  expect(await counts()).toEqual(['3', '2'])

  await out('dlq replay 0')
  await out('dlq rm --client $share/a/$stream/jobs --yes')
  expect(await counts()).toEqual(['2', '1'])
  expect(await alarms()).toEqual([
    '3 new dead letters for $queue/jobs (too-many-attempts), 2 waiting',
    '1 new dead letter for $queue/jobs@north (too-many-attempts), 1 waiting',
    '1 new dead letter for group b of $stream/jobs (too-many-attempts), 1 waiting',
  ])

  await broker.node.close()
  broker = await startAdministered({ config }, data)
  const reads = vi.spyOn(broker.node.broker.parts.deadLetters, 'copyOf')
  expect(await counts()).toEqual(['2', '1'])
  expect(await out('queues show jobs')).toContain('waitingLetters\t2\n')
  expect(await out('status --json')).toContain('"waitingLetters":4')
  expect(reads).not.toHaveBeenCalled()

  pass(31 * 86_400)
  expect(await counts()).toEqual(['0', '0'])
})

test('each node counts the letters of all nodes', async () => {
  const start = await useCluster()
  const nodes = [await start('a', config), await start('b', config)] as const
  addLetters(nodes[0].broker, ['$queue/jobs', '$output/gone'])
  addLetters(nodes[1].broker, ['$queue/jobs', '$queue/jobs'])
  for (const { ask } of nodes) {
    await expect.poll(() => ask('GET', '/v1/queues/jobs'), patient).toMatchObject({ waitingLetters: 3 })
    expect(await ask('GET', '/v1/dead-letter-counts')).toMatchObject({
      waiting: 4,
      sources: [
        { source: '$output/gone', waiting: 1 },
        { source: '$queue/jobs', waiting: 3 },
      ],
    })
  }
})

test('a count names the nodes that it lacks', async () => {
  const totals = sumOfTotals([{ waiting: 2, sources: [{ source: '$output/rows', waiting: 2 }] }])
  const call = (() => Promise.resolve({ ...totals, unreachable: ['b'] })) as ApiCall
  const answer = await withLetters('output')(Promise.resolve({ name: 'rows' }), call)
  expect(answer).toEqual({ name: 'rows', waitingLetters: 2, uncountedNodes: ['b'] })
})

test.each([
  ['a1617401', { decoded: '{"t":1}', payload: 'oWF0AQ==' }],
  ['a161', { decodeError: expect.any(String) as string, payload: 'oWE=' }],
])('a letter with the payload %s is shown in the format of its topic', async (hex, fields) => {
  const { broker, ask } = await adminNode({ config: { formats: [{ filter: 'job/#', format: cborFormat() }] } })
  addLetters(broker, ['$queue/jobs'], Buffer.from(hex, 'hex'))
  expect(await ask('GET', '/v1/dead-letters/0')).toMatchObject({ format: 'cbor', ...fields })
})
