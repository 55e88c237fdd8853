import type { IConnackPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { Denied, type Hooks } from '../../src/clients/connections/hooks.ts'
import type { Credentials } from '../../src/clients/access/identity.ts'
import { passwordsAtOnce, refunds } from '../../src/clients/access/login/backoff.ts'
import type { LogIn } from '../../src/clients/access/login/chain.ts'
import { earlyFailures } from '../../src/clients/access/login/early-checks.ts'
import { maxWaitMs } from '../../src/broker/connect/log-in-delays.ts'
import { Reason } from '../../src/base/message/reason.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'
import { connectPacket } from '../support/raw.ts'
import { everyNth } from '../support/selection.ts'

/** What checks the passwords. With `exchange` the broker cannot compare them, as with SCRAM. */
const sources = ['chain', 'hook', 'chain and hook', 'exchange'] as const
type Source = (typeof sources)[number]

interface Habits {
  readonly clientId: (attempt: number) => string
  readonly password: (attempt: number) => string
  /** How long it waits for CONNACK, and how long after an attempt it begins the next one. */
  readonly patienceMs?: number
  readonly pauseMs?: number
}

/** Devices with one user and one address. The right password is accepted at once, and another one takes 200 ms. */
class Home {
  server: InProcessBroker
  /** The different wrong passwords that were checked. */
  readonly guesses = new Set<string>()
  readonly #store = new MemoryStore()
  readonly #source: Source
  #steps: (() => void)[] = []

  constructor(source: Source) {
    this.#source = source
    this.server = this.#start()
  }

  restart(): void {
    this.#steps = []
    this.server = this.#start()
  }

  /** @returns the reason code of CONNACK, once it has come */
  connect(clientId: string, password: string): { client: InProcessClient; code: () => number | undefined } {
    const secret = Buffer.from(password)
    const properties = { authenticationMethod: 'M', authenticationData: secret }
    const shown = this.#source === 'exchange' ? { properties } : { password: secret }
    const client = this.server.open().send(connectPacket(5, { clientId, username: 'mqtt', ...shown }))
    let code: number | undefined
    return { client, code: () => (code ??= (client.takePackets()[0] as IConnackPacket | undefined)?.reasonCode) }
  }

  /** Connects all at once, and disconnects them after `ms`. @returns the different answers */
  async logIn(clientIds: readonly string[], ms = 300, password = 'right'): Promise<(number | undefined)[]> {
    const attempts = clientIds.map((clientId) => this.connect(clientId, password))
    await this.run(ms)
    const codes = new Set(attempts.map(({ code }) => code()))
    for (const { client } of attempts) client.close()
    return [...codes]
  }

  /** Adds a client that connects again and again. */
  keepTrying({ clientId, password, patienceMs = Infinity, pauseMs = 0 }: Habits): void {
    let [count, nextMs, giveUpMs] = [0, 0, 0]
    let attempt: ReturnType<Home['connect']> | undefined
    this.#steps.push(() => {
      const { nowMs } = this.server
      if (attempt && (attempt.code() !== undefined || nowMs >= giveUpMs)) {
        attempt.client.close()
        attempt = undefined
        nextMs = nowMs + pauseMs
      }
      if (attempt || nowMs < nextMs) return
      attempt = this.connect(clientId(count), password(count++))
      giveUpMs = nowMs + patienceMs
    })
  }

  async run(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 100) {
      for (const step of this.#steps) step()
      await new Promise(setImmediate)
      this.server.advance(100)
      await new Promise(setImmediate)
    }
  }

  #check(password: Uint8Array | undefined): Promise<boolean> {
    const text = Buffer.from(password ?? '').toString()
    if (text === 'right') return Promise.resolve(true)
    this.guesses.add(text)
    return new Promise((resolve) => this.server.broker.parts.wheel.at(this.server.nowMs + 200, () => resolve(false)))
  }

  #start(): InProcessBroker {
    const source = this.#source
    const authenticate = async ({ password }: Credentials): Promise<LogIn> =>
      source !== 'chain' || (await this.#check(password))
        ? { identity: { user: 'mqtt', source: 'users' } }
        : { denied: 'wrong password', by: 'users' }
    const hooks: Hooks = {
      ...(source.endsWith('hook') && { authenticate: (_, password) => this.#check(password) }),
      exchange: async (_, { data }) => {
        if (await this.#check(data)) return { done: true }
        throw new Denied()
      },
    }
    const logIns = { chain: { authenticate }, scram: undefined, separate: false }
    const access = { logIns: source.startsWith('chain') ? logIns : undefined, audit: undefined }
    return new InProcessBroker({ access, hooks, store: this.#store })
  }
}

const ids = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const tasmota = { patienceMs: 4000, pauseMs: 5000 }
const guesser: Habits = { clientId: (at) => `guesser${at}`, password: (at) => `guess ${at}` }
const minuteMs = 60_000
/** A guesser who waits for each answer: eight guesses until the delay is 30 s, and then two a minute. */
const inTurn = (minutes: number): number => 8 + 2 * minutes

function addForgotten(home: Home, count: number): void {
  for (const id of ids('attic', count)) home.keepTrying({ clientId: () => id, password: () => `old ${id}`, ...tasmota })
}

describe.each(sources)('with %s', (source) => {
  const options = { tags: source === 'chain' ? [] : ['slow'] }

  test('known devices get in at once beside old passwords and a guesser, also after a restart', options, async () => {
    const home = new Home(source)
    const devices = [...ids('plug', 200), '']
    expect(await home.logIn(devices, 2000)).toEqual([0])
    for (const isRestarted of [false, true]) {
      if (isRestarted) home.restart()
      addForgotten(home, 20)
      home.keepTrying(guesser)
      for (const ms of [100, 1000, 20_000]) {
        await home.run(ms)
        expect(await home.logIn(devices, 100)).toEqual([0])
      }
    }
  })

  test.each([1, 5])('a new client id gets in beside %i devices with old passwords', async (count) => {
    const home = new Home(source)
    addForgotten(home, count)
    await home.run(40_000)
    for (const id of ids('random', 5)) expect(await home.logIn([id], 3000)).toEqual([0])
  })

  const guessers: [string, number, Partial<Habits>, number][] = [
    ['with one client id', 1, { clientId: () => 'guesser' }, inTurn(3)],
    ['with new client ids', 1, {}, inTurn(3)],
    ['who does not wait', 1, { patienceMs: 100 }, inTurn(3)],
    ['with 50 connections', 50, {}, passwordsAtOnce + 2 * 3],
    // The first guess ends the early checks. After each log-in of the device, the pause before the next one doubles.
    ['with the id of a device that logs in often', 1, { clientId: () => 'busy', patienceMs: 300 }, inTurn(3) + 8],
    ['with the ids of 20 known devices', 1, { clientId: (at) => `plug${at % 20}`, patienceMs: 300 }, inTurn(3) + 20],
  ]
  const selected = everyNth(guessers, 3, sources.indexOf(source))
  test.each(selected)('a guesser %s stays slow while others log in', options, async (_, connections, habits, most) => {
    const home = new Home(source)
    await home.logIn(['busy', ...ids('plug', 20)])
    home.keepTrying({ clientId: () => 'busy', password: () => 'right', pauseMs: 500 })
    home.keepTrying({ clientId: (at) => `random${at}`, password: () => 'right', pauseMs: 500 })
    for (const id of ids('c', connections))
      home.keepTrying({ clientId: (at) => `${id} ${at}`, password: (at) => `${id} ${at}`, ...habits })
    await home.run(3 * minuteMs)
    expect(home.guesses.size).toBeGreaterThan(8)
    // Proofs have two lines.
    expect(home.guesses.size).toBeLessThanOrEqual(most + (source === 'exchange' ? inTurn(3) : 0))
  })

  test('the time of an answer reveals neither a right guess nor a known client id', async () => {
    const answeredAt = async (clientId: string, password: string): Promise<number> => {
      const home = new Home(source)
      await home.logIn(['plug'])
      for (const at of [0, 1, 2, 3]) await home.logIn([`guesser${at}`], 1500, `guess ${at}`)
      const sinceMs = home.server.nowMs
      const { code } = home.connect(clientId, password)
      while (code() === undefined) await home.run(100)
      return home.server.nowMs - sinceMs
    }
    const deniedMs = await answeredAt('unknown', 'wrong')
    expect(await answeredAt('unknown', 'right')).toBeGreaterThanOrEqual(700)
    // A check that ends between two ticks is answered at the next one. Here it ends at a tick.
    expect([0, 100]).toContain(deniedMs - (await answeredAt('plug', 'wrong')))
  })
})

test('a new client id gets in soon after a restart, beside 30 devices with old passwords', async () => {
  const home = new Home('chain')
  addForgotten(home, 30)
  await home.run(30_000)
  for (const id of ids('random', 5)) expect(await home.logIn([id], 3000)).toEqual([0])
})

test('a device that is given the right password gets in at once', async () => {
  const home = new Home('chain')
  addForgotten(home, 3)
  await home.run(2 * minuteMs)
  expect(await home.logIn(['attic0'])).toEqual([0])
})

test('a known device that is given the right password gets in at once beside a guesser', async () => {
  const home = new Home('chain')
  await home.logIn(['plug'])
  home.keepTrying(guesser)
  await home.run(35_000)
  for (let tries = 0; tries < 3; tries++) await home.logIn(['plug'], 4000, 'old')
  expect(await home.logIn(['plug'])).toEqual([0])
})

test('a guesser who repeats each password gains a limited number of guesses', async () => {
  const home = new Home('chain')
  home.keepTrying({ ...guesser, password: (at) => `guess ${at >> 1}` })
  await home.run(5 * minuteMs)
  expect(home.guesses.size).toBeGreaterThan(refunds.max)
  expect(home.guesses.size).toBeLessThanOrEqual(refunds.max + 1 + inTurn(5))
})

test('a guesser who knows a thousand client ids gains a limited number of guesses', async () => {
  const home = new Home('chain')
  const devices = ids('plug', 1000)
  await home.logIn(devices)
  for (const id of devices) home.connect(id, `guess ${id}`)
  await home.run(1000)
  expect(home.guesses.size).toBe(passwordsAtOnce + earlyFailures.max)
})

test('a guesser cannot tell the old password of a device from other passwords', async () => {
  const home = new Home('chain')
  await home.logIn(['attic'], 300, 'old')
  home.keepTrying(guesser)
  await home.run(35_000)
  expect(await home.logIn(['spy'], 10_000, 'old')).toEqual([undefined])
})

test('a log-in that has waited too long is refused as busy, and nothing is left of it', async () => {
  const home = new Home('chain')
  const attempts = ids('guess', 30).map((id) => home.connect(id, id))
  await home.run(maxWaitMs + 500)
  const busy = attempts.filter(({ code }) => code() === Reason.serverBusy)
  expect(busy).toHaveLength(30 - passwordsAtOnce - 2)
  expect(home.server.broker.clients.authentication.counts.waiting).toBe(0)
  expect(await home.logIn(['new'], 30_000)).toEqual([0])
})
