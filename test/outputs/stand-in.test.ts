import { expect, test } from 'vitest'
import { bufferDefinition, SimulatedOutputs } from '../sim/outputs.ts'
import { Deployment } from '../sim/replica/deployment.ts'
import type { Outputs } from '../../src/outputs/outputs.ts'
import { assemblyOf } from '../cluster/support/node.ts'

test.for([
  ['killed', (site: Deployment) => site.crash('c')],
  ['stopped', (site: Deployment) => site.machine('c').stop()],
] as const)('the output of a %s node continues within 5 s, and never counts as blocked', ([, end]) => {
  const definitions = [bufferDefinition('out', { node: 'c' })]
  const outputs = new SimulatedOutputs(definitions)
  let ofStandIn: Outputs | undefined
  const site = new Deployment(['a', 'b', 'c'], {
    withBroker: outputs.attach,
    withStandIn: (broker, runner) => {
      ofStandIn = assemblyOf(broker).outputs
      outputs.attach(broker, runner)
    },
  }).begin()
  site.run(12_000)
  expect(outputs.reader(site.machine('c'), 'out')).toBeDefined()
  end(site)
  site.until(
    () => ofStandIn?.instances.get('out')?.isRunning === true || ofStandIn?.scheduler.stoppedBy !== undefined,
    4500,
  )
  expect(ofStandIn?.scheduler.stoppedBy).toBeUndefined()
})
