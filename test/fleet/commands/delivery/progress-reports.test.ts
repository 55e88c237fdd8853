import { expect, test, vi } from 'vitest'
import { commandAlarms } from '../../../../src/admin/alarms/commands.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept, outcomesOf } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'
import { acknowledge, messagesOf, payloadsOf, Plant } from './kit.ts'

const conditions = { succeedsIf: 'payload.ok == true', failsIf: 'payload.error > 0', answerWithinSeconds: 60 }
const update = { ...conditions, answerTopic: 'result/%u' }

function start(qos: 0 | 1 = 1) {
  const plant = new Plant()
  const pump = plant.logIn('pump').subscribe('set/pump', qos)
  const command = plant.command('update', update)
  if (qos === 1) acknowledge(pump)
  return { plant, pump, outcome: () => plant.outcomes(command)[0] }
}

test.each([
  ['{"ok":true}', 'answered {"ok":true}'],
  ['{"error":1}', 'answered {"error":1} error-answer'],
  ['{"ok":true,"error":1}', 'answered {"ok":true,"error":1} error-answer'],
  ['{"percent":20}', 'acknowledged {"percent":20}'],
  ['flashing', 'acknowledged flashing'],
])('after a report, %s gives %s', (payload, expected) => {
  const { plant, pump, outcome } = start()
  pump.publish('result/pump', '{"percent":10}').publish('result/pump', payload)
  plant.advance(6000)
  expect(outcome()).toBe(expected)
})

test.each([0, 1] as const)('each report restarts the timer, and a late answer still counts (QoS %i)', (qos) => {
  const { plant, pump, outcome } = start(qos)
  for (const percent of ['10', '20', '30']) {
    plant.advance(58_000)
    pump.publish('result/pump', percent)
    expect(outcome()).toBe(`acknowledged ${percent}`)
  }
  plant.advance(62_000)
  pump.publish('result/pump', '40')
  expect(outcome()).toBe('acknowledged 30 no-answer')
  pump.publish('result/pump', '{"ok":true}')
  expect(outcome()).toBe('answered {"ok":true}')
})

/** A rollout whose first stage is `pump`, while `lamp` waits. */
function startRollout() {
  const plant = new Plant()
  const pump = plant.logIn('pump').subscribe('set/pump', 1)
  plant.logIn('lamp', 'pump')
  plant.command('update', { ...update, stopAfter: { amount: 1, isPercent: false } })
  plant.advance(1000)
  expect(acknowledge(pump)).toEqual(['update'])
  return { plant, pump, commands: plant.broker.commands }
}

test.each([
  ['1111111', [false, false, false, false, true, true, true]],
  ['1234567', [false, false, false, false, false, false, false]],
  ['1111122', [false, false, false, false, true, false, false]],
])('the reports %s, 20 seconds apart, stall a stage: %j', (reports, expected) => {
  const { plant, pump, commands } = startRollout()
  const stalls = reports.split('').map((report) => {
    pump.publish('result/pump', report)
    plant.advance(20_000)
    return commands.stalls.length > 0
  })
  expect([stalls, commands.stopped]).toEqual([expected, []])
})

test('the alarm of a stopped rollout says when late answers have left no failed device', () => {
  const { plant, pump, commands } = startRollout()
  plant.advance(62_000)
  expect(commandAlarms(commands)[0]!.text).toContain('--status failed')
  pump.publish('result/pump', '{"ok":true}')
  expect(commandAlarms(commands)[0]!.text).toContain('have answered since')
})

test('a device that reports ten times a second is recorded every five seconds, and its last report is kept', () => {
  const { plant, pump, outcome } = start()
  const reported = vi.spyOn(plant.broker.commands, 'reported')
  for (let count = 1; count <= 195; count++) {
    pump.publish('result/pump', String(count))
    plant.advance(100)
  }
  plant.advance(10_000)
  expect([reported.mock.calls.length, outcome()]).toEqual([5, 'acknowledged 195'])
})

test('a report with correlation data counts as the delivery', () => {
  const plant = new Plant()
  const pump = plant.logIn('pump').subscribe('set/pump', 1)
  const command = plant.command('update', { ...conditions, expectsAnswer: true })
  const { responseTopic, correlationData } = messagesOf(pump)[0]!.properties!
  pump.publish(responseTopic!, '10', { properties: { correlationData } }).close()
  const again = plant.logIn('pump').subscribe('set/pump', 1)
  plant.advance(1000)
  expect([payloadsOf(again), plant.outcomes(command)]).toEqual([[], ['acknowledged 10']])
  again.publish(responseTopic!, '{"ok":true}', { properties: { correlationData } })
  expect(plant.outcomes(command)).toEqual(['answered {"ok":true}'])
})

test('a report that may be older than the command does not count as the delivery', () => {
  const plant = new Plant()
  plant.visit('pump', 'pump')
  const command = plant.command('update', update)
  plant.advance(100)
  const pump = plant.logIn('pump').subscribe('set/pump', 1)
  plant.advance(100)
  pump.publish('result/pump', '90')
  expect(plant.outcomes(command)).toEqual(['sent'])
})

test('failsIf requires succeedsIf', () => {
  expect(() => start().plant.command('update', { ...update, succeedsIf: undefined })).toThrow(/^failsIf: .*succeedsIf/)
})

test('reports on any node restart the timer, and the latest one survives a restart of all nodes', () => {
  const nodes = ['a', 'b', 'c']
  const cluster = new TestCluster(nodes, { logIns: true, joinsAll: true })
  const on = (node: string) => cluster.machine(node).broker
  const connect = (node: string) => {
    const client = cluster.client(node, 'pump', { username: 'pump' })
    cluster.subscribe(client, 'devices/pump/set', 1)
    return client
  }
  cluster.run(3000)
  connect('b')
  cluster.until(() => listOf(on('a')).length === 1)
  const { id } = accept(on('a'), listOf(on('a')), 'update', { ...update, answerWithinSeconds: 20 })
  const expectOnAll = (result: string, answer: string): void => {
    for (const node of nodes) expect(outcomesOf(on(node), id)).toMatchObject([{ result, answer }])
  }
  cluster.run(2000)
  for (const node of ['c', 'a', 'b']) {
    connect(node).publish('result/pump', `via ${node}`)
    cluster.run(15_000)
    expectOnAll('open', `via ${node}`)
  }
  for (const node of nodes) cluster.crash(node)
  for (const node of nodes) cluster.restart(node)
  cluster.run(10_000)
  expectOnAll('open', 'via b')
  connect('c').publish('result/pump', '{"ok":true}')
  cluster.run(2000)
  expectOnAll('succeeded', '{"ok":true}')
})
