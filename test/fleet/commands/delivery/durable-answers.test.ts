import { expect, onTestFinished, test, vi } from 'vitest'
import { OutcomeWriter } from '../../../../src/fleet/commands/outcome-writer.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { accept, outcomesOf } from '../../../sim/commands/kit.ts'
import { listOf } from '../../devices/kit.ts'
import { messagesOf, Plant } from './kit.ts'

const kinds = {
  'on a topic': { answerTopic: 'result/%u', answerIf: 'payload == 7' },
  'by correlation data': { expectsAnswer: true },
}

/** The device on node `a` has got a command. */
function commanded(kind: keyof typeof kinds, qos: 1 | 2, seed: number) {
  const cluster = new TestCluster(['a'], { logIns: true }, seed)
  const machine = cluster.machine('a')
  const pump = cluster.client('a', 'pump', { username: 'pump', clean: false, expirySeconds: 1000 })
  cluster.subscribe(pump, 'devices/pump/set', 1)
  cluster.until(() => listOf(machine.broker).length === 1)
  let reply: { responseTopic?: string; correlationData?: Buffer } | undefined
  let isAcknowledged = false
  pump.onPacket = (packet) => {
    if (packet.cmd === 'publish') reply = packet.properties
    isAcknowledged ||= packet.cmd === 'puback' || packet.cmd === 'pubrec'
  }
  const { id } = accept(machine.broker, listOf(machine.broker), 'update', kinds[kind])
  cluster.run(3000)
  const { responseTopic, correlationData } = reply!
  const answer = () =>
    pump.publish(responseTopic!, '7', qos, kind === 'on a topic' ? {} : { correlationData: correlationData! })
  const afterPowerFailure = () => {
    machine.crash('power')
    machine.start()
    cluster.until(() => machine.ready)
    return outcomesOf(machine.broker, id)
  }
  return { cluster, answer, isAcknowledged: () => isAcknowledged, afterPowerFailure }
}

const succeeded = [{ state: 'answered', result: 'succeeded', answer: '7' }]

test.each([
  ['on a topic', 1],
  ['on a topic', 2],
  ['by correlation data', 1],
  ['by correlation data', 2],
] as const)('an acknowledged answer %s with QoS %i survives a power failure', (kind, qos) => {
  for (const seed of [1, 2, 3]) {
    const { cluster, answer, isAcknowledged, afterPowerFailure } = commanded(kind, qos, seed)
    answer()
    cluster.until(isAcknowledged)
    expect(afterPowerFailure()).toMatchObject(succeeded)
  }
})

test('a QoS 2 answer is recorded before its packet id, which makes a repeat a duplicate', () => {
  const { cluster, answer, afterPowerFailure } = commanded('on a topic', 2, 1)
  // The power fails before the next batch of outcomes.
  const batches = vi.spyOn(OutcomeWriter.prototype, 'step').mockReturnValue(false)
  onTestFinished(() => batches.mockRestore())
  answer()
  cluster.run(200)
  expect(afterPowerFailure()).toMatchObject(succeeded)
})

test('on a full disk, an answer is acknowledged when there is space again', () => {
  const plant = new Plant()
  const pump = plant.connect().subscribe('set/pump', 1)
  plant.command('get', { expectsAnswer: true })
  const { responseTopic = '', correlationData } = messagesOf(pump)[0]!.properties!
  const full = vi.spyOn(plant.broker.parts.store, 'full', 'get').mockReturnValue(true)
  pump.publish(responseTopic, '21', { qos: 1, messageId: 1, properties: { correlationData } })
  plant.advance(1000)
  expect(pump.takePackets()).toEqual([])
  full.mockRestore()
  plant.advance(1000)
  expect(pump.takePackets()).toMatchObject([{ cmd: 'puback', reasonCode: 0 }])
})
