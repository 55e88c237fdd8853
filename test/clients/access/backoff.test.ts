import { expect, test } from 'vitest'
import { type Attempt, Attempts, type Claim } from '../../../src/clients/access/login/attempt.ts'
import { Backoff } from '../../../src/clients/access/login/backoff.ts'
import { SeededRandom } from '../../support/random.ts'

const attempts = new Attempts(new SeededRandom(1))

function attemptOf(password: string, more: Partial<Claim> = {}): Attempt {
  const claim = { address: '192.0.2.1', authName: undefined, user: 'anna', clientId: 'c' }
  return attempts.of({ ...claim, password: Buffer.from(password), ...more })
}

/** Fails as soon as it may. @returns the delay of each attempt */
function failInTurn(backoff: Backoff, all: readonly Attempt[]): number[] {
  let nowMs = 0
  return all.map((attempt) => {
    const line = backoff.lineOf(attempt)
    const ownMs = backoff.arrived(attempt, nowMs)
    const waitMs = Math.max(ownMs, line === undefined ? 0 : backoff.closedMs(line, nowMs))
    nowMs += waitMs
    backoff.failed(line, attempt, nowMs)
    return waitMs
  })
}

const doubling = [0, 250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]

test.each<[string, (at: number) => Attempt, number[], boolean]>([
  ['new passwords', (at) => attemptOf(`p${at}`), doubling, true],
  ['new passwords with new client ids', (at) => attemptOf(`p${at}`, { clientId: `c${at}` }), doubling, true],
  ['proofs with new client ids', (at) => attemptOf('', { password: 'proof', clientId: `c${at}` }), doubling, true],
  ['proofs of one device', () => attemptOf('', { password: 'proof' }), doubling, false],
  ['one password', () => attemptOf('old'), doubling, false],
  ['no password', () => attemptOf('', { password: undefined }), doubling, false],
  ['one password with new ids', (at) => attemptOf('old', { clientId: `c${at}` }), [0, 250, 250, 250], false],
  ['new tokens', (at) => attemptOf(`eyJ${at}.a.b`), [0, 0, 0, 0], false],
])('delays after %s', (_, make, waits, delaysOthers) => {
  const backoff = new Backoff()
  const all = waits.map((_, at) => make(at))
  expect(failInTurn(backoff, all)).toEqual(waits)
  const endMs = waits.reduce((sum, ms) => sum + ms)
  expect(backoff.closedMs(make(0).pair, endMs)).toBe(delaysOthers ? 30_000 : 0)
})

test.each([
  ['192.0.2.1', 'anna', 250],
  ['192.0.2.1', 'berta', 0],
  ['192.0.2.2', 'anna', 0],
  ['192.0.2', '.1anna', 0],
  ['', '192.0.2.1anna', 0],
  ['__proto__', 'constructor', 0],
] as const)('counts failures by address and user: %s %s', (address, user, waitMs) => {
  const backoff = new Backoff()
  failInTurn(backoff, [attemptOf('wrong')])
  const attempt = attemptOf('wrong', { address, user })
  expect([backoff.closedMs(attempt.pair, 0), backoff.arrived(attempt, 0)]).toEqual([waitMs, waitMs])
})

test('the fingerprint of a password differs in each process', () => {
  const claim = { address: 'a', authName: undefined, user: 'anna', clientId: 'c', password: Buffer.from('x') }
  const [here, there] = [attempts.of(claim), new Attempts(new SeededRandom(2)).of(claim)]
  expect(here.secret).not.toBe(there.secret)
  expect(here.device).toBe(there.device)
})

test('limits the table, counts dropped entries and removes old ones', () => {
  const backoff = new Backoff(100)
  const pairOf = (user: string): string => attemptOf('', { user }).pair
  for (let i = 0; i < 150; i++) backoff.failed(pairOf(`u${i}`), attemptOf('x', { user: `u${i}` }), i)
  expect([backoff.size, backoff.dropped]).toEqual([100, 50])
  // The most recently used entries are kept.
  expect([backoff.closedMs(pairOf('u149'), 149), backoff.closedMs(pairOf('u49'), 149)]).toEqual([250, 0])
  for (let i = 0; i < 100; i++) backoff.failed(pairOf('anna'), attemptOf(`p${i}`), 700_000 + i)
  expect([backoff.size, backoff.dropped]).toEqual([1, 50])
})
