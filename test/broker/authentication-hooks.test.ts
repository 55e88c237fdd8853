import { beforeEach, describe, expect, test } from 'vitest'
import { Audit } from '../../src/clients/access/audit.ts'
import { Denied, type Hooks } from '../../src/clients/connections/hooks.ts'
import { Reason } from '../../src/base/message/reason.ts'
import { InProcessBroker, type InProcessClient } from '../support/in-process-broker.ts'
import { connectPacket } from '../support/raw.ts'

// The host program decides about log-ins. The broker delays repeated failures and writes the audit log.

let lines: Record<string, unknown>[]
/** The user names for which the hook was called. */
let asked: unknown[]
beforeEach(() => {
  lines = []
  asked = []
})

function start(hooks: Hooks, logIns?: { user: string }): InProcessBroker {
  const write = (line: string) => lines.push(JSON.parse(line) as Record<string, unknown>) > 0
  const identity = { user: logIns?.user ?? '', source: 'users' as const }
  const chain = { authenticate: () => Promise.resolve({ identity }) }
  return new InProcessBroker({
    hooks,
    access: {
      logIns: logIns && { chain, scram: undefined, separate: false },
      audit: new Audit({ write }, () => 'now'),
    },
  })
}

const authenticate: Hooks['authenticate'] = ({ username }, password) => {
  asked.push(username)
  if (username === 'nobody') throw new Denied(Reason.serverBusy, 'the database is away')
  return Buffer.from(password ?? '').toString() === 'right'
}

function attempt(
  server: InProcessBroker,
  username: string | undefined,
  password: string,
  clientId = 'c',
): InProcessClient {
  const shown = { ...(username !== undefined && { username }), password: Buffer.from(password) }
  return server.open().send(connectPacket(5, { clientId, ...shown }))
}

const codes = (client: InProcessClient) =>
  client.takePackets().map((packet) => (packet as { reasonCode?: number }).reasonCode)

describe('authenticate', () => {
  test('delays the next attempt after a refusal, twice as long each time, and only for this client', () => {
    const server = start({ authenticate })
    for (const waitMs of [0, 250, 500, 1000]) {
      const client = attempt(server, 'ann', 'wrong')
      if (waitMs > 0) server.advance(waitMs - 100)
      expect(asked.splice(0), `${waitMs} ms`).toEqual(waitMs === 0 ? ['ann'] : [])
      expect(codes(attempt(server, 'bob', 'right'))).toEqual([0])
      asked = []
      if (waitMs > 0) server.advance(200)
      expect(asked.splice(0)).toEqual(waitMs === 0 ? [] : ['ann'])
      expect([codes(client), client.closed]).toEqual([[Reason.notAuthorized], true])
    }
    expect(server.broker.clients.authentication.counts).toMatchObject({ failing: 1, waited: 3, waiting: 0 })
  })

  test('does not delay a client after its accepted attempt', () => {
    const server = start({ authenticate })
    attempt(server, 'ann', 'wrong')
    const client = attempt(server, 'ann', 'right')
    expect(codes(client)).toEqual([])
    server.advance(400)
    expect(codes(client)).toEqual([0])
    expect(codes(attempt(server, 'ann', 'wrong'))).toEqual([Reason.notAuthorized])
    expect(server.broker.clients.authentication.counts.waited).toBe(1)
  })

  test('an error of the hook does not count as a failure', () => {
    const server = start({ authenticate })
    for (let times = 0; times < 3; times++)
      expect(codes(attempt(server, 'nobody', 'right'))).toEqual([Reason.serverBusy])
    expect(server.broker.clients.authentication.counts).toMatchObject({
      failing: 0,
      waited: 0,
      denied: { busy: 3, 'host-program': 0 },
    })
  })

  test('a timeout does not count as a failure, and the client is told that the server is unavailable', () => {
    const server = start({ authenticate: () => new Promise(() => {}) })
    for (let times = 1; times <= 3; times++) {
      const client = attempt(server, 'ann', 'right')
      server.advance(5200)
      expect([codes(client), client.closed]).toEqual([[Reason.serverUnavailable], true])
      expect(server.broker.clients.authentication.counts).toMatchObject({
        failing: 0,
        waited: 0,
        denied: { busy: times, 'host-program': 0 },
      })
    }
    expect(lines).toMatchObject([{ event: 'log-in-denied', user: 'ann', why: 'the hook timed out' }])
  })

  test('an exception refuses the client, and counts as a failure', async () => {
    for (const authenticate of [
      () => {
        throw new Error('who are you?')
      },
      () => Promise.reject(new TypeError('undefined is no user')),
    ]) {
      const server = start({ authenticate })
      const client = attempt(server, 'ann', 'wrong')
      await expect.poll(() => client.closed).toBe(true)
      expect(server.broker.clients.authentication.counts).toMatchObject({
        failing: 1,
        denied: { busy: 0, 'host-program': 1 },
      })
    }
  })

  test('writes an audit line for each accepted and refused client, with its assigned client id', () => {
    const server = start({ authenticate })
    const client = attempt(server, 'ann', 'right', '')
    attempt(server, 'bob', 'wrong')
    const who = { remote: '192.0.2.1:1', by: 'host-program' }
    const { clientId } = client.connection
    expect(clientId).toMatch(/^auto-/)
    expect(lines).toMatchObject([
      { event: 'log-in', client: clientId, user: 'ann', ...who },
      { event: 'log-in-denied', client: 'c', user: 'bob', ...who },
    ])
  })

  test.each([
    ['by its user name', 'ann'],
    ['by something else', undefined],
  ])('also delays clients that the configuration authenticates, %s', async (_, username) => {
    let good = false
    const server = start({ authenticate: (client) => asked.push(client.username) > 0 && good }, { user: 'ann' })
    const pass = async (ms: number) => {
      if (ms > 0) server.advance(ms)
      await new Promise<void>((done) => void setImmediate(done))
    }
    for (const waitMs of [0, 250, 500, 1000, 2000]) {
      good = waitMs === 2000
      server.open().send(connectPacket(5, { clientId: 'c', ...(username !== undefined && { username }) }))
      if (waitMs > 0) {
        await pass(waitMs - 100)
        expect(asked, `${waitMs} ms`).toEqual([])
      }
      await pass(waitMs > 0 ? 200 : 0)
      expect(asked.splice(0)).toEqual(['ann'])
    }
    expect(server.broker.clients.authentication.counts).toMatchObject({
      failing: 0,
      waited: 4,
      denied: { 'host-program': 4 },
    })
  })

  test('writes one audit line for a client that the configuration has authenticated, with its assigned client id', async () => {
    const server = start({ authenticate: () => true }, { user: 'ann' })
    const client = attempt(server, 'ann', 'right', '')
    await expect.poll(() => client.connection.state).toBe('connected')
    expect(lines).toMatchObject([{ event: 'log-in', client: client.connection.clientId, user: 'ann', by: 'users' }])
    expect(client.connection.clientId).not.toBe('')
  })
})

describe('exchange', () => {
  const exchange: Hooks['exchange'] = (_, { data }) => {
    asked.push(Buffer.from(data ?? '').toString())
    if (String(asked.at(-1)) !== 'right') throw new Denied()
    return { done: true, username: 'ann' }
  }
  const begin = (server: InProcessBroker, data: string) => {
    const properties = { authenticationMethod: 'M', authenticationData: Buffer.from(data) }
    return server.open().send(connectPacket(5, { clientId: 'c', properties }))
  }

  test('delays failed attempts, and logs the authenticated user', () => {
    const server = start({ exchange })
    begin(server, 'wrong')
    const client = begin(server, 'right')
    expect(asked).toEqual(['wrong'])
    server.advance(400)
    expect(codes(client)).toEqual([0])
    expect(lines).toMatchObject([
      { event: 'log-in-denied', by: 'host-program' },
      { event: 'log-in', client: 'c', user: 'ann', by: 'host-program' },
    ])
    expect(server.broker.clients.authentication.counts.waited).toBe(1)
  })
})
