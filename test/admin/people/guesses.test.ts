import { setImmediate as nextTurn } from 'node:timers/promises'
import type { IConnackPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { type Authenticator, userIdentity } from '../../../src/clients/access/identity.ts'
import { Chain } from '../../../src/clients/access/login/chain.ts'
import { PasswordCheck } from '../../../src/clients/access/login/passwords.ts'
import { BasicLogIns } from '../../../src/admin/callers/basic.ts'
import { People } from '../../../src/admin/callers/people.ts'
import { answerMs } from '../../../src/admin/callers/user-records.ts'
import type { AdminProblem } from '../../../src/admin/http/problem.ts'
import { requestLimits } from '../../../src/broker/connect/request-log-ins.ts'
import { digests } from '../../../src/base/platform/passwords/digests.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { SeededRandom } from '../../support/random.ts'
import { connectPacket } from '../../support/raw.ts'

/** A broker with a simulated clock, whose users are in a database. All are admins with the password "pw". */
function company() {
  const database = { isUp: true, groups: ['admins'], queries: 0, checked: [] as string[], running: 0, mostRunning: 0 }
  const lookUp = async () => {
    database.queries++
    await Promise.resolve()
    if (!database.isUp) throw new Error('the database is down')
    return { groups: database.groups, password: { text: 'hash' } }
  }
  const compare = async (password: string): Promise<boolean> => {
    database.checked.push(password)
    database.mostRunning = Math.max(database.mostRunning, ++database.running)
    await nextTurn()
    database.running--
    return password === 'pw'
  }
  const table: Authenticator = {
    source: 'sql',
    lookUp,
    async authenticate({ username, password, turn }) {
      const record = await lookUp()
      const isRight = await turn!.take(() => compare(Buffer.from(password!).toString()))
      return isRight ? { identity: userIdentity(username!, record, 'sql') } : { denied: 'wrong password' }
    },
  }
  const chain = new Chain([table], new PasswordCheck(blockingHasher, digests, new SeededRandom(1)))
  const server = new InProcessBroker({
    access: { logIns: { chain, scram: undefined, separate: false }, audit: undefined },
  })
  const { parts, clients, bans } = server.broker
  const people = new People({
    clock: parts.clock,
    requests: clients.authentication.requests,
    bans: bans.index,
    sources: () => ({ chain, methods: ['sql'], fileUsers: undefined }),
    replacedBy: () => undefined,
  })
  people.groups = new Map([['admins', { scope: 'admin' }]])
  const basic = new BasicLogIns(people, parts.host)
  const ask = (pair: string, remote = '192.0.2.1:1'): Promise<number> =>
    basic.logIn(Buffer.from(pair).toString('base64'), remote).then(
      () => 200,
      ({ status }: AdminProblem) => status,
    )
  /** Advances the clock until the requests are answered. */
  const answered = async (...requests: Promise<number>[]): Promise<number[]> => {
    let statuses: number[] | undefined
    void Promise.all(requests).then((all) => (statuses = all))
    for (;;) {
      for (let turn = 0; turn < 3; turn++) await nextTurn()
      if (statuses) return statuses
      server.advance(100)
    }
  }
  return { database, server, ask, answered }
}

test('guesses are delayed, but hold neither the device with that name nor other addresses', async () => {
  const { database, server, ask, answered } = company()
  expect(await answered(ask('ann:pw'))).toEqual([200])
  const statuses = new Set<number>()
  for (let guess = 0; server.nowMs < 40_000; guess++) statuses.add((await answered(ask(`ann:${guess}`)))[0]!)
  expect([...statuses]).toEqual([401, 429])
  expect(database.checked.length).toBeLessThanOrEqual(10)
  // The remembered password would otherwise confirm a right guess at once.
  expect(await answered(ask('ann:pw'), ask('ann:pw', '192.0.2.2:1'))).toEqual([429, 200])

  const device = server.open().send(connectPacket(5, { clientId: 'new', username: 'ann', password: Buffer.from('pw') }))
  for (let turn = 0; turn < 5; turn++) await nextTurn().then(() => server.runTurns())
  expect((device.takePackets()[0] as IConnackPacket).reasonCode).toBe(0)
  server.advance(30_000)
  expect(await answered(ask('ann:pw'))).toEqual([200])
})

test('requests compute one hash at a time, and few of them wait', async () => {
  const { database, ask, answered } = company()
  const flood = (address: string) => Array.from({ length: 20 }, (_, at) => ask(`user${at}:x`, `${address}:${at}`))
  const [first] = (await answered(...flood('192.0.2.1'), ask('ann:pw', '192.0.2.2:1'))).reverse()
  expect([first, database.checked.length]).toEqual([200, requestLimits.ofAddress + 1])
  const statuses = await answered(...[3, 4, 5, 6].flatMap((host) => flood(`192.0.2.${host}`)))
  expect(statuses.filter((status) => status === 401)).toHaveLength(requestLimits.total)
  expect(database.mostRunning).toBe(1)
})

test('a script causes few queries, sees a change soon, and gets 503 during an outage', async () => {
  const { database, server, ask, answered } = company()
  for (let request = 0; request < 20; request++) expect(await answered(ask('ann:pw'))).toEqual([200])
  expect(database.queries).toBe(2)
  database.isUp = false
  server.advance(answerMs)
  for (let request = 0; request < 10; request++)
    expect(await answered(ask('ann:pw'), ask(`bea:${request}`))).toEqual([503, 503])
  database.isUp = true
  expect([await answered(ask('ann:pw'), ask('bea:pw')), server.nowMs]).toEqual([[200, 200], answerMs])
  database.groups = []
  server.advance(answerMs)
  expect([await answered(ask('ann:pw')), database.checked]).toEqual([[401], ['pw', 'pw']])
})
