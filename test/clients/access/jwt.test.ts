import { createHmac, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { exportJWK, type JWTPayload, SignJWT } from 'jose'
import { describe, expect, test } from 'vitest'
import { Chain } from '../../../src/clients/access/login/chain.ts'
import { jwtKey, type JwtKey, parseJwks, secretKey } from '../../../src/clients/access/login/jwt-keys.ts'
import { JwtAuthenticator, type JwtSettings, NoTokenLibraryError } from '../../../src/clients/access/login/jwt.ts'
import { publicJwk } from '../../../src/base/platform/identity/public-keys.ts'
import { checkOf, CountingHasher, credentialsOf } from './kit.ts'

const nowSeconds = 1_800_000_000
const secret = 'planted secret of sixty-four bytes, so that it is enough for 512'
const pairs = {
  rsa: generateKeyPairSync('rsa', { modulusLength: 2048 }),
  p256: generateKeyPairSync('ec', { namedCurve: 'P-256' }),
  p384: generateKeyPairSync('ec', { namedCurve: 'P-384' }),
  p521: generateKeyPairSync('ec', { namedCurve: 'P-521' }),
  ed: generateKeyPairSync('ed25519'),
}
const pem = (key: KeyObject): string => key.export({ type: 'spki', format: 'pem' })

function usable(key: JwtKey | string | undefined): JwtKey {
  if (typeof key !== 'object') throw new Error(key ?? 'not for tokens')
  return key
}
const keyOf = (name: keyof typeof pairs, more: object = {}): JwtKey =>
  usable(jwtKey({ ...publicJwk(pem(pairs[name].publicKey)), ...more }))
const secretOf = (): JwtKey => usable(secretKey(`${secret}\n`))

const claims = { user: 'sub', tenant: 'org', groups: 'groups', permissions: 'mqtt' }
const optional = ['tenant', 'groups', 'permissions'] as const
const settings = (keys: readonly JwtKey[], more: Partial<JwtSettings> = {}): JwtSettings => {
  return {
    keys,
    issuer: 'https://id.example',
    audience: 'mqtt',
    claims: { ...claims, optional },
    leewaySeconds: 0,
    ...more,
  }
}
const good = { iss: 'https://id.example', aud: 'mqtt', sub: 'anna', exp: nowSeconds + 60 }

function sign(key: KeyObject | Uint8Array, alg: string, payload: object = good, header: object = {}): Promise<string> {
  return new SignJWT(payload as JWTPayload).setProtectedHeader({ alg, ...header }).sign(key)
}
async function check(token: string, given: JwtSettings, username?: string): Promise<unknown> {
  const authenticator = new JwtAuthenticator(given, () => new Date(nowSeconds * 1000))
  const answer = await authenticator.authenticate(credentialsOf(username, token))
  if (answer === 'not-mine') return answer
  if ('denied' in answer) return answer.denied
  const { signedWith, ...identity } = answer.identity
  expect(given.keys).toContain(signedWith)
  return identity
}
const anna = { user: 'anna', source: 'jwt', expiresAt: nowSeconds + 60 }

describe('a valid token', () => {
  for (const [name, alg] of [
    ['rsa', 'RS256'],
    ['rsa', 'RS384'],
    ['rsa', 'RS512'],
    ['p256', 'ES256'],
    ['p384', 'ES384'],
    ['p521', 'ES512'],
    ['ed', 'EdDSA'],
    ['ed', 'Ed25519'],
  ] as const)
    test(alg, async () => {
      expect(await check(await sign(pairs[name].privateKey, alg), settings([keyOf(name)]))).toEqual(anna)
    })
  for (const alg of ['HS256', 'HS384', 'HS512'])
    test(alg, async () =>
      expect(await check(await sign(Buffer.from(secret), alg), settings([secretOf()]))).toEqual(anna),
    )

  test('gives its claims; the user name of CONNECT is ignored', async () => {
    const mqtt = [
      { effect: 'allow', actions: ['publish', 'receive'], topics: ['a/%c/#'] },
      { effect: 'deny', actions: ['publish'], topics: ['a/+/s'] },
    ]
    const payload = { ...good, aud: ['x', 'mqtt'], org: 'north', groups: ['g', 'h'], mqtt }
    expect(await check(await sign(pairs.ed.privateKey, 'EdDSA', payload), settings([keyOf('ed')]), 'berta')).toEqual({
      ...anna,
      tenant: 'north',
      groups: ['g', 'h'],
      permissions: mqtt.map((rule, at) => {
        return { ...rule, who: { everybody: true }, place: { source: `token, rule ${at + 1}` } }
      }),
    })
  })

  test('gives the user name from another claim', async () => {
    const payload = { ...good, device: 'd 1' }
    const given = settings([keyOf('ed')], { claims: { user: 'device' } })
    expect(await check(await sign(pairs.ed.privateKey, 'EdDSA', payload), given)).toEqual({ ...anna, user: 'd 1' })
  })

  test('is checked with one of several keys, with or without a key id', async () => {
    const keys = [keyOf('p256', { kid: 'a' }), keyOf('p384', { kid: 'b' }), keyOf('ed', { kid: 'c' })]
    const other = generateKeyPairSync('ed25519')
    const duplicate = usable(jwtKey({ ...(await exportJWK(other.publicKey)), kid: 'd' }))
    const given = settings([duplicate, ...keys])
    expect(await check(await sign(pairs.ed.privateKey, 'EdDSA', good, { kid: 'c' }), given)).toEqual(anna)
    expect(await check(await sign(pairs.ed.privateKey, 'EdDSA'), given)).toEqual(anna)
    expect(await check(await sign(pairs.ed.privateKey, 'EdDSA', good, { kid: 'd' }), given)).toBe(
      'token: the signature is wrong',
    )
    expect(await check(await sign(pairs.ed.privateKey, 'EdDSA', good, { kid: 'e' }), given)).toBe(
      'token: no configured key matches it',
    )
  })

  test('may be expired within the leeway', async () => {
    const late = await sign(pairs.ed.privateKey, 'EdDSA', { ...good, exp: nowSeconds - 4 })
    expect(await check(late, settings([keyOf('ed')]))).toBe('token: it has expired')
    expect(await check(late, settings([keyOf('ed')], { leewaySeconds: 5 }))).toHaveProperty('user', 'anna')
  })
})

describe('an invalid token', () => {
  const without = (name: keyof typeof good) => Object.fromEntries(Object.entries(good).filter(([key]) => key !== name))
  for (const [name, payload, wanted] of [
    ['expired', { ...good, exp: nowSeconds }, 'token: it has expired'],
    ['without an end', without('exp'), 'token: the claim "exp" is missing or wrong'],
    ['whose end is text', { ...good, exp: '9999999999' }, 'token: the claim "exp" is missing or wrong'],
    ['not yet good', { ...good, nbf: nowSeconds + 1 }, 'token: the claim "nbf" is missing or wrong'],
    ['without an issuer', without('iss'), 'token: the claim "iss" is missing or wrong'],
    ['of another issuer', { ...good, iss: 'https://id.example/' }, 'token: the claim "iss" is missing or wrong'],
    ['without an audience', without('aud'), 'token: the claim "aud" is missing or wrong'],
    ['for another audience', { ...good, aud: ['mqtt2'] }, 'token: the claim "aud" is missing or wrong'],
    ['without a user', without('sub'), 'token: the user name is invalid'],
    ['of an empty name', { ...good, sub: '' }, 'token: the user name is invalid'],
    ['of a number', { ...good, sub: 1 }, 'token: the user name is invalid'],
    ['of two lines', { ...good, sub: 'a\nb' }, 'token: the user name is invalid'],
    ['with groups that are none', { ...good, groups: 'g' }, 'token: the groups are not a list of names'],
    ['with too many groups', { ...good, groups: Array(101).fill('g') }, 'token: there are more than 100 groups'],
    [
      'with an invalid tenant',
      { ...good, org: null },
      'token: the tenant name is invalid: 1 to 64 letters, digits, ".", "_" and "-"',
    ],
    [
      'with permissions that are none',
      { ...good, mqtt: {} },
      'token: the permissions are not a list of up to 200 rules',
    ],
    [
      'with an invalid effect',
      { ...good, mqtt: [{ effect: 'Allow', actions: ['publish'], topics: ['#'] }] },
      'token: rule 1 of the permissions is invalid',
    ],
    [
      'with an invalid action',
      { ...good, mqtt: [{ effect: 'allow', actions: ['pub'], topics: ['#'] }] },
      'token: rule 1 of the permissions is invalid',
    ],
    [
      'with an invalid topic',
      { ...good, mqtt: [{ effect: 'deny', actions: ['publish'], topics: ['a#'] }] },
      'token: rule 1 of the permissions is invalid',
    ],
    [
      'with an unknown key in a rule',
      { ...good, mqtt: [{ effect: 'allow', actions: ['publish'], topics: ['#'], qos: 0 }] },
      'token: rule 1 of the permissions is invalid',
    ],
  ] as const)
    test(name, async () => {
      expect(await check(await sign(pairs.ed.privateKey, 'EdDSA', payload), settings([keyOf('ed')]))).toBe(wanted)
    })

  test('changed or truncated', async () => {
    const token = await sign(pairs.ed.privateKey, 'EdDSA')
    const [header, payload, signature] = token.split('.')
    const other = Buffer.from(JSON.stringify({ ...good, sub: 'admin' })).toString('base64url')
    const given = settings([keyOf('ed')])
    expect(await check(`${header}.${other}.${signature}`, given)).toBe('token: the signature is wrong')
    expect(await check(`${header}.${payload}.`, given)).toBe('token: the signature is wrong')
    expect(await check(`${header}..${signature}`, given)).toMatch(/^token: /)
    expect(await check(`${token}x${'x'.repeat(20_000)}`, given)).toBe('token: it is too long')
  })

  test('with an unknown critical extension', async () => {
    const key = pairs.ed.privateKey
    const token = await new SignJWT(good)
      .setProtectedHeader({ alg: 'EdDSA', crit: ['x'], x: 1 })
      .sign(key, { crit: { x: true } })
    expect(await check(token, settings([keyOf('ed')]))).toBe('token: ERR_JOSE_NOT_SUPPORTED')
  })

  const raw = (header: object, signed = ''): string => {
    const encoded = [header, good].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
    const mac = signed && createHmac('sha256', signed).update(encoded).digest('base64url')
    return `${encoded}.${mac}`
  }
  for (const alg of ['none', 'None', 'nOnE', '', undefined])
    test(`alg ${alg}`, async () => {
      for (const key of [keyOf('rsa'), secretOf()])
        expect(await check(raw({ typ: 'JWT', alg }), settings([key]))).toMatch(/^token: /)
    })

  test('signed with the public key as a secret', async () => {
    const text = pem(pairs.rsa.publicKey)
    for (const secret of [text, text.trim(), text.replaceAll('\n', '')])
      for (const key of [keyOf('rsa'), keyOf('ed')])
        expect(await check(raw({ alg: 'HS256' }, secret), settings([key]))).toBe('token: no configured key matches it')
  })

  test('with an algorithm that does not belong to the key', async () => {
    const token = await sign(pairs.p256.privateKey, 'ES256')
    expect(await check(token, settings([keyOf('p384'), keyOf('rsa'), secretOf()]))).toBe(
      'token: no configured key matches it',
    )
    const pinned = settings([keyOf('rsa', { alg: 'RS512' })])
    expect(await check(await sign(pairs.rsa.privateKey, 'RS256'), pinned)).toBe('token: no configured key matches it')
    expect(await check(await sign(pairs.rsa.privateKey, 'PS256'), settings([keyOf('rsa')]))).toBe(
      'token: no configured key matches it',
    )
  })

  test('with its own key in the header', async () => {
    const own = generateKeyPairSync('ed25519')
    const jwk = await exportJWK(own.publicKey)
    const token = await sign(own.privateKey, 'EdDSA', good, { jwk })
    expect(await check(token, settings([keyOf('ed')]))).toBe('token: the signature is wrong')
  })
})

test('leaves passwords that are not tokens to other methods', async () => {
  const authenticator = new JwtAuthenticator(settings([secretOf()]), () => new Date(0))
  for (const password of ['', 'secret', 'eyJ', 'eyJ.a', 'a.b.c', 'eyJ.a.b.c', 'eyJ a.b.c', 'eyJä.b.c'])
    expect(await authenticator.authenticate(credentialsOf('anna', password))).toBe('not-mine')
  expect(await authenticator.authenticate(credentialsOf('anna'))).toBe('not-mine')
  expect(await authenticator.authenticate(credentialsOf('anna', 'eyJ.a.b'))).toMatchObject({
    denied: expect.stringMatching(/^token: /) as string,
  })
})

test('without the JWT library, refuses tokens, accepts other credentials, and leaves no unhandled rejection', async () => {
  const unhandled: unknown[] = []
  const note = (fault: unknown): void => void unhandled.push(fault)
  process.on('unhandledRejection', note)
  try {
    const gone = (): Promise<never> => Promise.reject(new Error('no such package'))
    const authenticator = new JwtAuthenticator(settings([secretOf()]), () => new Date(0), gone)
    // Node would have reported an unhandled rejection by now.
    await new Promise((resolve) => void setImmediate(resolve))
    const chain = new Chain([authenticator], checkOf(new CountingHasher()))
    for (let times = 0; times < 2; times++)
      await expect(authenticator.authenticate(credentialsOf('anna', 'eyJ.a.b'))).rejects.toThrow(NoTokenLibraryError)
    expect(await chain.authenticate(credentialsOf('anna', 'eyJ.a.b'))).toMatchObject({
      denied: 'it cannot be checked: cannot load the JWT verification library',
      busy: true,
      by: 'jwt',
    })
    expect(await authenticator.authenticate(credentialsOf('anna', 'secret'))).toBe('not-mine')
    await new Promise((resolve) => void setImmediate(resolve))
  } finally {
    process.off('unhandledRejection', note)
  }
  expect(unhandled).toEqual([])
})

describe('keys', () => {
  const ed = publicJwk(pem(pairs.ed.publicKey))
  test('reads the usable keys of a JWKS', () => {
    const text = JSON.stringify({
      keys: [
        ed,
        { ...ed, use: 'enc' },
        { kty: 'EC', crv: 'secp256k1', x: 'a', y: 'b' },
        { kty: 'new' },
        { ...ed, alg: 'RS256' },
      ],
    })
    expect(parseJwks(text)).toMatchObject([{ algorithms: ['EdDSA', 'Ed25519'], kid: undefined }])
  })

  const small = generateKeyPairSync('rsa', { modulusLength: 1024 }).publicKey
  for (const [name, text, wanted] of [
    ['no JSON', 'planted', 'is not JSON'],
    ['null', 'null', 'is not a JWKS: an object with a list named keys'],
    ['one key', JSON.stringify(ed), 'is not a JWKS: an object with a list named keys'],
    ['nothing usable', '{"keys":[]}', 'has no key that can verify tokens'],
    [
      'a private key',
      JSON.stringify({ keys: [ed, pairs.ed.privateKey.export({ format: 'jwk' })] }),
      'key 2 is a private key: use the public key',
    ],
    [
      'a small key',
      JSON.stringify({ keys: [small.export({ format: 'jwk' })] }),
      'key 1 is an RSA key of less than 2048 bits',
    ],
    [
      'a short secret',
      JSON.stringify({ keys: [{ kty: 'oct', k: 'cGxhbnRlZA' }] }),
      'key 1 is a secret of less than 32 bytes',
    ],
    ['half a key', '{"keys":[{"kty":"EC","crv":"P-256","x":"a"}]}', 'key 1 is not a key of the type EC'],
    ['no key', '{"keys":[1]}', 'key 1 is not an object'],
    ['too many', JSON.stringify({ keys: Array.from({ length: 65 }, () => ed) }), 'has more than 64 keys'],
  ] as const)
    test(name, () => expect(parseJwks(text)).toBe(wanted))

  test('never uses a public key as a secret', () => {
    const der = pairs.rsa.publicKey.export({ type: 'spki', format: 'der' }).toString('latin1')
    for (const text of [
      pem(pairs.rsa.publicKey),
      pem(pairs.ed.publicKey).replaceAll('\n', ''),
      JSON.stringify(ed),
      'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ',
      der,
      `\ufeff${pem(pairs.ed.publicKey)}`,
    ])
      expect(secretKey(text)).toBe('is not a secret of printable characters in one line')
    expect(secretKey('planted')).toBe('is a secret of less than 32 bytes')
    expect(usable(secretKey('x'.repeat(32))).algorithms).toEqual(['HS256'])
    expect(usable(secretKey('x'.repeat(48))).algorithms).toEqual(['HS256', 'HS384'])
  })

  test('accepts a public key in PEM, never a private one', () => {
    expect(() => publicJwk(pairs.rsa.privateKey.export({ type: 'pkcs8', format: 'pem' }))).toThrow(
      'contains a private key: use the public key',
    )
    expect(() => publicJwk('-----BEGIN PUBLIC KEY-----\nplanted\n-----END PUBLIC KEY-----')).toThrow(
      /^contains no public key$/,
    )
    expect(() => publicJwk({ kty: 'EC', crv: 'P-256', x: 'a', y: 'b' })).toThrow(/^contains no public key$/)
  })
})

describe('configured claims', () => {
  const tokenWith = (more: object): Promise<string> => sign(Buffer.from(secret), 'HS256', { ...good, ...more })

  test.for([
    ['app.org', { app: { org: 'north' } }],
    ['app.org', { 'app.org': 'north', app: { org: 'south' } }],
    ['https://id.example/app.org', { 'https://id.example/app': { org: 'north' } }],
  ] as const)('%s is found in %j', async ([tenant, payload]) => {
    const given = settings([secretOf()], { claims: { user: 'sub', tenant } })
    expect(await check(await tokenWith(payload), given)).toEqual({ ...anna, tenant: 'north' })
  })

  test.for(optional)('a token without its %s is rejected, unless that is optional', async (key) => {
    const complete = { org: 'north', groups: [], mqtt: [] }
    const lacking = await tokenWith({ ...complete, [claims[key]]: undefined })
    const allowing = (optional: readonly (typeof key)[]) => settings([secretOf()], { claims: { ...claims, optional } })
    const denial = `token: the claim "${claims[key]}" is missing; to accept such tokens, add ${key} to auth.jwt.claims.optional`
    expect(await check(await tokenWith(complete), settings([secretOf()], { claims }))).toMatchObject(anna)
    expect(await check(lacking, settings([secretOf()], { claims }))).toBe(denial)
    expect(await check(lacking, allowing(optional.filter((other) => other !== key)))).toBe(denial)
    expect(await check(lacking, allowing([key]))).toMatchObject(anna)
  })

  test.for(['a/${username}', 'eq a/#'])(
    'a deny rule for %s, which could not work, rejects the token',
    async (topic) => {
      const mqtt = [{ effect: 'deny', actions: ['publish'], topics: [topic] }]
      expect(await check(await tokenWith({ mqtt }), settings([secretOf()]))).toContain('would deny nothing')
    },
  )

  test.for([
    ['c1', { identity: { clientId: 'c1' } }],
    [null, { identity: anna }],
    ['', { identity: anna }],
    ['c2', { denied: 'the client must connect with the client ID in clientid_override' }],
    [7, { denied: 'token: clientid_override is not text' }],
  ] as const)('client c1 with the clientid_override %j', async ([override, answer]) => {
    const authenticator = new JwtAuthenticator(settings([secretOf()]), () => new Date(nowSeconds * 1000))
    const credentials = credentialsOf(undefined, await tokenWith({ clientid_override: override }))
    expect(await new Chain([authenticator], checkOf(new CountingHasher())).authenticate(credentials)).toMatchObject(
      answer,
    )
  })

  test('an expiry in milliseconds takes effect', async () => {
    const given = settings([secretOf()])
    expect(await check(await tokenWith({ exp: good.exp * 1000 }), given)).toEqual(anna)
    expect(await check(await tokenWith({ exp: (nowSeconds - 1) * 1000 }), given)).toBe('token: it has expired')
  })
})
