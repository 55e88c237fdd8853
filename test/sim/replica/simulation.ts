import assert from 'node:assert/strict'
import type { ReplicaSettings } from '../../../src/store/replica/replicator.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import type { TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { accept } from '../commands/kit.ts'
import { SimulatedOutputs } from '../outputs.ts'
import { SimulationRandom } from '../random.ts'
import { drawConfiguration, type RiskyDraw } from './configurations.ts'
import { killDuringOutage, mayLoseDatabase, mayLoseDisk, mayStart } from './continuing.ts'
import { Deployment } from './deployment.ts'
import { OffsetChecker } from './offset-checker.ts'
import { deliverTo, mqttReader, outputReader, type Reader } from './stream-readers.ts'

/** Runs load with a random configuration and random faults. @returns the number of acknowledged messages @throws when a guarantee is broken */
export function simulate(
  seed: number,
  nodes: readonly string[],
  print?: (line: string) => void,
  whenUnreachable: ReplicaSettings['whenUnreachable'] = 'reject',
  riskyDraws?: readonly RiskyDraw[],
): number {
  const drawn = drawConfiguration(new SimulationRandom(seed).fork(6), nodes, riskyDraws)
  const outputs = new SimulatedOutputs([])
  for (const node of nodes) print?.(`${node}: ${drawn.configOf(node).file!.text}`)
  const options: TestClusterOptions = {
    networkConditions: { latencyMs: [0.5, 3], syncMs: [0.5, seed % 2 === 0 ? 2 : 10], spikeProbability: 0.01 },
    configOf: drawn.configOf,
    loadOutputs: (config, machine) => outputs.load(config.outputs ?? [], machine),
    logged: ({ message, fields }, { name }) => deployment.print?.(`${name}: ${message} ${JSON.stringify(fields)}`),
  }
  const deployment: Deployment = new Deployment(nodes, options, seed)
  deployment.settings = { ...deployment.settings, whenUnreachable }
  deployment.logInOf = drawn.logInOf
  if (drawn.hasJobs) deployment.devices[2]!.topicPrefix = '$delayed/5/'
  const { random, database, time } = deployment.begin()
  // A node that lacks the output in its file learns of it when it has been created, which follows the first start.
  if (drawn.hasOutput && nodes.some((node) => !drawn.configOf(node).outputs?.length)) deployment.run(1000)
  deployment.print = print && ((line) => print(`${Math.floor(time.now())} ${line}`))
  const checker = new OffsetChecker()
  const reader = mqttReader(deployment, checker, 's')
  database.faultProbability = random.pick([0, 0.02, 0.1])
  for (let step = 0; step < 60; step++) {
    deployment.reconnect(0.6)
    reader.poll()
    deployment.load(random.below(8))
    if (random.chance(0.15)) sendCommand(deployment, `command-${step}`)
    act(deployment, random.pick(nodes))
    const pauseMs = random.below(random.pick([5, 30, 100, 600, 600, 8000]))
    deployment.run(pauseMs / 2)
    deployment.reconnect(0.3)
    deployment.run(pauseMs / 2)
  }
  settle(deployment)
  // The copies alone must have everything.
  deployment.devices[0]!.drop()
  deployment.load(5)
  for (const node of nodes) deployment.destroy(node)
  settle(deployment)
  checkStream(deployment, checker, reader)
  if (drawn.hasOutput) deliverTo([outputReader(outputs.table('out'), checker, 'out')], deployment, deployment.accepted)
  checkRules(deployment, drawn.hasRules)
  for (const node of nodes) {
    deployment.checkSize(node)
    assert.doesNotMatch(JSON.stringify(deployment.machine(node).log), /malformed/)
    for (const why of deployment.machine(node).exits)
      assert.match(why, /cannot be used|node . has taken over|has taken over the replica of "." during the restore/)
  }
  return deployment.accepted.length
}

/** The reader that has followed the stream, and one that begins now, get all messages with the same offsets. */
function checkStream(deployment: Deployment, checker: OffsetChecker, follower: Reader): void {
  deliverTo([follower, mqttReader(deployment, checker, 's', 'a new reader')], deployment, deployment.accepted)
}

function checkRules(deployment: Deployment, hasRules: boolean): void {
  const client = deployment.client(deployment.ready[0]!.name, 'visitor', deployment.logInOf('visitor'))
  deployment.publish(client, 'forbidden', ['text'])
  assert.equal(client.acked[0]!.reason === Reason.notAuthorized, hasRules, 'the rules are not in effect')
}

/** Each command has its own topic, so none supersedes another. Device z reads a queue, and gets none. */
function sendCommand(deployment: Deployment, text: string): void {
  const { random, ready } = deployment
  if (ready.length === 0) return
  const { broker, store, name } = random.pick(ready)
  const device = random.pick(deployment.devices.slice(0, 2))
  const listed = listOf(broker).filter(({ id }) => id === device.id)
  if (listed.length === 0 || store.full) return
  deployment.print?.(`* ${text} for ${device.id} on ${name}`)
  accept(broker, listed, text, { topic: `t/${text}` })
  broker.commands.whenConfirmed(() => device.commands.push(text))
}

function act(deployment: Deployment, name: string): void {
  const { random, database } = deployment
  const machine = deployment.machine(name)
  const others = [...deployment.machines.keys()].filter((node) => node !== name)
  const cut = () => mayLoseDatabase(deployment, name) && database.cut.add(name)
  const isolate = () => {
    cut()
    deployment.partition([name], others)
  }
  const reject = () => {
    if (random.chance(0.7)) cut()
    deployment.reject(name)
  }
  const pause = () => {
    const resume = machine.pause()
    deployment.run(random.pick([400, 1500, 6000]))
    resume()
  }
  const inCluster = Number(others.length > 0)
  const actions = {
    nothing: [4, () => {}],
    drop: [5, () => random.pick(deployment.devices).drop()],
    kill: [2, () => deployment.crash(name)],
    power: [2, () => deployment.crash(name, 'power', true)],
    destroy: [3, () => (mayLoseDisk(deployment, name) ? deployment.destroy(name) : deployment.crash(name))],
    rebuild: [1, () => machine.ready && machine.replicator.rebuild()],
    cut: [1, cut],
    killDuringOutage: [
      deployment.settings.whenUnreachable === 'continue' ? 1 : 0,
      () => killDuringOutage(deployment, name),
    ],
    isolate: [1, isolate],
    stop: [3 * inCluster, () => machine.ready && machine.stop()],
    pause: [inCluster, pause],
    // See continuing.ts.
    reject: [deployment.settings.whenUnreachable === 'reject' ? 2 * inCluster : 0, reject],
    heal: [6, () => heal(deployment)],
  } as const
  const [what, run] = random.weighted(
    Object.entries(actions).map(([key, [weight, run]]) => [weight, [key, run]] as const),
  )
  deployment.print?.(`* ${machine.isRunning ? what : 'restart'} ${name}`)
  if (machine.isRunning) run()
  // A node of a cluster often stays down until it is taken over.
  else if (mayStart(deployment, name) && (others.length === 0 || random.chance(0.5))) deployment.restart(name)
}

function heal(deployment: Deployment): void {
  deployment.database.cut.clear()
  deployment.heal()
}

function settle(deployment: Deployment): void {
  const machines = [...deployment.machines.values()]
  const restart = () => machines.forEach(({ name, isRunning }) => isRunning || deployment.restart(name))
  deployment.print?.('* settle')
  deployment.database.faultProbability = 0
  heal(deployment)
  deployment.run(2000)
  restart()
  deployment.run(3000)
  deployment.deliver(90_000, restart)
  deployment.run(1000)
}
