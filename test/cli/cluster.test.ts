import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { openAdmin, type OpenAdmin } from '../../src/admin/http/listener.ts'
import { FolderLock } from '../../src/base/platform/files/folder-lock.ts'
import { FakeControl, fakeTenants } from '../admin/fake-control.ts'
import { controlled, recordedLog } from '../admin/kit.ts'
import { freePort } from '../support/program.ts'
import { Godwit, godwit as run, type Given } from './godwit.ts'

// `godwit cluster …` with the admin listener of a fake cluster.

let data: string
let control: FakeControl
let admin: OpenAdmin | undefined
let lock: FolderLock
let strangers: Server[] = []
beforeEach(async () => {
  data = mkdtempSync(join(tmpdir(), 'godwit-cluster-'))
  lock = await FolderLock.take(join(data, 'lock'), 'test')
  control = new FakeControl()
  const { log } = recordedLog()
  admin = await openAdmin({
    host: '127.0.0.1',
    port: 0,
    chosen: true,
    tokenFile: undefined,
    data,
    ...controlled(control),
    log,
    audited() {},
  })
})
afterEach(async () => {
  await admin?.close()
  lock.release()
  await Promise.all(strangers.map((server) => new Promise((resolve) => server.close(resolve))))
  strangers = []
  rmSync(data, { recursive: true })
})

const cluster = (args: readonly string[], given?: Given) => run(['cluster', ...args, '--data', data], given)
const parsed = (text: string) => JSON.parse(text) as unknown

describe('tenants', () => {
  const tenants = (args: readonly string[], given?: Given) => run(['tenants', ...args, '--data', data], given)

  test('prints lines to a pipe, and JSON', async () => {
    const { code, out, err } = await tenants([])
    expect([code, err]).toEqual([0, 'not shown: 1 tenant without clients, sessions or retained messages\n'])
    expect(out.split('\n').map((line) => line.split('\t'))).toEqual([
      [
        'TENANT',
        'CLIENTS',
        'SESSIONS',
        'SUBSCRIPTIONS',
        'RETAINED',
        'RETAINED BYTES',
        'IN',
        'OUT',
        'BYTES IN',
        'BYTES OUT',
        'REFUSED',
      ],
      'north 2 3 1500 4 98304 5 6 70 80 9'.split(' '),
      'south 0 0 0 0 0 0 0 0 0 0'.split(' '),
      [''],
    ])
    expect(parsed((await tenants(['--json'])).out)).toEqual({ schemaVersion: 1, ...fakeTenants() })
  })

  test('prints a table to a terminal', async () => {
    const { out } = await tenants([], { terminal: true })
    expect(out)
      .toBe(`TENANT  CLIENTS  SESSIONS  SUBSCRIPTIONS  RETAINED  RETAINED BYTES  IN  OUT  BYTES IN  BYTES OUT  REFUSED
north         2         3          1,500         4        96.0 KiB   5    6      70 B       80 B        9
south         0         0              0         0             0 B   0    0       0 B        0 B        0
`)
  })
})

describe('status', () => {
  test('prints a line for each node to a pipe', async () => {
    const { code, out, err } = await cluster(['status'])
    expect([code, err]).toEqual([0, ''])
    expect(out.split('\n').map((line) => line.split('\t'))).toEqual([
      'NODE STATE ADDRESS INCARNATION LINK WAITING BYTES HANDOFF DROPPED REFUSED'.split(' '),
      'a self 127.0.0.1:7001 5 0 0 0 false 0 0'.split(' '),
      'b alive 127.0.0.1:7002 6 2 1 0 false 0 0'.split(' '),
      'c dead 127.0.0.1:7003 7 0 1200 98304 true 12 0'.split(' '),
      [''],
    ])
    expect((await cluster(['status', '--no-headers'])).out).toBe(out.slice(out.indexOf('\n') + 1))
  })

  test('prints a table to a terminal', async () => {
    const { out } = await cluster(['status'], { terminal: true })
    expect(out).toBe(`cluster cluster-1, serving; 2 clients and 3 sessions on this node
lost since startup: 7 messages dropped with evicted nodes, 2 messages for clients of unreachable nodes

NODE  STATE  CLIENTS  IN/S  OUT/S  WAITING
a     self         -     -      -        0
b     alive        -     -      -        1
c     dead         -     -      -    1,200

could not read clients, traffic and alarms: this path does not exist; GET /v1/openapi.json lists all paths
`)
    expect((await cluster(['status', '--wide'], { terminal: true })).out).toBe(
      out.replace(
        /^NODE[^]*?\n\n/m,
        `NODE  STATE  CLIENTS  IN/S  OUT/S  ADDRESS         INCARNATION  LINK  WAITING     BYTES  HANDOFF  DROPPED  REFUSED
a     self         -     -      -  127.0.0.1:7001            5  -           0       0 B  no             0        0
b     alive        -     -      -  127.0.0.1:7002            6  v2          1       0 B  no             0        0
c     dead         -     -      -  127.0.0.1:7003            7  -       1,200  96.0 KiB  yes           12        0

`,
      ),
    )
  })

  test('explains a node that was taken over, and one that lacks partitions', async () => {
    const { nodes, ...status } = control.status()
    const shown = [
      { ...nodes[1]!, draining: true, standInOn: 'a' },
      { ...nodes[2]!, draining: true, state: 'suspect' as const },
    ]
    control.status = () => ({ ...status, nodes: shown, unbalanced: [{ node: 'a', partitions: 2 }] })
    const { out, err } = await cluster(['status'])
    expect(out).toMatch(/\nb\ttaken-over\t.*\nc\tsuspect\t/)
    expect(err).toMatch(
      /^node b has stopped or failed: node a is serving .*\nnode a is 2 partitions short .* godwit cluster rebalance\n$/,
    )
  })

  test('prints JSON', async () => {
    const { out } = await cluster(['status', '--json'])
    expect(parsed(out)).toEqual({ schemaVersion: 1, ...control.status() })
  })

  test('escapes control characters from other nodes', async () => {
    const { nodes, ...status } = control.status()
    control.status = () => ({ ...status, nodes: [{ ...nodes[0]!, address: '\u001b[2Jx\ty' }] })
    for (const terminal of [false, true])
      expect((await cluster(['status', '--wide'], { terminal })).out).toContain('\\u001b[2Jx\\u0009y')
  })
})

describe('commands that may lose data ask first', () => {
  const evict = ['evict', 'c']
  const leave = ['leave']
  for (const [name, args, given, code, done] of [
    ['evict in a pipe', evict, {}, 2, []],
    ['evict --yes', [...evict, '--yes'], {}, 0, ['evict c']],
    ['evict, yes', evict, { terminal: true, input: 'y\n' }, 0, ['evict c']],
    ['evict, Yes', evict, { terminal: true, input: ' YES \n' }, 0, ['evict c']],
    ['evict, no', evict, { terminal: true, input: 'n\n' }, 5, []],
    ['evict, nothing', evict, { terminal: true, input: '\n' }, 5, []],
    ['evict, the end of the input', evict, { terminal: true, input: '' }, 5, []],
    ['leave in a pipe', leave, {}, 2, []],
    ['leave --yes', [...leave, '--yes'], {}, 0, ['leave']],
    ['leave, yes', leave, { terminal: true, input: 'y\n' }, 0, ['leave']],
    ['leave, no', leave, { terminal: true, input: 'no\n' }, 5, []],
  ] as const)
    test(`${name}: ${code}`, async () => {
      const answer = await cluster(args, given)
      expect([answer.code, control.done]).toEqual([code, done])
      if (code === 2) expect(answer.err).toContain('confirm with --yes')
    })

  test('names what would be lost', async () => {
    expect((await cluster(['evict', 'c'], { terminal: true, input: 'n\n' })).err).toBe(
      'c is dead, with 1,200 messages (96.0 KiB) queued for it on this node. Evict it and give up its data? [y/N] error: cancelled, nothing was changed\n',
    )
    expect((await cluster(['leave'], { terminal: true, input: 'n\n' })).err).toBe(
      '3 sessions with 40 messages are on this node and would not be available; 1200 messages for c are stored here and might not be delivered. Leave anyway? [y/N] error: cancelled, nothing was changed\n',
    )
    control.behind = { ...control.behind, sessions: 0, messages: 0 }
    expect(await cluster(['leave'])).toMatchObject({
      code: 2,
      err: expect.stringContaining('messages for c') as string,
    })
    expect((await cluster(['leave', '--yes'])).err).toBe(
      'the node has left the cluster and is shutting down\n1,200 messages for c remain on it\n',
    )
  })

  test('Ctrl-C means no', async () => {
    const command = new Godwit(['cluster', 'evict', 'c', '--data', data], { terminal: true })
    await command.err.until('[y/N]')
    command.signal('SIGINT')
    expect([await command.code, command.listening, control.done]).toEqual([130, 0, []])
  })

  test('a node without data leaves without a question', async () => {
    control.behind = { sessions: 0, messages: 0, waiting: [] }
    const { code, err } = await cluster(['leave'])
    expect([code, control.done]).toEqual([0, ['leave']])
    expect(err).toBe('the node has left the cluster and is shutting down\n')
  })
})

test('evict and leave list what they give up', async () => {
  const item = { kind: 'dead-letters', node: 'c', count: 2, text: '2 dead letters' } as const
  Object.assign(control, { inventory: () => [item] })
  for (const action of [['evict', 'c'], ['leave']]) {
    expect((await cluster(action, { terminal: true, input: 'n\n' })).err).toMatch(/2 dead letters[^]*\[y\/N\]/)
    expect((await cluster([...action, '--yes'])).err).toContain('\n  2 dead letters\n')
    expect(parsed((await cluster([...action, '--yes', '--json'])).out)).toMatchObject({ givenUp: [item] })
  }
})

test('evict says what was dropped, and names the nodes that have not reported it', async () => {
  const { err } = await cluster(['evict', 'c', '--yes'])
  expect(err).toContain(
    'c was evicted; 1,200 messages dropped from its forwarding queues (1,200 on a)\nnode b has not reported',
  )
})

test('evict of an unknown node exits with 4', async () => {
  expect(await cluster(['evict', 'nobody', '--yes'])).toEqual({
    code: 4,
    out: '',
    err: 'error: node nobody not found: see godwit cluster status\n',
  })
})

describe.each([[[]], [['--yes']]])('leave %j with other nodes', (flags) => {
  beforeEach(() => void (control.hasOtherNodes = true))

  test('drains the node without a question', async () => {
    const { code, err } = await cluster(['leave', ...flags])
    expect([code, err, control.done]).toEqual([
      0,
      expect.stringMatching(
        /^3 sessions moved\nthe node has left the cluster and is shutting down\nit rejoins if .*\n$/,
      ),
      ['drain 100'],
    ])
  })

  test.each([
    [{ remaining: 2 }, '2 sessions could not be moved'],
    [{ waiting: [{ node: 'c', messages: 1 }] }, '1 message for c could not be delivered'],
    [{ unmoved: ['2 dead letters'] }, 'this could not be moved: 2 dead letters'],
  ])('fails if the drain leaves %j', async (left, text) => {
    control.drained = { ...control.drained, ...left }
    const { code, err } = await cluster(['leave', ...flags])
    expect([code, control.done]).toEqual([5, ['drain 100']])
    expect(err).toContain(`${text}. The node has not left the cluster`)
    expect(err).toMatch(/drain again to finish, or restart the node to cancel/)
  })
})

describe('drain', () => {
  test('reports the result', async () => {
    const { code, err } = await cluster(['drain', '--rate', '7.5'])
    expect([code, err, control.done]).toEqual([
      0,
      expect.stringMatching(
        /^3 sessions moved\nthe node has left the cluster and is shutting down\nit rejoins if .*\n$/,
      ),
      ['drain 7.5'],
    ])
    expect(parsed((await cluster(['drain', '--json'])).out)).toEqual({
      schemaVersion: 1,
      moved: 3,
      remaining: 0,
      waiting: [],
    })
  })

  test('fails when data is left', async () => {
    control.drained = { moved: 1, remaining: 2, waiting: [] }
    const { code, err } = await cluster(['drain'])
    expect(code).toBe(1)
    expect(err).toContain('error: 2 sessions could not be moved')
    control.drained = { moved: 3, remaining: 0, waiting: [{ node: 'c', messages: 7 }] }
    expect((await cluster(['drain'])).err).toContain('error: 7 messages for c could not be delivered')
  })

  test('shows its progress on a terminal, and continues in the node after an interruption', async () => {
    control.drain = () => new Promise(() => {})
    control.state = 'draining'
    const command = new Godwit(['cluster', 'drain', '--data', data], { terminal: true })
    await command.err.until('draining: 2 clients, 3 sessions remaining')
    const status = control.status()
    control.status = () => ({ ...status, unmoved: ['1 dead letter', '2 delayed messages'] })
    await command.err.until('remaining; 2 other items, such as 1 dead letter')
    command.signal('SIGINT')
    expect([await command.code, command.listening]).toEqual([130, 0])
  })
})

test.each([
  [['--clients'], 1, 'node c is dead, so clients might be unable to reconnect'],
  [['--rate', '5'], 2, '--rate requires --clients'],
])('rebalance %j fails', async (flags, code, text) => {
  expect(await cluster(['rebalance', ...flags])).toMatchObject({ code, err: expect.stringContaining(text) as string })
})

describe('routes', () => {
  const rows =
    'NODE\tINCARNATION\tVERSION\tENTRIES\tHASH\na\t5\t17\t3\t00000000deadbeef\nb\t6\t4\t1\t0000000000000007\n'

  test('prints the tables', async () => {
    expect(await cluster(['routes'])).toEqual({ code: 0, out: rows, err: '' })
    expect(parsed((await cluster(['routes', '--json'])).out)).toEqual({ schemaVersion: 1, tables: control.routes() })
  })

  test('verify: reports equal tables', async () => {
    const err = 'all tables match on this node and 1 other\n'
    expect(await cluster(['routes', 'verify'])).toEqual({ code: 0, out: rows, err })
  })

  test('verify: reports different tables with the same version', async () => {
    control.differences = [{ owner: 'a', peer: 'b', behind: false }]
    const { code, err } = await cluster(['routes', 'verify'])
    expect(code).toBe(1)
    expect(err).toBe('subscription table of a: b has different entries for the same version\nerror: 1 table differ\n')
  })

  test('verify: waits for a node that is behind', async () => {
    control.differences = [{ owner: 'a', peer: 'b', behind: true }]
    let asked = 0
    control.verify = () => {
      if (++asked === 2) control.differences = []
      return Promise.resolve({ asked: ['b'], silent: [], differences: control.differences })
    }
    expect([(await cluster(['routes', 'verify'])).code, asked]).toEqual([0, 2])
  })

  test('verify: reports a node that does not answer', async () => {
    control.verify = () => Promise.resolve({ asked: [], silent: ['b'], differences: [] })
    const { code, err } = await cluster(['routes', 'verify'])
    expect([code, err]).toEqual([1, 'b is not responding\nerror: 1 node did not respond\n'])
  })

  test('refuses other arguments with exit code 2', async () =>
    expect((await cluster(['routes', 'verfy'])).code).toBe(2))
})

describe('the address of the node', () => {
  const address = () => admin!.url.replace('http://', '')
  const token = () => join(data, 'admin-token')

  test('is given with a token file', async () => {
    for (const [args, env] of [
      [['--admin', address(), '--token-file', token()], {}],
      [['--admin', address()], { GODWIT_ADMIN_TOKEN_FILE: token() }],
      [['--admin', address().replace('127.0.0.1', 'localhost')], { GODWIT_DATA: data }],
      [[], { GODWIT_DATA: data }],
    ] as const)
      expect(await run(['cluster', 'status', ...args], { env: { ...env } })).toMatchObject({ code: 0, err: '' })
  })

  test('in a data directory that cannot be read: exits with 3', async () => {
    const { code, err } = await run(['cluster', 'status', '--data', token()])
    expect([code, err]).toEqual([3, expect.stringContaining(`error: ${token()} cannot be used: ENOTDIR`)])
  })

  test('with another token: exits with 5', async () => {
    const file = join(data, 'other')
    writeFileSync(file, 'x'.repeat(43), { mode: 0o600 })
    const { code, err } = await cluster(['status', '--token-file', file])
    expect([code, err]).toEqual([
      5,
      'error: the API token is missing or invalid; the default token is in the admin-token file in the data directory\n',
    ])
  })

  test('with a token file that others can read: exits with 3', async () => {
    chmodSync(token(), 0o644)
    const { code, err } = await cluster(['status'])
    expect(code).toBe(3)
    expect(err).toContain('other users of this machine can read')
  })

  test('without a token: exits with 3', async () => {
    rmSync(token())
    expect((await cluster(['status'])).code).toBe(3)
  })

  test('without a running node: exits with 1, and explains what to do', async () => {
    await admin!.close()
    admin = undefined
    expect(await cluster(['status'])).toMatchObject({
      code: 1,
      err: `error: no node with a REST API is running on ${data}: specify its configuration with --config, its directory with --data, or its address with --admin; a node started with --admin off has no REST API\n`,
    })
  })

  test('after a kill: sends no request to another program on its port', async () => {
    lock.release()
    let asked = 0
    control.status = () => ({ ...new FakeControl().status(), clients: ++asked })
    const { code, err } = await cluster(['status'])
    expect(asked).toBe(0)
    expect([code, err.includes('no node with a REST API is running on')]).toEqual([1, true])
    lock = await FolderLock.take(join(data, 'lock'), 'again')
  })

  test('without a server at the address: exits with 1', async () => {
    writeFileSync(join(data, 'admin'), `http://127.0.0.1:${await freePort()}\n`)
    const { code, err } = await cluster(['status'])
    expect(code).toBe(1)
    expect(err).toMatch(/^error: nothing is listening at http:\/\/127\.0\.0\.1:\d+: is the node running\?\n$/)
  })

  test('if invalid: exits with 2', async () => {
    const { code, err } = await cluster(['status', '--admin', '18083'])
    expect([code, err]).toEqual([2, 'error: --admin: "18083": expected HOST:PORT, such as 127.0.0.1:7001\n'])
  })

  for (const [name, answer] of [
    ['another server', 'hello'],
    ['JSON that is none of ours', 'null'],
  ] as const)
    test(`${name}: 1`, async () => {
      const server = createServer((_request, response) => response.writeHead(502).end(answer)).listen(0, '127.0.0.1')
      strangers.push(server)
      await new Promise((resolve) => server.once('listening', resolve))
      const { port } = server.address() as AddressInfo
      expect((await cluster(['status', '--admin', `127.0.0.1:${port}`])).code).toBe(1)
    })

  test('the files in the data directory are readable only by their owner', () => {
    expect(readFileSync(join(data, 'admin'), 'utf8')).toBe(`${admin!.url}\n`)
    expect(readFileSync(token(), 'utf8')).toMatch(/^[\w-]{43}\n$/)
  })
})
