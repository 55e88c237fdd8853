import { expect, test } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import type { BrokerStatus } from '../../src/admin/api/status.ts'
import { compileExpression } from '../../src/payloads/expressions/expression.ts'
import { alarmsAt, destinations, offline, patient } from '../admin/alarms/kit.ts'
import { adminNode } from '../admin/node.ts'
import { ScriptedSink, scriptedOutput } from '../admin/outputs/kit.ts'
import type { TestBrokerOptions } from '../support/broker.ts'
import { samplesOf, scrape } from '../support/metrics.ts'
import { publish, shell } from './destinations.ts'
import { godwit } from './godwit.ts'

async function start(options: TestBrokerOptions) {
  const { broker, data } = await adminNode(options)
  const { outputs } = adminMethods(() => broker.node.api)
  return {
    broker,
    run: shell((args) => godwit([...args, '--data', data])),
    reaches: (fields: object) => expect.poll(() => outputs.get('readings'), patient).toMatchObject(fields),
    metrics: async (...names: string[]) => {
      const samples = samplesOf(await scrape(broker, data))
      return names.map((name) => samples.get(`godwit_${name}`))
    },
  }
}

test('an output that rejects most messages is degraded, and names the command for its letters', async () => {
  const sink = new ScriptedSink()
  const { broker, run, reaches, metrics } = await start({
    config: { durability: 'fsync', outputs: [scriptedOutput(sink)] },
  })
  await publish(broker, 'plant/1', 'bad', 'bad', '1')
  await publish(broker, 'plant/2', 'bad', 'bad')
  await reaches({
    state: 'degraded',
    deadLetters: 4,
    lastErrorSummary: expect.not.stringContaining('is bad') as string,
  })
  expect(await run('outputs ls')).toMatch(/\tdegraded\t.*the payload is bad; see godwit dlq ls --output readings\n/)
  expect(await metrics('output_up{output="readings"}', 'output_degraded{output="readings"}')).toEqual([0, 1])
  expect((await alarmsAt(broker)).map(({ alarm, text }) => [alarm, text.endsWith('dlq ls --output readings')])).toEqual(
    [
      ['output-degraded', true],
      ['dead-letters', false],
    ],
  )
  expect(await run('dlq ls --output readings -t plant/2 --since 10m --no-headers')).toMatch(
    /^(.*\tplant\/2\t.*is bad\n){2}$/,
  )
  expect(await run('dlq ls --output readings --until 10m --no-headers')).toBe('')
  expect(await run('dlq ls --since 10', 2)).toContain('an age such as 10m')
  expect(await run('dlq replay --output readings -t plant/2 --yes')).toBe('2 messages were replayed\n')
  await reaches({ deadLetters: 6 })
  await broker.reload(undefined, { outputs: [scriptedOutput(sink, { fingerprint: 'corrected' })] })
  await reaches({ state: 'running' })
})

test('show and an alarm name a field that no message has, and only test quotes the payload', async () => {
  const outputs = [scriptedOutput(new ScriptedSink(), { when: compileExpression('payload.ds18-1 > 0') })]
  const { broker, run, reaches } = await start({ config: { durability: 'fsync', outputs } })
  await publish(broker, 'plant/1', ...Array<string>(20).fill('{"DS18-1":2}'))
  await reaches({ state: 'degraded', missingFields: [{ path: 'payload.ds18', messages: 20, isAbsent: true }] })
  expect(await run('outputs show readings')).toContain('missingFields\tpayload.ds18 (20 messages)\n')
  const alarms = JSON.stringify(await alarmsAt(broker))
  expect([alarms.includes('no message has payload.ds18'), alarms.includes('DS18')]).toEqual([true, false])
  expect(await run('outputs test readings --from earliest --limit 1')).toContain(
    "has no payload.ds18 (did you mean payload['DS18-1']?)",
  )
})

test.for(['$queue/q', 'a'])(
  'a message to %s is dropped only when its dead letter is removed for a newer one',
  async (topic) => {
    const deadLetters = { filters: ['#'], messages: 2, seconds: 3600 }
    const config = { deadLetters, ...destinations({ '$queue/q': { maxMessages: 1, overflow: 'dead-letter' } }) }
    const { broker, run, metrics } = await start({ config, limits: { queueMessages: 1 } })
    await offline(broker, 'lamp', 'a')
    const account = async () => ((await broker.node.api.call('GET', '/v1/status')) as BrokerStatus).nodes[0]!.messages
    await publish(broker, topic, '1', '2', '3')
    await expect.poll(account, patient).toMatchObject({ deadLetters: 2 })
    expect((await account()).dropped).toEqual({})
    expect(
      await metrics('dropped_messages_total{reason="queue-full"}', 'dead_letters_total{reason="queue-full"}'),
    ).toEqual([0, 2])
    expect(await alarmsAt(broker)).not.toContainEqual(expect.objectContaining({ alarm: 'dropped' }))
    expect(await run('events --no-follow --no-headers --type dropped')).toBe('')
    expect(await run('events --no-follow --type dead-letter')).toContain('queue-full')
    await publish(broker, topic, '4')
    await expect.poll(async () => (await account()).dropped, patient).toEqual({ 'dead-letters-full': 1 })
    expect((await alarmsAt(broker))[0]).toMatchObject({ alarm: 'dropped', reason: 'dead-letters-full' })
  },
)
