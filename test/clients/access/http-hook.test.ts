import { describe, expect, test } from 'vitest'
import { HttpHook, type HttpHookSettings } from '../../../src/clients/access/login/http-hook.ts'
import type { Credentials } from '../../../src/clients/access/identity.ts'
import { digests } from '../../../src/base/platform/passwords/digests.ts'
import { SeededRandom } from '../../support/random.ts'
import { credentialsOf } from './kit.ts'

interface Posted {
  readonly question: unknown
  answer(body: unknown, status?: number): void
  fail(fault: Error): void
}

/** An authentication service whose answers the test controls. */
class FakeService {
  readonly posted: Posted[] = []
  readonly warnings: object[] = []
  nowMs = 1000
  wallMs = 1_800_000_000_000
  readonly hook: HttpHook

  constructor(settings: Partial<HttpHookSettings> = {}) {
    const service = {
      post: (json: string) =>
        new Promise<{ status: number; body: Uint8Array }>((resolve, reject) => {
          this.posted.push({
            question: JSON.parse(json),
            answer: (body, status = 200) =>
              resolve({ status, body: Buffer.from(typeof body === 'string' ? body : JSON.stringify(body)) }),
            fail: reject,
          })
        }),
    }
    const clock = { now: () => this.nowMs, wall: () => this.wallMs }
    const given = { concurrency: 2, waiting: 2, cacheSeconds: 10, cacheEntries: 3, ...settings }
    const log = { warn: (fields: object) => void this.warnings.push(fields) }
    this.hook = new HttpHook(service, digests, { clock, log, random: new SeededRandom(1) }, given)
  }

  async ask(credentials: Credentials, body?: unknown, status?: number): Promise<unknown> {
    const before = this.posted.length
    const answer = Promise.resolve(this.hook.authenticate(credentials))
    if (body !== undefined && this.posted.length > before) this.posted.at(-1)!.answer(body, status)
    return answer
  }
}

test('the request', async () => {
  const service = new FakeService()
  await service.ask(credentialsOf('anna', 'pä ss'), { result: 'deny' })
  await service.ask(credentialsOf(undefined, undefined, { remote: '[2001:db8::1]:7', protocol: 'wss' }), {
    result: 'deny',
  })
  expect(service.posted.map(({ question }) => question)).toEqual([
    { clientId: 'c1', user: 'anna', password: 'pä ss', remote: '192.0.2.7', protocol: 'tcp' },
    { clientId: 'c1', remote: '[2001:db8::1]', protocol: 'wss' },
  ])
})

describe('auth.http.body', () => {
  const serviceWith = (body: object): FakeService => new FakeService({ body: JSON.stringify(body) })

  test.each(['p", "admin": "1', '\\', '\\"', '${username}', "$& $' $1", '\n\0\u2028', '123', 'true', 'ü🔑'])(
    'the password %j stays one string',
    async (password) => {
      const service = serviceWith({ name: '${username}', secret: '${password}', in: { list: ['\\${password}"', 7] } })
      await service.ask(credentialsOf('anna', password), { result: 'deny' })
      expect(service.posted[0]!.question).toEqual({
        name: 'anna',
        secret: password,
        in: { list: [`\\${password}"`, 7] },
      })
    },
  )

  test.each([
    [true, 'm-1|CN=m-1'],
    [false, '|'],
  ])('a certificate counts only if it is verified: %s', async (authorized, names) => {
    const service = serviceWith({
      all: '${username}|${clientid}|${peerhost}|${peerport}|${cert_common_name}|${cert_subject}',
    })
    const certificate = { authorized, subject: { CN: 'm-1' } } as never
    await service.ask(credentialsOf(undefined, undefined, { remote: '[2001:db8::1]:7', certificate }), {
      result: 'deny',
    })
    expect(service.posted[0]!.question).toEqual({ all: `|c1|2001:db8::1|7|${names}` })
  })

  test('the cache separates users that the body does not name, and ports that it does', async () => {
    const service = serviceWith({ token: '${password}', port: '${peerport}' })
    for (const [user, port] of [
      ['anna', 1],
      ['anna', 1],
      ['ben', 1],
      ['ben', 2],
    ] as const) {
      const credentials = credentialsOf(user, 'token', { remote: `192.0.2.7:${port}` })
      expect(await service.ask(credentials, { result: 'allow', user })).toMatchObject({ identity: { user } })
    }
    expect(service.posted).toHaveLength(3)
  })

  test.for([
    [{ token: '${password}' }, {}, { denied: expect.stringContaining('has no ${username}') as string }],
    [{ id: '${clientid}' }, { user: null }, { denied: expect.stringContaining('has no ${username}') as string }],
    [{ token: '${password}' }, { user: 'meter' }, { identity: { user: 'meter' } }],
    [{ in: ['${username}'] }, {}, { identity: { user: 'admin' } }],
  ] as const)('a claimed name counts only if the service has seen it: %j, %j', async ([body, fields, answer]) => {
    expect(await serviceWith(body).ask(credentialsOf('admin', 'x'), { result: 'allow', ...fields })).toMatchObject(
      answer,
    )
  })
})

describe('the response', () => {
  const allow = { result: 'allow' }
  for (const [name, body, status, wanted] of [
    ['allow', allow, 200, { identity: { user: 'anna', source: 'http' } }],
    ['another user', { ...allow, user: 'berta' }, 200, { identity: { user: 'berta', source: 'http' } }],
    [
      'all that it may say',
      {
        ...allow,
        tenant: 't',
        groups: ['g'],
        expiresAt: 1_800_000_060,
        permissions: [{ effect: 'deny', actions: ['will'], topics: ['#'] }],
      },
      200,
      {
        identity: {
          user: 'anna',
          source: 'http',
          tenant: 't',
          groups: ['g'],
          expiresAt: 1_800_000_060,
          permissions: [
            {
              effect: 'deny',
              who: { everybody: true },
              actions: ['will'],
              topics: ['#'],
              place: { source: 'HTTP hook, rule 1' },
            },
          ],
        },
      },
    ],
    ['ignore', { result: 'ignore' }, 200, 'not-mine'],
    ['deny', { result: 'deny' }, 200, { denied: 'http: denied' }],
    ['nothing', '', 200, { denied: 'http: the response is not JSON' }],
    ['null', 'null', 200, { denied: 'http: the response has no result: allow, deny or ignore' }],
    ['true', 'true', 200, { denied: 'http: the response has no result: allow, deny or ignore' }],
    ['Allow', { result: 'Allow' }, 200, { denied: 'http: the response has no result: allow, deny or ignore' }],
    ['a page', '<html>allow</html>', 200, { denied: 'http: the response is not JSON' }],
    ['201', allow, 201, { denied: 'http: the response has status 201' }],
    ['302', allow, 302, { denied: 'http: the response has status 302' }],
    ['403', allow, 403, { denied: 'http: the response has status 403' }],
    ['408', allow, 408, { denied: 'http: the response has status 408', busy: true }],
    ['429', allow, 429, { denied: 'http: the response has status 429', busy: true }],
    ['500', allow, 500, { denied: 'http: the response has status 500', busy: true }],
    ['503', allow, 503, { denied: 'http: the response has status 503', busy: true }],
    ['an invalid user', { ...allow, user: 7 }, 200, { denied: 'http: the user name is invalid' }],
    [
      'an invalid tenant',
      { ...allow, tenant: '' },
      200,
      { denied: 'http: the tenant name is invalid: 1 to 64 letters, digits, ".", "_" and "-"' },
    ],
    [
      'rules that are none',
      { ...allow, permissions: [{}] },
      200,
      { denied: 'http: rule 1 of the permissions is invalid' },
    ],
    ['an invalid end', { ...allow, expiresAt: 'never' }, 200, { denied: 'http: the expiry is not a time in seconds' }],
    [
      'an end that has been',
      { ...allow, expiresAt: 1_800_000_000 },
      200,
      { denied: 'http: expire_at or expiresAt is in the past' },
    ],
  ] as const)
    test(name, async () =>
      expect(await new FakeService().ask(credentialsOf('anna', 'x'), body, status)).toEqual(wanted),
    )

  test('allows a client without a user name in the answer', async () => {
    expect(await new FakeService().ask(credentialsOf(), allow)).toEqual({ denied: 'http: the user name is invalid' })
  })
  test('a password that is not UTF-8 text is refused without a request', async () => {
    const service = new FakeService()
    expect(await service.ask(credentialsOf('a', undefined, { password: Uint8Array.of(255) }))).toEqual({
      denied: 'http: the password is not UTF-8',
    })
    expect(service.posted).toEqual([])
  })
  test('throws without a valid answer, which denies the client', async () => {
    const service = new FakeService()
    const answer = service.ask(credentialsOf('anna', 'x'))
    service.posted[0]!.fail(new Error('no response within 5000 ms'))
    await expect(answer).rejects.toThrow('no response within')
    // The next log-in sends a new request.
    await service.ask(credentialsOf('anna', 'x'), allow)
    expect(service.posted.length).toBe(2)
  })
})

describe('the cache', () => {
  const allow = { result: 'allow' }

  test('keeps an allowed result for the configured time', async () => {
    const service = new FakeService()
    for (const [nowMs, posts] of [
      [1000, 1],
      [10_999, 1],
      [11_000, 2],
    ] as const) {
      service.nowMs = nowMs
      expect(await service.ask(credentialsOf('anna', 'x'), allow)).toHaveProperty('identity')
      expect(service.posted.length).toBe(posts)
    }
  })

  test.for([
    { expiresAt: 1_800_000_001 },
    { expire_at: 1_800_000_001 },
    { expire_at: 1_800_000_001, expiresAt: 1_800_000_060 },
    { expire_at: 1_800_000_060, expiresAt: 1_800_000_001_000 },
  ])('keeps it no longer than an answer with %j is valid', async (expiry) => {
    const service = new FakeService()
    await service.ask(credentialsOf('anna', 'x'), { ...allow, ...expiry })
    service.nowMs += 1000
    service.wallMs += 1000
    await service.ask(credentialsOf('anna', 'x'), { result: 'deny' })
    expect(service.posted.length).toBe(2)
  })

  test('applies to the same credentials, whatever the client port', async () => {
    const service = new FakeService({ cacheEntries: 10 })
    const posts = async (credentials: Credentials): Promise<number> => {
      await service.ask(credentials, allow)
      return service.posted.splice(0).length
    }
    expect(await posts(credentialsOf('anna', 'x'))).toBe(1)
    expect(await posts(credentialsOf('anna', 'x', { remote: '192.0.2.7:9' }))).toBe(0)
    for (const other of [
      credentialsOf('anna', 'y'),
      credentialsOf('berta', 'x'),
      credentialsOf('anna', 'x', { clientId: 'c2' }),
      credentialsOf('anna', 'x', { remote: '192.0.2.8:4711' }),
      credentialsOf('anna', 'x', { protocol: 'tls' }),
      credentialsOf('anna'),
    ])
      expect(await posts(other)).toBe(1)
  })

  test('ignores clients with a generated client id', async () => {
    const service = new FakeService()
    await service.ask(credentialsOf('anna', 'x'), allow)
    for (const clientId of ['auto-1', 'auto-2', 'auto-3']) {
      const answer = await service.ask(credentialsOf('berta', 'x', { clientId, idIsOurs: true }), allow)
      expect(answer).toHaveProperty('identity')
    }
    expect(service.posted.length).toBe(4)
    await service.ask(credentialsOf('anna', 'x'), allow)
    expect(service.posted.length).toBe(4)
  })

  test('keeps no denials and no ignored requests', async () => {
    const service = new FakeService()
    for (const result of ['deny', 'ignore', 'deny', 'allow']) await service.ask(credentialsOf('anna', 'x'), { result })
    expect(service.posted.length).toBe(4)
  })

  test('is limited, and can be disabled', async () => {
    const service = new FakeService()
    for (const name of ['a', 'b', 'c', 'd']) await service.ask(credentialsOf(name, 'x'), allow)
    for (const name of ['b', 'c', 'd']) await service.ask(credentialsOf(name, 'x'), allow)
    expect(service.posted.length).toBe(4)
    await service.ask(credentialsOf('a', 'x'), allow)
    expect(service.posted.length).toBe(5)
    const without = new FakeService({ cacheSeconds: 0 })
    await without.ask(credentialsOf('a', 'x'), allow)
    await without.ask(credentialsOf('a', 'x'), allow)
    expect(without.posted.length).toBe(2)
  })
})

test('limits concurrent and waiting requests, and refuses further ones as busy', async () => {
  const service = new FakeService()
  const names = ['a', 'b', 'c', 'd', 'e']
  const answers = names.map((name) => Promise.resolve(service.hook.authenticate(credentialsOf(name, 'x'))))
  expect(service.posted.length).toBe(2)
  expect(await answers[4]).toEqual({ denied: 'http: too many requests are waiting', busy: true })
  // An identical request does not count again.
  const same = Promise.resolve(service.hook.authenticate(credentialsOf('d', 'x')))
  for (let at = 0; at < 4; at++) {
    if (at === 1) service.posted[1]!.fail(new Error('gone'))
    else service.posted[at]!.answer({ result: 'allow' })
    await answers[at]!.catch(() => {})
  }
  expect(service.posted.length).toBe(4)
  expect((await Promise.allSettled([...answers.slice(0, 4), same])).map(({ status }) => status)).toEqual([
    'fulfilled',
    'rejected',
    'fulfilled',
    'fulfilled',
    'fulfilled',
  ])
  // All requests have ended.
  for (const name of ['f', 'g']) void Promise.resolve(service.hook.authenticate(credentialsOf(name, 'x')))
  expect(service.posted.length).toBe(6)
})

test.for([
  [{ permission: [] }, 'the response has "permission" instead of "permissions"'],
  [{ tennant: 'north' }, 'the response has "tennant" instead of "tenant"'],
  [{ Groups: ['g'] }, 'the response has "Groups" instead of "groups"'],
  [{ expires_at: 1 }, 'the response has "expires_at" instead of "expiresAt"'],
  [{ expiresAt: 1_799_999_999_000 }, 'expire_at or expiresAt is in the past'],
  [{ expire_at: 1_799_999_999 }, 'expire_at or expiresAt is in the past'],
  [{ expire_at: '1800000060' }, 'expire_at is not a time in seconds'],
  [{ acl: 'all' }, 'acl is neither a list of rules nor an object'],
] as const)('an answer with %j denies the log-in', async ([fields, why]) => {
  const answer = await new FakeService().ask(credentialsOf('anna', 'p'), { result: 'allow', ...fields })
  expect(answer).toEqual({ denied: `http: ${why}` })
})

test('an answer for EMQX restricts the client, also from the cache', async () => {
  const service = new FakeService()
  const answer = { result: 'allow', acl: { pub: ['a'] }, expire_at: 1_800_000_060 }
  const identity = { expiresAt: 1_800_000_060, restriction: { rules: [{ topics: ['a'] }] } }
  expect(await service.ask(credentialsOf('anna', 'p'), answer)).toMatchObject({ identity })
  expect(await service.ask(credentialsOf('anna', 'p'))).toMatchObject({ identity })
  expect(service.warnings).toEqual([])
})

test.for([
  [{}, { denied: expect.stringContaining('the response has no "tenant"') as string }],
  [{ tenant: null }, { identity: { user: 'anna', source: 'http' } }],
  [{ tenant: 'north' }, { identity: { user: 'anna', source: 'http', tenant: 'north' } }],
  [{ tenant: null, clientid_override: 'c2' }, { identity: { user: 'anna', source: 'http', clientId: 'c2' } }],
] as const)('a broker with tenants gets the response %j', async ([fields, answer]) => {
  const service = new FakeService({ needsTenant: true })
  expect(await service.ask(credentialsOf('anna', 'p'), { result: 'allow', ...fields })).toEqual(answer)
})

test('other unknown fields are logged once', async () => {
  const service = new FakeService()
  const answer = { result: 'allow', tenantId: 7, group: 'g', groups: ['g'] }
  for (const user of ['anna', 'berta'])
    expect(await service.ask(credentialsOf(user, 'p'), answer)).toHaveProperty('identity')
  expect(service.warnings).toEqual([{ field: 'tenantId' }, { field: 'group' }])
})
