import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { selectDevices } from '../../../src/admin/commands/selection.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import type { CommandRequest } from '../../../src/admin/api/commands.ts'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { Command } from '../../../src/fleet/commands/command.ts'
import type { Device, DeviceName } from '../../../src/fleet/devices/device.ts'
import { defaultDeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { accept, outcomesOf } from '../commands/kit.ts'
import { SimulationRandom } from '../random.ts'
import { ClientIds, commandTopic, drawFleet, RealClient, type Spelling } from './fleet.ts'

interface Scenario {
  readonly nodes: readonly string[]
  /** All ids are fixed, nobody watches, and the fleet has been running before the first command. */
  readonly isPlain: boolean
  readonly spelling: Spelling
  /** A client stays until its waiting commands have arrived. Otherwise a millisecond can decide whether it gets them. */
  readonly awaitsCommands: boolean
}

interface SentCommand {
  readonly text: string
  readonly command: Command
  /** The real devices that its sender means, and that had subscribed before. */
  readonly meant: readonly RealClient[]
}

const steps = 60
/** A connected device has its command after this time. */
const deliveryMs = 500
/** The longest pause before a copy for which later commands wait. */
const shortPauseMs = 5000
/** The other nodes know after this time that a connection has ended. */
const listLagMs = 2000
/** The pause before a node repeats a command grows with each connection that has not acknowledged it. */
const settleMs = 120_000

/** Sends commands to a fleet whose real devices it knows, and compares what they get with what the broker reports. */
export class IdentitySimulation {
  readonly #random: SimulationRandom
  readonly #scenario: Scenario
  readonly #cluster: TestCluster
  readonly #ids: ClientIds
  readonly #clients: readonly RealClient[]
  readonly #devices: readonly RealClient[]
  readonly #sent: SentCommand[] = []
  readonly #reports: string[] = []
  readonly #print: ((line: string) => void) | undefined

  constructor(seed: number, scenario: Scenario, print?: (line: string) => void) {
    const random = (this.#random = new SimulationRandom(seed).fork(9))
    const silentAfterMs = random.pick([60_000, defaultDeviceSettings.silentAfterMs])
    const options: TestClusterOptions = {
      logIns: true,
      joinsAll: true,
      stores: 'memory',
      withBroker(broker) {
        broker.devices.configure({ ...defaultDeviceSettings, silentAfterMs })
      },
    }
    const cluster = (this.#cluster = new TestCluster(scenario.nodes, options, seed))
    // In compared runs, the nodes must sweep in the same order: the first takes over the row of a user whose nameless client has left.
    cluster.time.isPunctual = scenario.awaitsCommands
    const ids = (this.#ids = new ClientIds(scenario.spelling))
    const profiles = drawFleet(random, scenario.isPlain)
    this.#clients = profiles.map((profile, number) => new RealClient(profile, number, { cluster, ids, random }))
    this.#devices = this.#clients.filter(({ profile }) => !profile.isWatcher)
    this.#scenario = scenario
    this.#print = print
  }

  /** @returns what the broker has reported, without the spelling of ids @throws when a guarantee is broken */
  async run(): Promise<string[]> {
    this.#cluster.run(3000)
    if (this.#scenario.isPlain) this.#runAll(5000)
    for (let step = 0; step < steps; step++) {
      await this.#act()
      this.#checkSuccesses()
      this.#cluster.run(this.#random.pick([0, 0, 0, 20, 1500, 6000]))
      this.#checkSuccesses()
    }
    this.#awaitRegistry()
    this.#noteReports()
    for (const client of this.#clients) client.timeOut()
    this.#runAll(settleMs)
    this.#checkSuccesses()
    for (const sent of this.#sent) this.#checkEnd(sent)
    for (const sent of this.#sent) this.#checkNameless(sent)
    this.#noteReports()
    assert(this.#sent.length > 0, 'no command was sent')
    return this.#reports
  }

  get #brokers(): FleetBroker[] {
    return this.#scenario.nodes.map((node) => this.#cluster.machine(node).broker)
  }

  #log(line: string): void {
    this.#print?.(`${Math.floor(this.#cluster.time.now())} ${line}`)
  }

  /** In compared runs, a millisecond must not decide whether a node already knows of a connect or disconnect elsewhere. */
  #awaitRegistry(): void {
    if (this.#scenario.awaitsCommands) this.#cluster.run(listLagMs)
  }

  /** The spelling changes the duration of a connect or selection by milliseconds. Compared runs continue at the same time all the same. */
  #awaitDelivery(startMs: number): void {
    const tookMs = this.#scenario.awaitsCommands ? this.#cluster.time.now() - startMs : 0
    this.#cluster.run(deliveryMs - tookMs)
  }

  #runAll(ms: number): void {
    for (const device of this.#devices) if (!device.isAwake) this.#connect(device)
    this.#cluster.run(1000)
    for (const device of this.#devices) device.report()
    this.#cluster.run(ms)
  }

  #connect(client: RealClient): void {
    const node = this.#random.pick(this.#scenario.nodes)
    this.#log(`${client.name} connects to ${node}`)
    const startMs = this.#cluster.time.now()
    client.connect(node)
    if (this.#scenario.awaitsCommands) this.#awaitDelivery(startMs)
    if (this.#random.chance(0.7)) client.report()
  }

  async #act(): Promise<void> {
    const client = this.#random.pick(this.#clients)
    const action = this.#random.weighted([
      [6, 'connect'],
      [2, 'visit'],
      [3, 'sleep'],
      [1, 'losePower'],
      [2, 'timeOut'],
      [2, 'report'],
      [3, 'send'],
    ] as const)
    if (action === 'connect' || action === 'visit') {
      this.#connect(client)
      if (action === 'visit') this.#do(client, 'sleep')
      if (this.#random.chance(0.3)) await this.#send(client)
    } else if (action === 'send') await this.#send(client)
    else this.#do(client, action)
  }

  #do(client: RealClient, action: 'sleep' | 'losePower' | 'timeOut' | 'report'): void {
    this.#log(`${client.name}: ${action}`)
    client[action]()
  }

  /** Sends a command to all devices, to the user of a client, or to its id. */
  async #send(target: RealClient): Promise<void> {
    this.#awaitRegistry()
    const { user } = target.profile
    const known = this.#devices.filter(({ hasSubscribed }) => hasSubscribed)
    const choices: [CommandRequest['to'], RealClient[]][] = [[{ all: true }, known]]
    const ofUser = known.filter(({ profile }) => profile.user === user)
    if (user !== undefined) choices.push([{ user }, ofUser], [{ user }, ofUser])
    if (target.fixedId !== undefined && target.hasSubscribed) choices.push([{ devices: [target.fixedId] }, [target]])
    const [to, meant] = this.#random.pick(choices)
    const node = this.#random.pick(this.#scenario.nodes)
    const { broker, process: clock } = this.#cluster.machine(node)
    const text = `command ${this.#sent.length} to ${to.devices ? target.name : JSON.stringify(to)}`
    const selected: Device[] = []
    const parts = { clock, commands: broker.commands, scans: new DeviceScans(broker.devices, clock) }
    const startMs = this.#cluster.time.now()
    const doubts = await this.#until(selectDevices(parts, to, (device) => selected.push(device)))
    this.#log(`${node} sends ${text}: ${selected.map(({ id }) => id).join(', ')} ${JSON.stringify(doubts)}`)
    for (const device of meant) device.missed.set(text, 0)
    const draft = { topic: commandTopic, isSelection: to.devices === undefined, ...doubts }
    // The admin API refuses a command without recipients.
    if (selected.length > 0) this.#sent.push({ text, meant, command: accept(broker, selected, text, draft) })
    this.#awaitDelivery(startMs)
    const isPaused = (device: RealClient): boolean => !device.received.has(text) && this.#sharesPause(device)
    if (meant.some(isPaused)) this.#cluster.run(shortPauseMs)
    for (const device of meant) {
      const isDue = device.isAwake && !device.awaitsRepeat
      assert(!isDue || device.received.has(text), `${device.name} is connected, but lacks ${text}`)
      assert(selected.length > 0 || device.fixedId === undefined, `${text} is refused, but means ${device.name}`)
    }
  }

  /**
   * The nameless clients of a user look like one device that reconnects. So their unacknowledged copies cause a common pause, and a
   * client waits while its node takes a later connection for that device.
   */
  #sharesPause(device: RealClient): boolean {
    const { user } = device.profile
    if (!device.isAwake || !device.isNameless || user === undefined) return false
    const alike = this.#clients.filter(({ isNameless, profile }) => isNameless && profile.user === user)
    const sentMs = this.#sent.at(-1)?.command.createdMs ?? Infinity
    if (alike.some((one) => one !== device && !one.isAwake && one.connectedMs > sentMs - listLagMs)) return true
    const copies = alike.flatMap(({ written }) => written)
    return this.#sent.some(({ text, command }) => {
      const isOpen = !alike.some(({ received }) => received.has(text))
      return isOpen && command.createdMs <= device.connectedMs && copies.filter((copy) => copy === text).length >= 2
    })
  }

  /** Lets the simulated time pass until a promise has settled. */
  async #until<Result>(promise: Promise<Result>): Promise<Result> {
    const settled = promise.then(() => true)
    while (!(await Promise.race([settled, setImmediate(false)]))) this.#cluster.time.step()
    return promise
  }

  #checkSuccesses(): void {
    for (const { text, command, meant } of this.#sent) {
      const lacking = meant.find(({ received }) => !received.has(text))
      if (lacking === undefined) continue
      for (const { commands } of this.#brokers) {
        const shown = commands.get(command.id)
        if (shown === undefined || shown.incomplete.length > 0) continue
        const { succeeded } = commands.countsOf(shown).results
        assert(succeeded < shown.size, `${text} has succeeded, but ${lacking.name} lacks it`)
      }
    }
  }

  /** All devices have been awake for a while. */
  #checkEnd({ text, command, meant }: SentCommand): void {
    for (const { name, fixedId, received } of meant)
      assert(fixedId === undefined || received.has(text), `${name} has woken, but lacks ${text}`)
    if (!this.#scenario.isPlain) return
    assert.deepEqual(command.incomplete, [], `${text} has a doubt: ${command.incomplete.join(' ')}`)
    // The PUBACK of a bridge does not prove that a device behind it has the command.
    const bridges = meant.filter(({ profile }) => profile.kind === 'bridge').length
    for (const { commands } of this.#brokers) {
      const { succeeded, unconfirmed } = commands.countsOf(commands.get(command.id)!).results
      assert.deepEqual([succeeded, unconfirmed], [meant.length - bridges, bridges], `${text} is not done`)
    }
  }

  /** A success of a selection needs a client with a chosen id, and only a nameless client causes a doubt. */
  #checkNameless({ text, command }: SentCommand): void {
    const takers = this.#clients.filter(({ received }) => received.has(text))
    for (const { name, reason, result } of this.#brokers.flatMap((broker) => outcomesOf(broker, command.id))) {
      const ofUser = takers.filter(({ profile }) => profile.user === name.user)
      const [hasNameless, hasChosen] = [true, false].map((is) => ofUser.some(({ isNameless }) => isNameless === is))
      if (reason === 'nameless-client') assert(hasNameless && command.isSelection, `${text} doubts ${name.id}`)
      if (result === 'succeeded') assert(hasChosen, `${text} has succeeded for ${name.id} by a nameless client`)
    }
  }

  #noteReports(): void {
    const nameText = ({ id, user }: DeviceName): string => `${this.#ids.labelOf(id)} of ${user}`
    for (const broker of this.#brokers) {
      const lines = listOf(broker).map((one) => `${nameText(one)} is ${one.state}, connected: ${one.isConnected}`)
      for (const { text, command, meant } of this.#sent) {
        lines.push(`${text} has ${command.incomplete.length} doubts, lacks devices: ${command.isMissingDevices}`)
        for (const { name, state, reason, result } of outcomesOf(broker, command.id))
          lines.push(`${text} for ${nameText(name)}: ${result}, ${state}, ${reason}`)
        for (const { name, received } of meant) lines.push(`${text} has reached ${name}: ${received.has(text)}`)
      }
      this.#reports.push(...lines.sort())
    }
  }
}
