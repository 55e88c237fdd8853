import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { DesiredRequest } from '../../../src/admin/api/desired.ts'
import { AdminProblem } from '../../../src/admin/http/problem.ts'
import type { Machine } from '../../cluster/support/machine.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { adminOf, meterOptions, outcomeOf } from '../../fleet/desired/kit.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import {
  ConnectingDevice,
  type Connection,
  type DeviceProfile,
  type Surroundings,
} from '../commands/connecting-device.ts'
import type { SimulationRandom } from '../random.ts'

// An operator sets ever greater intervals while meters wake, sleep and are reset, and nodes crash or are cut off. The model is the
// list of those changes. No meter may get an interval that ranks below one it has had, and in the end each has its best one.

interface ModelChange {
  readonly interval: number
  readonly isOwn: boolean
  readonly meters: readonly Meter[]
  /** False: the request has had no response, so the change may be lost. */
  isStored: boolean
}

class Meter {
  /** 0 after a factory reset. */
  interval = 0
  /** The best change that it has got. */
  best: ModelChange | undefined = undefined
  copies = 0

  constructor(
    readonly id: string,
    readonly site: string,
    readonly topic: string,
    readonly obeys: boolean,
  ) {}
}

/** The connection of one meter, or of a gateway with several. */
class Modem extends ConnectingDevice {
  constructor(
    profile: DeviceProfile,
    readonly meters: readonly Meter[],
    readonly simulation: DesiredSimulation,
  ) {
    super(profile, simulation)
  }

  report(meters = this.meters): void {
    if (!this.isOpen || this.connection!.client.state !== 'connected') return
    for (const { topic, interval, site } of meters)
      this.connection!.client.publish(topic, JSON.stringify({ interval, site }), 0)
  }

  protected override start({ afterWork }: Connection, subscribe: () => unknown): void {
    const steps = [subscribe, () => this.report()]
    for (const step of this.simulation.random.chance(0.5) ? steps : steps.toReversed()) afterWork(step)
  }

  protected receive(packet: IPublishPacket, { client, afterWork }: Connection): void {
    const meter = this.meters.find(({ id }) => packet.topic === `config/${id}`)!
    const { interval } = JSON.parse(String(packet.payload)) as { interval: number }
    this.simulation.received(meter, interval)
    afterWork(() => {
      if (packet.qos > 0) client.answer(packet)
      if (meter.obeys) meter.interval = interval
      // Some meters confirm only with their next reading.
      if (this.simulation.random.chance(0.7)) this.report([meter])
    })
  }
}

function rankOf(change: ModelChange | undefined): number {
  return change === undefined ? 0 : change.interval + (change.isOwn ? 1e6 : 0)
}

export class DesiredSimulation implements Surroundings {
  readonly random: SimulationRandom
  readonly log: (line: string) => void
  hasFaults = false
  readonly #cluster: TestCluster
  readonly #modems: readonly Modem[]
  readonly #meters: readonly Meter[]
  readonly #changes: ModelChange[] = []

  constructor(nodes: readonly string[], seed: number, print?: (line: string) => void) {
    const networkConditions = { latencyMs: [1, 10], syncMs: [1, 10], spikeProbability: 0.02 } as const
    // With the default, a stage behind the gateway would take ten minutes.
    const options = { ...meterOptions({ silentAfter: '2m' }), networkConditions }
    const cluster = (this.#cluster = new TestCluster(nodes, options, seed))
    const random = (this.random = cluster.random.fork(77))
    this.log = (line) => print?.(`${cluster.time.now()} ${line}`)
    const meter = (id: string, level: string): Meter =>
      new Meter(id, random.pick(['north', 'south']), `${level}/${id}`, id !== 'm0')
    const modem = (id: string, filter: string, meters: readonly Meter[]): Modem =>
      new Modem({ id, user: id, filter, qos: random.pick([0, 1, 1] as const) }, meters, this)
    this.#modems = [
      ...['m0', 'm1', 'm2', 'm3', 'm4'].map((id) => modem(id, `config/${id}`, [meter(id, 'status')])),
      modem(
        'gateway',
        'config/+',
        ['t1', 't2', 't3'].map((id) => meter(id, 'site')),
      ),
    ]
    this.#meters = this.#modems.flatMap(({ meters }) => meters)
  }

  /** @returns how many messages the meters have got */
  async run(): Promise<number> {
    const cluster = this.#cluster
    for (const modem of this.#modems) this.#connect(modem)
    cluster.run(10_000)
    await this.#change()
    this.hasFaults = true
    for (let step = 0; step < 150; step++) {
      if (this.random.chance(0.12)) await this.#change()
      else this.#disturb()
      cluster.run(this.random.below(this.random.pick([5, 50, 1500])))
    }
    this.hasFaults = false
    cluster.heal()
    for (const machine of cluster.machines.values()) if (!machine.isUp) cluster.restart(machine.name)
    cluster.until(() => this.#ready.length === cluster.machines.size)
    cluster.run(10_000)
    this.#converge()
    return this.#meters.reduce((sum, { copies }) => sum + copies, 0)
  }

  received(meter: Meter, interval: number): void {
    const change = this.#changes[interval - 1]
    this.log(`${meter.id} gets ${interval}`)
    assert(change?.meters.includes(meter), `${meter.id} has got ${interval}, which was not set for it`)
    assert(rankOf(change) >= rankOf(meter.best), `${meter.id} has got ${interval} after ${meter.best?.interval}`)
    meter.best = change
    meter.copies++
  }

  get #ready(): Machine[] {
    return [...this.#cluster.machines.values()].filter(({ isUp, ready }) => isUp && ready)
  }

  #connect(modem: Modem): void {
    if (this.#ready.length > 0) modem.connect(this.random.pick(this.#ready))
  }

  async #change(): Promise<void> {
    const { random } = this
    if (this.#ready.length === 0) return
    const { name, process } = random.pick(this.#ready)
    const one = random.pick(this.#meters)
    const [to, meters] = random.pick<[DesiredRequest['to'], readonly Meter[]]>([
      [{ all: true }, this.#meters],
      [{ where: `site=${one.site}` }, this.#meters.filter(({ site }) => site === one.site)],
      [{ user: 'gateway', id: 't*' }, this.#modems.at(-1)!.meters],
      [{ id: one.id }, [one]],
    ])
    const change = { interval: this.#changes.length + 1, isOwn: to.id === one.id, meters, isStored: false }
    // The meter that does not obey must not stop the change, and holds up its stage for three seconds.
    const stages = !change.isOwn && random.chance(0.3) && { maxInProgress: 3, answerWithin: 3 }
    this.#changes.push(change)
    this.log(`${name} sets ${change.interval} for ${JSON.stringify({ to, stages })}`)
    const request = adminOf(this.#cluster, name).set({ to, values: { interval: change.interval }, ...stages })
    const isLost = (): boolean => {
      if (this.hasFaults && random.chance(0.02)) this.#disturb()
      return process.isOver
    }
    change.isStored = await outcomeOf(this.#cluster, request, isLost).then(Boolean, (error: unknown) => {
      if (error instanceof AdminProblem && error.status === 409) return false
      throw error
    })
  }

  #disturb(): void {
    const [{ random }, cluster] = [this, this.#cluster]
    const [modem, machine] = [random.pick(this.#modems), random.pick([...cluster.machines.values()])]
    const others = [...cluster.machines.keys()].filter((name) => name !== machine.name)
    const action = random.below(100)
    if (!machine.isUp && action < 50) {
      this.log(`${machine.name} starts`)
      cluster.restart(machine.name)
    } else if (action < 45) this.#connect(modem)
    else if (action < 60) modem.drop()
    else if (action < 78) modem.report()
    else if (action < 86) {
      const meter = random.pick(modem.meters)
      this.log(`${meter.id} is reset`)
      meter.interval = 0
      modem.report([meter])
    } else if (action < 92 && machine.isUp) {
      this.log(`${machine.name} crashes`)
      cluster.crash(machine.name, random.pick(['kill', 'power'] as const), random.chance(0.3))
    } else if (action < 95 && others.length > 0 && !cluster.isCut) {
      this.log(`${machine.name} is cut off`)
      cluster.partition([machine.name], others)
    } else cluster.heal()
  }

  /** The meters wake every five seconds, until all nodes show the obedient ones in sync with their best change. */
  #converge(): void {
    const cluster = this.#cluster
    const untilMs = cluster.time.now() + 3_600_000
    while (this.#lagging().length > 0) {
      assert(cluster.time.now() < untilMs, `these meters have not converged: ${this.#lagging().join(', ')}`)
      this.#wakeAll()
    }
    const copies = (): number[] => this.#meters.filter(({ obeys }) => obeys).map((meter) => meter.copies)
    const before = copies()
    for (let round = 0; round < 3; round++) this.#wakeAll()
    assert.deepEqual(copies(), before, 'a meter in sync has got a message')
    cluster.audit()
  }

  #wakeAll(): void {
    for (const modem of this.#modems) {
      if (this.random.chance(0.5)) modem.drop()
      if (modem.isSubscribed) modem.report()
      else this.#connect(modem)
    }
    this.#cluster.run(5000)
  }

  #lagging(): string[] {
    const lists = this.#ready.map(({ broker }) => listOf(broker))
    return this.#meters.flatMap((meter) => {
      const stored = this.#changes.filter(({ isStored, meters }) => isStored && meters.includes(meter))
      const states = lists.map((list) => list.find(({ id }) => id === meter.id)?.desired)
      const hasBest = rankOf(this.#changes[meter.interval - 1]) >= Math.max(0, ...stored.map(rankOf))
      const isShown = states.every(
        (status) =>
          (status?.state ?? 'in-sync') === 'in-sync' && (status?.values[0]!.desired ?? '0') === String(meter.interval),
      )
      assert(meter.obeys || states.every((status) => status?.state !== 'in-sync'), `${meter.id} is shown as in sync`)
      return !meter.obeys || (hasBest && isShown) ? [] : `${meter.id} has ${meter.interval}: ${JSON.stringify(states)}`
    })
  }
}
