import assert from 'node:assert/strict'
import type { CommandDraft } from '../../../src/fleet/commands/command.ts'
import { listOf } from '../../fleet/devices/kit.ts'
import { accept, outcomesOf } from './kit.ts'
import { reactionMs, type RollOut, RollOutChecker } from './roll-out-checker.ts'
import { Site } from './site.ts'
import { type Firmware, update, UpdatedDevice } from './updated-device.ts'

/** The size of the fleet, and the weights of its fates. The answers to an update that is `unidentified` do not name their command. */
const updates = {
  good: { devices: 12, works: 1, fails: 0, dies: 0, limits: [1, 3, Infinity] },
  deadly: { devices: 12, works: 1, fails: 0, dies: 5, limits: [1, 2, 3] },
  mixed: { devices: 12, works: 6, fails: 1, dies: 1, limits: [1, 3, Infinity] },
  unidentified: { devices: 12, works: 1, fails: 1, dies: 0, limits: [4, Infinity] },
  'kills a third': { devices: 24, works: 2, fails: 0, dies: 1, limits: [2, 3] },
  'kills 2%': { devices: 50, works: 49, fails: 0, dies: 1, limits: [1, 3] },
} as const
export type UpdateKind = keyof typeof updates
export const updateKinds = Object.keys(updates) as UpdateKind[]

/** The pause before a node repeats a command grows with each connection that has not acknowledged it. */
const settleMs = 600_000

interface Poll {
  readonly text: string
  readonly device: UpdatedDevice
  readonly atMs: number
}

/** An update for devices that sleep, die, reboot and buffer, which an operator may pause and resume. With an odd seed, the brokers have faults too. */
export class RollOutSimulation {
  readonly #site: Site
  readonly #kind: UpdateKind
  readonly #hasFaults: boolean
  readonly #plan: RollOut
  readonly #devices: readonly UpdatedDevice[]
  readonly #hasOperator: boolean
  #checker!: RollOutChecker
  #polls: Poll[] = []

  constructor(seed: number, nodes: 1 | 3, kind: UpdateKind, print?: (line: string) => void) {
    const site = (this.#site = new Site(seed * updateKinds.length + updateKinds.indexOf(kind), nodes, print))
    const { random } = site
    this.#kind = kind
    this.#hasFaults = seed % 2 === 1
    const { devices, limits } = updates[kind]
    this.#hasOperator = random.chance(0.5)
    this.#plan = {
      identification: kind === 'unidentified' ? 'none' : random.pick(['condition', 'correlation'] as const),
      failureLimit: random.pick<number>(limits),
      maxInProgress: random.pick([2, 5, Infinity, Infinity]),
      perMinute: random.pick([devices > 12 ? 30 : 8, 60, Infinity, Infinity]),
      answerWithinSeconds: kind === 'good' ? Infinity : random.pick(devices > 12 ? [10] : [10, Infinity]),
      hasReports: kind !== 'unidentified' && random.chance(0.5),
    }
    site.log(`the update is ${kind}: ${JSON.stringify(this.#plan)}`)
    const copied = (device: UpdatedDevice): void => this.#checker.checkCopy(device)
    this.#devices = Array.from(
      { length: devices },
      (_, at) => new UpdatedDevice(`pump-${at}`, this.#firmware(), site, copied),
    )
  }

  /** @returns the number of devices that have got the update @throws when a rule is broken */
  run(): number {
    const [site, devices] = [this.#site, this.#devices]
    const { random } = site
    site.introduce(devices)
    // The clocks of the nodes must agree that these connections are older than the command.
    site.cluster.run(3000)
    // If all devices sleep until then, both sides of the partition begin with an empty first stage.
    const wakesInSplit = this.#hasFaults && site.nodes === 3 && random.chance(0.5)
    for (const device of devices.filter(() => wakesInSplit || random.chance(0.5))) {
      device.drop()
      device.hasBuffered = random.chance(0.6)
    }
    const id = this.#send()
    if (this.#hasFaults) site.beginFaults()
    if (wakesInSplit) {
      site.split()
      this.#connect(0.7)
      this.#pass(1000)
    }
    for (let step = 0; step < 30; step++) this.#step(id)
    site.repair()
    this.#settle()
    // A pause or a stop may have held the rollout back until here.
    if (this.#hasOperator) {
      this.#operate('resume', id)
      this.#settle()
    }
    if (this.#kind === 'good') this.#expectSuccess(id)
    return devices.filter(({ hasUpdate }) => hasUpdate).length
  }

  #expectSuccess(id: string): void {
    const site = this.#site
    const other = () => outcomesOf(site.running[0]!.broker, id).find(({ result }) => result !== 'succeeded')
    // If a crash has lost a copy, the stage is full, and its repeat may still wait for the rate.
    if (this.#hasFaults && other()?.result === 'open' && this.#plan.perMinute < Infinity) {
      this.#pass(60_000)
      this.#settle()
    }
    assert(!other(), `stands still: a good update is ${other()?.result} for ${other()?.name.id}`)
  }

  #firmware(): Firmware {
    const { random } = this.#site
    const { works, fails, dies } = updates[this.#kind]
    return {
      identification: this.#plan.identification,
      qos: this.#kind !== 'good' && random.chance(0.25) ? 0 : 1,
      habit: random.pick(['acknowledges first', 'answers first', 'reboots'] as const),
      reports: this.#plan.hasReports ? random.pick([0, 0, 1, 5]) : 0,
      fate: random.weighted<Firmware['fate']>([
        [works, 'works'],
        [fails, 'fails'],
        [dies, 'dies'],
      ]),
    }
  }

  /** Returns when the sender has its answer. */
  #send(): string {
    const site = this.#site
    const { identification, failureLimit, maxInProgress, perMinute, answerWithinSeconds, hasReports } = this.#plan
    const { broker } = site.random.pick(site.serving)
    const draft: Partial<CommandDraft> = {
      topic: 'update/%u',
      expectsAnswer: true,
      succeedsIf: 'payload.state == "done"',
      ...(hasReports && { failsIf: 'payload.state == "failed"' }),
      ...(maxInProgress < Infinity && { maxInProgress }),
      ...(identification !== 'correlation' && { answerTopic: 'result/%u' }),
      ...(identification === 'condition' && { answerIf: 'payload.job == 7' }),
      ...(failureLimit < Infinity && { stopAfter: { amount: failureLimit, isPercent: false } }),
      ...(perMinute < Infinity && { devicesPerMinute: perMinute }),
      ...(answerWithinSeconds < Infinity && { answerWithinSeconds }),
    }
    const command = accept(broker, listOf(broker), update, draft)
    this.#checker = new RollOutChecker(site, this.#plan, this.#devices, command)
    let isConfirmed = false
    broker.commands.whenConfirmed(() => (isConfirmed = true))
    site.cluster.until(() => isConfirmed)
    return command.id
  }

  #step(id: string): void {
    const site = this.#site
    const { random } = site
    this.#connect(0.1)
    if (random.chance(0.4)) this.#drop(random.pick(this.#devices))
    if (random.chance(0.3)) this.#poll(random.pick(this.#devices))
    if (this.#hasOperator && random.chance(0.2)) this.#operate(random.pick(['pause', 'resume', 'resume'] as const), id)
    this.#pass(random.below(60))
    site.disturb()
    // The longest pauses let the nodes detect a partition.
    this.#pass(random.below(random.chance(0.1) ? 10_000 : random.pick([50, 200, 1000])))
  }

  #operate(action: 'pause' | 'resume', id: string): void {
    const { serving, random, log } = this.#site
    if (serving.length === 0) return
    const machine = random.pick(serving)
    const { commands } = machine.broker
    const command = commands.get(id)
    if (command === undefined) return
    machine.process.enter(() => {
      const resumed = action === 'resume' ? this.#checker.noteResume(machine) : undefined
      const rejection = commands[action](id)
      log(`the operator asks ${machine.name} to ${action}: ${rejection ?? 'accepted'}`)
      if (rejection !== undefined) return
      if (resumed) return resumed()
      const confirmed = this.#checker.notePause()
      commands.whenConfirmed(() => commands.admissions.confirmPause(command, confirmed))
    })
  }

  #drop(device: UpdatedDevice): void {
    this.#checker.noteClose(device)
    device.drop()
  }

  #connect(probability: number): void {
    this.#site.connect(
      this.#devices.filter(({ canConnect }) => canConnect),
      probability,
    )
  }

  /** Publishes an ordinary message on the topic of the update. */
  #poll(device: UpdatedDevice): void {
    const { serving, random, cluster, nowMs, hasFaults, log } = this.#site
    if (serving.length === 0) return
    const text = `poll-${Math.floor(nowMs)}`
    log(`the backend publishes ${text} for ${device.name}`)
    const { broker, process } = random.pick(serving)
    process.enter(() =>
      broker.inject({ topic: `update/${device.name}`, payload: Buffer.from(text), qos: 1, retain: false }),
    )
    if (!hasFaults) this.#polls.push({ text, device, atMs: cluster.time.now() })
  }

  #pass(ms: number): void {
    const site = this.#site
    for (; ms > 0; ms -= 1000) {
      site.cluster.run(Math.min(ms, 1000))
      this.#checker.checkStates()
    }
    for (const { text, device, atMs } of this.#polls) {
      const isDue = device.isSubscribed && Math.max(atMs, device.subscribedMs) + reactionMs < site.nowMs
      const isOwed = device.subscribedMs < atMs && !device.isDead
      assert(!isDue || !isOwed || device.polls.has(text), `held back: ${device.name} has not got ${text}`)
    }
  }

  /** Waits until the roll-out has gone as far as it may. */
  #settle(): void {
    const site = this.#site
    // A device reports on each connection, and the faults may have lost its answer.
    if (this.#hasFaults) {
      this.#pass(site.calmSinceMs - site.nowMs)
      for (const device of this.#devices) this.#drop(device)
    }
    for (let ms = 0, quietMs = 0; quietMs < 3000; ms += 1000) {
      this.#connect(1)
      this.#pass(1000)
      const absent = this.#devices.find(({ isDead, isSubscribed }) => !isDead && !isSubscribed)
      const problem = absent ? `${absent.name} cannot subscribe` : this.#checker.problem()
      quietMs = problem === undefined && !this.#devices.some(({ isInstalling }) => isInstalling) ? quietMs + 1000 : 0
      assert(problem === undefined || ms < settleMs, problem)
    }
  }
}
