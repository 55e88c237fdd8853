import assert from 'node:assert/strict'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { CommandDraft } from '../../../src/fleet/commands/command.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { ClusterFaults } from '../drain/faults.ts'
import { SimulationRandom } from '../random.ts'
import { CommandChecker, type SentCommand } from './checker.ts'
import type { DeviceProfile } from './connecting-device.ts'
import { type DeviceEnvironment, SimulatedDevice } from './device.ts'
import { accept, outcomesOf } from './kit.ts'

/** The filters of several clients match each topic, so a command that is routed reaches a wrong client. */
const profiles = {
  lamp: { id: 'lamp', user: 'lamp', filter: 'devices/lamp/set', qos: 1 },
  lampOfTenant: { id: 'lamp', user: 'lamp@north', filter: 'devices/+/set', qos: 1 },
  firstPump: { id: 'pump-1', user: 'pumps', filter: 'devices/pumps/#', qos: 1 },
  secondPump: { id: 'pump-2', user: 'pumps', filter: 'devices/pumps/set', qos: 2 },
  meter: { id: 'meter', user: 'meter', filter: 'devices/#', qos: 0 },
  /** Connects for the first time after the first faults. */
  newcomer: { id: 'door-7', user: 'door', filter: 'devices/door/set', qos: 1 },
  /** Connects only at the start. */
  sleeper: { id: 'sleeper', user: 'sleeper', filter: 'devices/sleeper/set', qos: 1 },
  /** Is never a recipient. */
  bystander: { id: 'backend', user: 'backend', filter: '#', qos: 1 },
} as const satisfies Record<string, DeviceProfile>

/** The pause before a node repeats a command grows with each connection that has not acknowledged it. */
const settleMs = 600_000

/** Commands for devices that move between three nodes, which crash, are partitioned, and are drained and replaced. */
export class CommandSimulation implements DeviceEnvironment {
  readonly random: SimulationRandom
  hasFaults = false
  readonly #cluster: TestCluster
  readonly #faults: ClusterFaults
  readonly #checker: CommandChecker
  readonly #devices: readonly SimulatedDevice[]
  /** The devices that connect again after they have lost their connection. */
  #awake: readonly SimulatedDevice[] = []
  readonly #print: ((line: string) => void) | undefined

  constructor(seed: number, print?: (line: string) => void) {
    const random = (this.random = new SimulationRandom(seed).fork(9))
    const options: TestClusterOptions = {
      logIns: true,
      joinsAll: true,
      withBroker: prepare,
      bytesPerMs: random.pick([1000, 100_000]),
      skewMs: random.pick([0, 3000]),
      limits: { inflightMessages: random.pick([2, 1024]) },
      settings: { absentOwner: random.pick(['wait', 'fresh'] as const) },
      keeps: { segmentBytes: 16_384, checkpointBytes: random.pick([4096, 65_536]), cacheBytes: 8192 },
      networkConditions: { latencyMs: [1, 5], syncMs: [1, random.pick([2, 20])], spikeProbability: 0.01 },
      logged: ({ level, message, fields }, { name }) =>
        level !== 'debug' && print?.(`  ${name}: ${message} ${JSON.stringify(fields)}`),
    }
    this.#print = print
    const cluster = (this.#cluster = new TestCluster(['a', 'b', 'c'], options, seed))
    this.#checker = new CommandChecker(() => cluster.time.wall())
    this.#devices = Object.values(profiles).map((profile) => new SimulatedDevice(profile, this))
    this.#faults = new ClusterFaults(cluster, random, { clockErrorsMs: [], log: this.log })
  }

  /** @returns the number of acknowledged deliveries @throws when a guarantee is broken */
  run(): number {
    const { random } = this
    const faults = this.#faults
    this.#wakeAllBut(profiles.newcomer)
    this.#settle()
    this.#devices.find(({ profile }) => profile === profiles.sleeper)!.drop()
    this.#wakeAllBut(profiles.newcomer, profiles.sleeper)
    for (let round = 0; round < 2; round++) {
      this.hasFaults = true
      this.#steps(15)
      faults.drain(random.pick(faults.machines))
      this.#wakeAllBut(profiles.sleeper)
      this.#steps(10)
      this.hasFaults = false
      faults.repair()
      this.#send(random.pick(faults.machines))
      this.#settle()
    }
    this.#cluster.audit()
    return this.#devices.reduce((sum, { acknowledged }) => sum + acknowledged.size, 0)
  }

  delivered(device: SimulatedDevice, text: string, node: string): void {
    this.log(`${device.name} gets ${text} from ${node}`)
    this.#checker.checkDelivery(device, text, node)
  }

  readonly log = (line: string): void => this.#print?.(`${Math.floor(this.#cluster.time.now())} ${line}`)

  #wakeAllBut(...asleep: DeviceProfile[]): void {
    this.#awake = this.#devices.filter(({ profile }) => !asleep.includes(profile))
  }

  #steps(count: number): void {
    const { random } = this
    for (; count > 0; count--) {
      this.#connect(0.4)
      for (let actions = random.below(4); actions > 0; actions--) this.#act()
      this.#pass(random.below(60))
      this.#faults.disturb(random.pick(this.#faults.machines))
      // The longest pauses let the nodes detect a partition.
      this.#pass(random.below(random.chance(0.05) ? 10_000 : random.pick([10, 50, 200, 1000])))
    }
  }

  #act(): void {
    const { random } = this
    const { serving } = this.#faults
    if (serving.length === 0) return
    const machine = random.pick(serving)
    const device = random.pick(this.#awake)
    random.weighted<() => void>([
      [8, () => this.#send(machine)],
      [1, () => this.#cancel(machine)],
      [3, () => device.drop()],
      [5, () => device.connect(machine)],
    ])()
  }

  #send(machine: Machine): void {
    const { random } = this
    const { name: node, broker } = machine
    const { sent } = this.#checker
    const devices = listOf(broker).filter(({ user }) => user !== profiles.bystander.user && random.chance(0.6))
    if (devices.length === 0) return
    const holders = ({ command }: SentCommand): string[] =>
      this.#faults.machines.filter((one) => one.isUp && one.broker.commands.get(command.id)).map(({ name }) => name)
    const known = [...sent.values()].filter(({ command }) => broker.commands.get(command.id))
    const earlier = new Map(known.map((one) => [one, holders(one)]))
    const more = random.weighted<Partial<CommandDraft>>([
      [6, {}],
      [1, { expiresSeconds: random.pick([2, 20]) }],
      [1, { devicesPerMinute: 240 }],
      [1, { answerTopic: 'answers/%u' }],
    ])
    const text = `${more.answerTopic === undefined ? 'command' : 'question'}-${sent.size}`
    // A large command fills a frame between the nodes.
    const command = accept(broker, devices, text.padEnd(random.chance(0.1) ? 40_000 : 0), more)
    const names = outcomesOf(broker, command.id).map(({ name }) => name)
    const recipients = this.#devices.filter((device) => names.some((name) => device.is(name)))
    assert.deepEqual(recipients.map(({ profile }) => profile.user).sort(), devices.map(({ user }) => user!).sort())
    const record: SentCommand = { command, text, node, recipients, earlier, isAccepted: false, isCancelled: false }
    sent.set(text, record)
    this.log(`${node} stores ${text} ${JSON.stringify(more)} for ${recipients.map(({ name }) => name).join(', ')}`)
    broker.commands.whenConfirmed(() => {
      this.log(`${node} accepts ${text}`)
      record.isAccepted = true
      if (random.chance(0.1)) this.#cutPowerSoon(machine)
    })
  }

  #cutPowerSoon({ name, process }: Machine): void {
    process.endOfTurn(() => {
      if (!this.hasFaults) return
      this.log(`power ${name}`)
      this.#faults.crash(name, 'power')
    })
  }

  #cancel({ name, broker }: Machine): void {
    const sent = [...this.#checker.sent.values()].at(-1 - this.random.below(3))
    if (sent === undefined || broker.commands.get(sent.command.id) === undefined) return
    this.log(`${name} cancels ${sent.text}`)
    sent.isCancelled = true
    broker.commands.cancel(sent.command.id)
  }

  #connect(probability: number): void {
    const { serving } = this.#faults
    for (const device of this.#awake)
      if (serving.length > 0 && !device.isOpen && this.random.chance(probability))
        device.connect(this.random.pick(serving))
  }

  #pass(ms: number): void {
    this.#cluster.run(ms)
    for (const machine of this.#faults.machines) if (machine.isUp) this.#checker.checkStates(machine)
  }

  /** Waits until the devices have all commands, and the nodes agree. */
  #settle(): void {
    for (let ms = 0, stepMs = 500; ; ms += stepMs, stepMs = Math.max(500, ms / 4)) {
      this.#connect(1)
      this.#pass(stepMs)
      const absent = this.#awake.find(({ isSubscribed }) => !isSubscribed)
      const problem = absent
        ? `${absent.name} cannot subscribe`
        : this.#checker.problem(this.#faults.machines, this.#awake)
      if (problem === undefined && ms >= 2500) return
      assert(ms < settleMs, problem)
    }
  }
}

/** The directory of users makes the newcomer a device before its first connection. */
function prepare(broker: FleetBroker): void {
  const users = new Map([[profiles.newcomer.user as string, {}]])
  broker.devices.useUsers({
    size: users.size,
    get: (user) => users.get(user),
    names: () => users.keys(),
    accountOf: (user) => (users.has(user) ? broker.parts.accounts.ofFile(user) : ''),
  })
}
