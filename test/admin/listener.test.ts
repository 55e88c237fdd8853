import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { openAdmin, type AdminOptions, type OpenAdmin } from '../../src/admin/http/listener.ts'
import type { Route } from '../../src/admin/http/route.ts'
import { healthRoutes } from '../../src/admin/routes/health.ts'
import { FakeControl } from './fake-control.ts'
import { controlled, exchange, recordedLog, requestHead } from './kit.ts'

let data: string
let control: FakeControl
const open: OpenAdmin[] = []
beforeEach(() => {
  data = mkdtempSync(join(tmpdir(), 'godwit-admin-'))
  control = new FakeControl()
})
afterEach(async () => {
  await Promise.all(open.splice(0).map((admin) => admin.close()))
  rmSync(data, { recursive: true })
})

async function opened(options: Partial<AdminOptions> = {}): Promise<OpenAdmin> {
  const { log } = recordedLog()
  const where = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined, data }
  const admin = await openAdmin({ ...where, ...controlled(control), log, audited() {}, ...options })
  open.push(admin)
  return admin
}

const token = (): string => readFileSync(join(data, 'admin-token'), 'utf8').trim()
const portOf = ({ url }: OpenAdmin): number => Number(new URL(url).port)

const said = ({ url }: OpenAdmin, text: string): Promise<string> => exchange(url, text)
const head = ({ url }: OpenAdmin, method: string, path: string, more?: readonly string[]): string =>
  requestHead(url, token(), method, path, more)

const json = 'content-type: application/json'

describe('routes that are loaded on demand', () => {
  const statusOf = async (admin: OpenAdmin, request: string): Promise<string> =>
    (await said(admin, request)).slice(9, 12)

  test('are loaded once, and not for a health check', async () => {
    const loadRoutes = vi.fn(() => setImmediate(controlled(control).routes))
    const admin = await opened({ routes: healthRoutes(control), loadRoutes })
    expect(await statusOf(admin, head(admin, 'GET', '/ready'))).toBe('200')
    expect(loadRoutes).not.toHaveBeenCalled()

    const evict = `${head(admin, 'POST', '/v1/cluster/evict', [json, 'content-length: 12'])}{"node":"c"}`
    const requests = [evict, head(admin, 'GET', '/v1/cluster'), head(admin, 'GET', '/v1/nothing')]
    expect(await Promise.all(requests.map((request) => statusOf(admin, request)))).toEqual(['200', '200', '404'])
    expect(control.done).toEqual(['evict c'])
    expect(loadRoutes).toHaveBeenCalledOnce()
  })

  test('are answered with 503 while they cannot be loaded, and are tried again', async () => {
    const loadRoutes = vi.fn(() => Promise.resolve(controlled(control).routes))
    loadRoutes.mockRejectedValueOnce(new Error('too many open files'))
    const admin = await opened({ routes: healthRoutes(control), loadRoutes })
    expect(await said(admin, head(admin, 'GET', '/v1/cluster'))).toMatch(/^HTTP\/1\.1 503 .*restart the broker/s)
    expect(await statusOf(admin, head(admin, 'GET', '/v1/cluster'))).toBe('200')
  })
})

describe('HTTP', () => {
  test('sends a response', async () => {
    const admin = await opened()
    const answer = await said(admin, head(admin, 'GET', '/v1/cluster'))
    expect(answer).toMatch(/^HTTP\/1\.1 200 OK\r\n/)
    expect(answer).toContain('"schemaVersion":1')
    expect(answer.toLowerCase()).not.toContain('access-control')
  })

  test('reads a chunked body', async () => {
    const admin = await opened()
    const answer = await said(
      admin,
      `${head(admin, 'POST', '/v1/cluster/evict', [json, 'transfer-encoding: chunked'])}6\r\n{"node\r\n6\r\n":"c"}\r\n0\r\n\r\n`,
    )
    expect(answer).toMatch(/^HTTP\/1\.1 200 /)
    expect(control.done).toEqual(['evict c'])
  })

  for (const [name, request, status] of [
    ['no HTTP', () => 'hello\r\n\r\n', 400],
    ['a client of MQTT', () => '\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00', 400],
    ['headers without end', (admin: OpenAdmin) => head(admin, 'GET', '/', [`x: ${'y'.repeat(20_000)}`]), 431],
    [
      'a body that says it is too long',
      (admin: OpenAdmin) => head(admin, 'POST', '/v1/cluster/evict', [json, 'content-length: 65537']),
      413,
    ],
    [
      'the same, and asks first',
      (admin: OpenAdmin) =>
        head(admin, 'POST', '/v1/cluster/evict', [json, 'content-length: 65537', 'expect: 100-continue']),
      413,
    ],
    [
      'a body that does not say so',
      (admin: OpenAdmin) =>
        `${head(admin, 'POST', '/v1/cluster/evict', [json, 'transfer-encoding: chunked'])}10001\r\n${' '.repeat(65_537)}\r\n`,
      413,
    ],
  ] as const)
    test(`${name}: ${status}`, async () => {
      const admin = await opened()
      const answer = await said(admin, request(admin))
      expect(answer).toMatch(new RegExp(`^HTTP/1\\.1 ${status} `))
      expect(answer).toContain('"schemaVersion":1,"error":"malformed"')
      expect(control.done).toEqual([])
    })

  test('finishes pending requests when it closes', async () => {
    let finish: (() => void) | undefined
    let asked: () => void
    const begun = new Promise<void>((resolve) => (asked = resolve))
    control.drain = () => {
      asked()
      return new Promise((resolve) => (finish = () => resolve({ moved: 9, remaining: 0, waiting: [] })))
    }
    const admin = await opened()
    const answer = said(admin, head(admin, 'POST', '/v1/cluster/drain', ['content-length: 0']))
    await begun
    const closed = admin.close()
    finish!()
    expect(await answer).toContain('"moved":9')
    await closed
  })
})

describe('overload', () => {
  const MiB = 1024 * 1024

  /** `POST /slow` is answered after `finish`. */
  async function withSlowRoute(options: Partial<AdminOptions>) {
    const { promise, resolve: finish } = Promise.withResolvers<object>()
    const handle = vi.fn(() => promise)
    const slow = { method: 'POST', path: '/slow', scope: 'operate', bodyBytes: 4 * MiB, handle } as unknown as Route
    const admin = await opened({ routes: [...healthRoutes(control), slow], ...options })
    const post = async (bytes = 2): Promise<string> =>
      said(admin, head(admin, 'POST', '/slow', [json, `content-length: ${bytes}`]) + '{}'.padEnd(bytes))
    const health = (): Promise<string[]> =>
      Promise.all(
        ['/ready', '/readyz?a', '/livez'].map(async (path) => statusIn(await said(admin, head(admin, 'GET', path)))),
      )
    return { admin, handle, post, health, finish: () => finish({}) }
  }
  const statusIn = (answer: string): string => answer.slice(9, 12)
  // The second path has an unknown parameter.
  const healthy = ['200', '400', '200']

  test.each([
    ['no limits', {}, 1000],
    ['128 MiB of memory', { memoryBytes: 128 * MiB }, 256],
    ['few file descriptors', { freeSockets: () => 200 }, 100],
    ['no file descriptors', { freeSockets: () => 0 }, 64],
  ])(
    'with %s, serves requests up to its limit, and then only health checks',
    { tags: ['slow'] },
    async (_, options, limit) => {
      const { admin, handle, post, health, finish } = await withSlowRoute(options)
      const served = Array.from({ length: limit }, () => post())
      await expect.poll(() => handle.mock.calls.length).toBe(limit)
      expect(admin.extraSockets()).toBe(limit - 64)
      for (const answer of await Promise.all([post(), post(MiB)]))
        expect(answer).toMatch(/^HTTP\/1.1 503 .*retry-after: 1.*"error":"overloaded"/s)
      expect(await health()).toEqual(healthy)
      finish()
      expect(new Set((await Promise.all(served)).map(statusIn))).toEqual(new Set(['200']))
      expect([statusIn(await post()), handle.mock.calls.length]).toEqual(['200', limit + 1])
    },
  )

  test('connections without a request give way, with a status', async () => {
    const { admin, post, health, finish } = await withSlowRoute({ freeSockets: () => 0 })
    const oldest = connect(portOf(admin), '127.0.0.1').setEncoding('utf8')
    await once(oldest, 'connect')
    const others = Array.from({ length: 200 }, () => connect(portOf(admin), '127.0.0.1').resume())
    onTestFinished(() => others.forEach((socket) => socket.destroy()))
    expect(statusIn((await oldest.toArray()).join(''))).toBe('503')
    finish()
    expect([await health(), statusIn(await post())]).toEqual([healthy, '200'])
  })

  test('large bodies share a sixteenth of the memory, which a single one may exceed', async () => {
    const { handle, post, finish } = await withSlowRoute({ memoryBytes: 32 * MiB })
    const served = [post(3 * MiB), post(1000)]
    await expect.poll(() => handle.mock.calls.length).toBe(2)
    expect(statusIn(await post(MiB))).toBe('503')
    finish()
    expect([...(await Promise.all(served)), await post(3 * MiB)].map(statusIn)).toEqual(['200', '200', '200'])
  })
})

describe('the port', () => {
  test('uses another one if the default is in use', async () => {
    const first = await opened()
    const second = await opened({ port: portOf(first), chosen: false })
    expect(portOf(second)).not.toBe(portOf(first))
    expect(readFileSync(join(data, 'admin'), 'utf8')).toBe(`${second.url}\n`)
  })

  test('reports an error if a configured one is in use', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    await new Promise((resolve) => server.once('listening', resolve))
    const { port } = server.address() as { port: number }
    await expect(opened({ port })).rejects.toMatchObject({ code: 'EADDRINUSE' })
    await new Promise((resolve) => server.close(resolve))
  })
})

describe('the files', () => {
  test('creates the token once, readable only by the owner; removes the address when it closes', async () => {
    const first = await opened()
    const made = token()
    expect(made).toMatch(/^[\w-]{43}$/)
    for (const name of ['admin', 'admin-token']) expect(statSync(join(data, name)).mode & 0o777).toBe(0o600)
    await first.close()
    expect(readdirSync(data)).toEqual(['admin-token'])
    await opened()
    expect(token()).toBe(made)
    expect(readdirSync(data)).toEqual(['admin', 'admin-token'])
  })

  test('starts and writes a log line if the folder is not writable', async () => {
    mkdirSync(join(data, 'admin'))
    const { log, lines } = recordedLog()
    const admin = await opened({ log })
    const message = expect.stringContaining('cannot write the REST API address to the data directory') as string
    expect(lines).toEqual([expect.objectContaining({ message })])
    expect(await said(admin, head(admin, 'GET', '/cluster'))).toMatch(/^HTTP\/1.1 \d/)
  })

  test('uses a configured token file without a data directory', async () => {
    const tokenFile = join(data, 'token')
    await opened({ tokenFile, data: undefined })
    expect(readdirSync(data)).toEqual(['token'])
  })

  for (const [name, text, mode, why] of [
    ['open to others', 'x'.repeat(43), 0o644, 'other users of this machine can read'],
    ['empty', '', 0o600, 'contains no API token'],
    ['filled with zeros', '\0'.repeat(44), 0o600, 'contains no API token: delete it'],
    ['short', 'secret', 0o600, 'contains no API token'],
    ['two lines', `${'x'.repeat(43)}\n${'y'.repeat(43)}`, 0o600, 'contains no API token'],
  ] as const)
    test(`refuses a token file that is ${name}`, async () => {
      writeFileSync(join(data, 'admin-token'), text, { mode })
      await expect(opened()).rejects.toThrow(why)
      expect(readFileSync(join(data, 'admin-token'), 'utf8')).toBe(text)
    })
})
