import { expect, test } from 'vitest'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { leaseMs } from '../../../src/store/replica/replicator.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { bufferDefinition, SimulatedOutputs } from '../outputs.ts'
import { Deployment } from './deployment.ts'

/** Node c has a webhook, and has just been taken over. A client of node a publishes until `expectAllOnce`. */
function takenOver(seed = 1, end = (site: Deployment) => site.machine('c').stop()) {
  const outputs = new SimulatedOutputs([bufferDefinition('out', { node: 'c', filters: ['out'] })])
  const webhook = outputs.table('out')
  const standIns: FleetBroker[] = []
  const row = () => site.database.rows.get('c')!
  const withStandIn = (broker: FleetBroker, runner: Machine) => {
    standIns.push(broker)
    outputs.attach(broker, runner)
  }
  const site: Deployment = new Deployment(['a', 'b', 'c'], { withBroker: outputs.attach, withStandIn }, seed).begin()
  webhook.storesPosition = false
  end(site)
  site.until(() => standIns[0]?.parts.cluster.ready === true)
  const client = site.client('a', 'sensor')
  const texts: string[] = []
  const stopPublishing = site.machine('a').process.every(10, () => {
    texts.push(`${texts.length}`)
    client.publish('out', texts.at(-1)!, 2)
  })
  const expectAllOnce = () => {
    stopPublishing()
    site.run(2000)
    expect(webhook.texts).toEqual(texts)
  }
  const awaitBatch = (withinMs: number) => {
    const before = webhook.rows.length
    site.until(() => webhook.rows.length > before, withinMs)
  }
  return { site, standIns, row, awaitBatch, expectAllOnce }
}

const mayRun = ({ parts }: FleetBroker) => parts.store.replica!.replacementRisk === undefined

test.for([
  [1, 'its'],
  [2, 'its'],
  [3, 'its'],
  [4, 'an empty'],
] as const)('seed %i: a node that returns with %s disk repeats no batch, and waits for no lease', ([seed, disk]) => {
  const { site, standIns, row, awaitBatch, expectAllOnce } = takenOver(seed)
  awaitBatch(5000)
  if (disk === 'an empty') site.machine('c').replaceDisk()
  site.restart('c')
  site.until(() => row().standIn === undefined, 500)
  expect.soft(mayRun(standIns[0]!)).toBe(false)
  site.until(() => site.machine('c').ready)
  expect.soft(mayRun(site.machine('c').broker)).toBe(true)
  site.run(leaseMs.serving)
  expectAllOnce()
  expect(standIns).toHaveLength(1)
})

test('after an early claim, the returning node waits for the rest of the first lease', () => {
  let endMs = 0
  const { site } = takenOver(1, (one) => {
    one.crash('c')
    one.until(() => one.database.rows.get('c')!.standIn !== undefined)
    endMs = one.time.now() + leaseMs.serving
  })
  const { broker } = site.boot('c')
  expect(mayRun(broker)).toBe(false)
  site.until(() => mayRun(broker))
  expect(site.time.now()).toBeGreaterThanOrEqual(endMs)
})

test.for([
  ['does not settle its outputs', 3500],
  ['is paused', 1200],
] as const)('a stand-in that %s is fenced within %i ms, and keeps its lease', ([state, withinMs]) => {
  const { site, row, awaitBatch } = takenOver(1, (one) => {
    one.settlesOutputs = false
    one.machine('c').stop()
  })
  awaitBatch(5000)
  if (state === 'is paused') site.machine(row().standIn!).pause()
  site.run(50)
  site.restart('c')
  site.until(() => row().standIn === undefined, withinMs)
  site.run(leaseMs.serving - 100)
  expect(mayRun(site.machine('c').broker)).toBe(false)
})

test('when a return fails before its claim, a new stand-in continues the outputs', () => {
  const { site, standIns, row, awaitBatch, expectAllOnce } = takenOver()
  awaitBatch(5000)
  site.restart('c')
  site.until(() => row().history!.at(-1)!.outputs === 'recalled')
  site.crash('c')
  site.until(() => standIns.length === 2, 6000)
  awaitBatch(5000)
  expectAllOnce()
})
