import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, onTestFailed } from 'vitest'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { Node } from '../../support/cluster.ts'
import { DefaultFleet } from '../../support/default-fleet.ts'
import { freePort, main, type Program, run, temporary } from '../../support/program.ts'

/** The time in which a person changes to the next machine. It is part of the procedure, and no result depends on it. */
export const pause = (): Promise<void> => delay(3000)

/** A node with a configuration file of its own. */
export class Machine extends Node {
  readonly file = `${this.data}.yaml`
  readonly programs: Program[] = []
  #settings: object = {}
  readonly #prefixes: string[] = []

  override start(): Promise<void> {
    const started = super.start()
    this.programs.push(this.program)
    return started
  }

  /** Replaces keys at the top level of the file. */
  edit(changes: object): void {
    this.#settings = { ...this.#settings, ...changes }
    writeFileSync(this.file, JSON.stringify(this.#settings))
  }

  /** Adds a rule for the topics below each prefix to the file. */
  allow(...prefixes: string[]): void {
    this.#prefixes.push(...prefixes)
    const rule = { effect: 'allow', who: 'everybody', actions: ['publish', 'retain', 'subscribe', 'receive'] }
    this.edit({ permissions: this.#prefixes.map((prefix) => ({ ...rule, topics: [`${prefix}/#`] })) })
  }

  /** Runs a command of the installed release, which must succeed. @returns what it prints */
  async godwit(...words: string[]): Promise<string> {
    const { code, out, err } = await this.#command(words)
    expect(code, `godwit ${words.join(' ')} on ${this.name}: ${out}${err}`).toBe(0)
    return out.trim()
  }

  /** Runs a command that must fail with this message. @returns the match */
  async expectFailure(message: RegExp, ...words: string[]): Promise<RegExpExecArray> {
    const { code, out, err } = await this.#command(words)
    expect(code, `godwit ${words.join(' ')} on ${this.name}: ${out}${err}`).not.toBe(0)
    expect(err).toMatch(message)
    return message.exec(err)!
  }

  async expectFailedStart(message: RegExp): Promise<void> {
    await expect(this.start()).rejects.toThrow(message)
  }

  /**
   * Waits until `godwit check alarms` fails with the alarm, and corrects the mistake. The alarm must then end, which shows that
   * the mistake was its cause.
   */
  async expectAlarm(alarm: RegExp, correct: () => Promise<unknown>): Promise<void> {
    const check = async (): Promise<string> => {
      const { code, out, err } = await this.#command(['check', 'alarms'])
      // Exit code 3 means that the alarms are unknown, which must not count as their end.
      expect([0, 1, 2], out + err).toContain(code)
      return code === 0 ? '' : out
    }
    await expect.poll(check, { interval: 3000 }).toMatch(alarm)
    await correct()
    await expect.poll(check, { interval: 3000 }).not.toMatch(alarm)
  }

  #command(words: readonly string[]): ReturnType<typeof run> {
    return run(process.execPath, [this.main, ...words], { env: { GODWIT_DATA: this.data, GODWIT_CONFIG: this.file } })
  }

  async loseWithDisk(): Promise<void> {
    await this.kill()
    rmSync(this.data, { recursive: true })
  }
}

/** The machines of a cluster, and the steps that the procedures of the manual share. */
export class Site {
  readonly directory = join(temporary(), 'cluster')
  machines: Machine[] = []
  readonly #outdated: string | undefined
  #settings: object = {}

  /** @param outdated the machine whose file lacks the newest rule */
  constructor(outdated: string | undefined) {
    this.#outdated = outdated
  }

  async updateOlderFile(): Promise<void> {
    const machine = this.machines.find(({ name }) => name === this.#outdated)
    machine?.allow('planned')
    await machine?.godwit('config', 'reload')
  }

  async start(settings: object, release: string = main): Promise<[Machine, Machine, Machine]> {
    this.#settings = settings
    await initCluster(this.directory)
    const machines: [Machine, Machine, Machine] = [await this.add('a'), await this.add('b'), await this.add('c')]
    for (const machine of machines) {
      machine.main = release
      machine.seeds = machines.map(({ linkAddress }) => linkAddress)
    }
    await Promise.all(machines.map((machine) => machine.start()))
    await this.untilAlive()
    return machines
  }

  /** Prepares a machine, which joins the first one when it starts. By default, it has the site's cluster directory. */
  async add(name: string, { token, copy }: { token?: string; copy?: string } = {}): Promise<Machine> {
    const data = join(temporary(), name)
    const ports = { link: await freePort(), client: await freePort() }
    const flags = ['-c', `${data}.yaml`, ...(token === undefined ? [] : ['--join-token', token])]
    const directory = token === undefined ? (copy ?? this.directory) : undefined
    const machine = new Machine(name, { host: '127.0.0.1', commandPrefix: [] }, ports, data, directory, flags, {})
    machine.seeds = this.machines.slice(0, 1).map(({ linkAddress }) => linkAddress)
    machine.edit(this.#settings)
    machine.allow('sensors', 'load', '$queue', ...(name === this.#outdated ? [] : ['planned']))
    this.machines.push(machine)
    onTestFailed(() => {
      for (const { err } of machine.programs) process.stderr.write(`A run of node ${name}:\n${err.text}`)
    })
    return machine
  }

  remove(machine: Machine): void {
    this.machines = this.machines.filter((other) => other !== machine)
  }

  /** @param machines those behind the load balancer; by default all, including later ones */
  startFleet(prefix = 'sensors', machines?: readonly Machine[]): Promise<DefaultFleet> {
    return DefaultFleet.start(() => (machines ?? this.machines).map(({ ports }) => ports.client), prefix)
  }

  async inTurn(step: (machine: Machine) => Promise<unknown>): Promise<void> {
    for (const machine of this.machines) {
      await step(machine)
      await pause()
    }
  }

  async restart(machine: Machine, whileStopped?: () => unknown): Promise<void> {
    await machine.stop()
    await Promise.all([whileStopped?.(), pause()])
    await this.join(machine)
  }

  async join(machine: Machine): Promise<void> {
    await machine.start()
    await this.untilAlive()
  }

  /** A person does not wait for one start before going to the next machine. */
  async startAll(): Promise<void> {
    await Promise.all(
      this.machines.map(async (machine, at) => {
        for (let earlier = 0; earlier < at; earlier++) await pause()
        await machine.start()
      }),
    )
    await this.untilAlive()
  }

  /** Waits until `godwit cluster status` on each machine would show the others as `alive`. */
  async untilAlive(): Promise<void> {
    for (const machine of this.machines)
      await machine.until('connected to all', ({ nodes }) =>
        this.machines.every(({ name }) =>
          nodes.some(({ node, state, standInOn }) => node === name && ['self', 'alive'].includes(state) && !standInOn),
        ),
      )
  }

  async untilReplicating(): Promise<void> {
    const copies = async (): Promise<string[] | null> =>
      (await this.machines[0]!.godwit('replica', 'status')).match(/\breplicating\b/g)
    await expect.poll(copies, { interval: 1000 }).toHaveLength(this.machines.length)
  }
}
