import { createHash } from 'node:crypto'
import { generate, type IConnackPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { passwordsAtOnce } from '../../src/clients/access/login/backoff.ts'
import { Chain } from '../../src/clients/access/login/chain.ts'
import { parseHash, type PasswordHash } from '../../src/clients/access/login/password-hash.ts'
import { PasswordAuthenticator, PasswordTable } from '../../src/clients/access/login/passwords.ts'
import type { Limits } from '../../src/clients/limits/limits.ts'
import { checksAtOnce } from '../../src/broker/connect/password-queue.ts'
import { BusyError, type PasswordWork } from '../../src/base/host.ts'
import { Reason } from '../../src/base/message/reason.ts'
import { hashNow } from '../../src/base/platform/passwords/password-work.ts'
import { checkOf } from '../clients/access/kit.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'
import { connectPacket } from '../support/raw.ts'

/** A broker with the users u0, u1 …, whose hashes are computed when the test says so. */
class Fleet {
  readonly server: InProcessBroker
  hashes = 0
  readonly #jobs: (() => void)[] = []
  /** Whether hashes are fast enough for the event loop. */
  hasFastHashes = false

  constructor(users: number, limits: Partial<Limits> = {}) {
    const check = checkOf({
      hash: (work) => this.#hash(work),
      hashAtOnce: (work) => (this.hasFastHashes ? hashNow(work) : undefined),
    })
    const table = new PasswordTable(times(users, (at) => [`u${at}`, { password: hashOf(`salt ${at}`) }] as const))
    const chain = new Chain([new PasswordAuthenticator('users', table, check)], check)
    const access = { logIns: { chain, scram: undefined, separate: false }, audit: undefined }
    this.server = new InProcessBroker({ access, temporaryRefusals: 'code', limits: { connectSeconds: 10, ...limits } })
  }

  /** As `PasswordPool`. */
  #hash(work: PasswordWork): Promise<Uint8Array> {
    if (this.#jobs.length > 256) return Promise.reject(new BusyError('too many'))
    this.hashes++
    return new Promise((resolve) => this.#jobs.push(() => resolve(hashNow(work))))
  }

  connect(username: string, { password = 'right', address = '192.0.2.1', clientId = username } = {}): InProcessClient {
    const packet = connectPacket(5, { clientId, username, password: Buffer.from(password), keepalive: 0 })
    return this.server.open(5, `${address}:1`).send(packet)
  }

  /** Occupies all checks with log-ins of unknown users. */
  async occupy(count = checksAtOnce): Promise<void> {
    times(count, (at) => this.connect(`stranger${at}`))
    await settled()
  }

  /** Completes the hashes that have begun, and ends one turn. */
  async round(): Promise<void> {
    for (const job of this.#jobs.splice(0)) job()
    await settled()
    this.server.runTurns()
  }

  async rounds(count: number): Promise<void> {
    for (let round = 0; round < count; round++) await this.round()
  }

  get online(): number {
    return this.server.broker.sessions.online
  }
}

function hashOf(salt: string): PasswordHash {
  const hash = createHash('sha512').update('right').update(salt).digest('base64')
  return parseHash(`$6$${Buffer.from(salt).toString('base64')}$${hash}`) as PasswordHash
}

/** Runs all callbacks of promises. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

function times<T>(count: number, make: (at: number) => T): T[] {
  return Array.from({ length: count }, (_, at) => make(at))
}

/** The reason code of its CONNACK; undefined: it waits. */
function answerTo(client: InProcessClient): number | undefined {
  return (client.takePackets()[0] as IConnackPacket | undefined)?.reasonCode
}

test(
  '15,000 users get in at their first attempt, however long the hashes take, and need no hash the next time',
  { tags: ['full'] },
  async () => {
    const users = 15_000
    const fleet = new Fleet(users)
    times(users, (at) => fleet.connect(`u${at}`))
    // In all, more than four times the time limit for CONNECT.
    for (let checked = 0; checked < users; checked += checksAtOnce) {
      fleet.server.advance(100)
      await fleet.round()
    }
    expect([fleet.online, fleet.hashes]).toEqual([users, users])
    expect(fleet.server.log).toEqual([
      {
        message: 'authentication attempts are waiting for password verification',
        fields: { waiting: users - 10 * checksAtOnce, addresses: 1 },
      },
    ])
    times(users, (at) => fleet.connect(`u${at}`))
    await fleet.round()
    expect([fleet.server.broker.sessions.counts.takenOver, fleet.hashes]).toEqual([users, users])
  },
)

test('clients of one user share one hash, and few of them are accepted in each turn', async () => {
  const fleet = new Fleet(1)
  times(5 * checksAtOnce, (at) => fleet.connect('u0', { clientId: `c${at}` }))
  for (let round = 1; round <= 5; round++) {
    await fleet.round()
    expect([fleet.online, fleet.hashes]).toEqual([round * checksAtOnce, 1])
  }
})

test('log-ins that arrive in one turn are spread over several', async () => {
  let asked = 0
  const authenticate = () => {
    server.nowMs++
    return Promise.resolve({ identity: { user: `u${asked++}`, source: 'users' as const } })
  }
  const logIns = { chain: { authenticate }, scram: undefined, separate: false }
  const server: InProcessBroker = new InProcessBroker({ access: { logIns, audit: undefined } })
  for (let at = 0; at < 200; at++)
    server.open().connection.data(generate(connectPacket(5, { clientId: `c${at}`, username: 'u' })))
  expect(asked).toBeLessThan(20)
  server.runTurns()
  await settled()
  expect(server.broker.sessions.online).toBe(200)
})

test('a known password does not wait, and another address does not wait behind a guesser', async () => {
  const fleet = new Fleet(2)
  fleet.connect('u0')
  await fleet.round()
  await fleet.occupy(20 * checksAtOnce)
  const [known, other] = [fleet.connect('u0'), fleet.connect('u1', { address: '192.0.2.2' })]
  await fleet.round()
  expect([answerTo(known), answerTo(other)]).toEqual([0, undefined])
  await fleet.round()
  expect(answerTo(other)).toBe(0)
})

test('at the memory limit, the address with the most log-ins gives way', async () => {
  const fleet = new Fleet(1, { bytesBeforeConnectTotal: 4200 * 10 })
  await fleet.occupy()
  const guesses = times(12, (at) => fleet.connect(`guess${at}`))
  await settled()
  const other = fleet.connect('u0', { address: '192.0.2.2' })
  await fleet.rounds(2)
  const [busy, wrong] = [Reason.serverBusy, Reason.badUserNameOrPassword]
  expect(guesses.map(answerTo)).toEqual([busy, ...times(9, () => wrong), busy, busy])
  expect(answerTo(other)).toBe(0)
})

test('counts a large CONNECT, and the bytes that a client sends while it waits', async () => {
  const fleet = new Fleet(3, { bytesBeforeConnectTotal: 20_000 })
  await fleet.occupy()
  const large = fleet.connect('u0', { password: 'x'.repeat(20_000) })
  const [eager, modest] = [fleet.connect('u1').publish('t', 'x'.repeat(20_000)), fleet.connect('u2')]
  fleet.server.advance(1200)
  await fleet.rounds(2)
  expect([large, eager, modest].map(answerTo)).toEqual([Reason.serverBusy, Reason.serverBusy, 0])
})

test('a client that leaves costs no hash and no log line, unless it has sent further packets', async () => {
  const fleet = new Fleet(2)
  await fleet.occupy()
  fleet.connect('u0').close()
  fleet.connect('u1').publish('t', 'last', { retain: true }).close()
  await fleet.rounds(2)
  expect(fleet.hashes).toBe(checksAtOnce + 1)
  expect(fleet.server.broker.retained.get('t')).toBeDefined()
  expect(fleet.server.broker.connections).toBe(0)
  expect(fleet.server.log.filter(({ fields }) => fields.client === 'u0')).toEqual([])
})

test('guesses that were sent together wait after the first failures', async () => {
  const fleet = new Fleet(1)
  const guesses = times(3 * passwordsAtOnce, (at) => fleet.connect('u0', { password: `guess ${at}` }))
  await fleet.rounds(3)
  expect(fleet.hashes).toBe(passwordsAtOnce)
  expect(guesses.filter((guess) => answerTo(guess) !== undefined)).toHaveLength(passwordsAtOnce)
})

test('with a fast hash, only a right password is answered without the queue', async () => {
  const fleet = new Fleet(2)
  fleet.hasFastHashes = true
  await fleet.occupy()
  const clients = [fleet.connect('u0'), fleet.connect('u1', { password: 'guess' }), fleet.connect('unknown')]
  expect(fleet.online).toBe(1)
  await settled()
  expect(clients.map(answerTo)).toEqual([0, undefined, undefined])
  await fleet.rounds(2)
  expect(clients.slice(1).map(answerTo)).toEqual(times(2, () => Reason.badUserNameOrPassword))
  expect(fleet.hashes).toBe(checksAtOnce + 2)
})

test.for(['the cache', 'a fast hash'])('%s does not answer a guesser who leaves before the check', async (what) => {
  const fleet = new Fleet(1)
  fleet.hasFastHashes = what === 'a fast hash'
  fleet.connect('u0')
  await fleet.round()
  await fleet.occupy(3 * checksAtOnce)
  fleet.connect('u0', { password: 'guess' }).close()
  const [next, owner] = [fleet.connect('u0'), fleet.connect('u0', { address: '192.0.2.2', clientId: 'own' })]
  await fleet.round()
  expect([answerTo(next), answerTo(owner)]).toEqual([undefined, 0])
  await fleet.rounds(3)
  expect(answerTo(next)).toBe(0)
})

test('the check of another password does not open the cache for a guesser', async () => {
  const fleet = new Fleet(1)
  fleet.connect('u0')
  await fleet.round()
  await fleet.occupy()
  fleet.connect('u0', { password: 'guess', clientId: 'a' }).close()
  const honest = fleet.connect('u0', { clientId: 'b' })
  await fleet.occupy(3 * checksAtOnce)
  await fleet.rounds(2)
  const next = fleet.connect('u0', { clientId: 'c' })
  await settled()
  expect([answerTo(honest), answerTo(next)]).toEqual([0, undefined])
})

test('the time limit for CONNECT applies again when the check has begun', async () => {
  const fleet = new Fleet(1)
  await fleet.occupy()
  const client = fleet.connect('u0')
  fleet.server.advance(30_000)
  await fleet.round()
  fleet.server.advance(9000)
  expect(answerTo(client)).toBeUndefined()
  fleet.server.advance(4000)
  expect(answerTo(client)).toBe(Reason.serverUnavailable)
})
