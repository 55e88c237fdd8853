import { X509Certificate } from 'node:crypto'
import { connectAsync, type IClientOptions } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { signatureTwin } from '../../../src/base/platform/identity/signature-twin.ts'
import { cells, startAdministered } from '../../cli/administered.ts'
import { AuthFiles, quickHash } from '../../support/auth.ts'
import { Authority, type IssuedCertificate } from '../../support/authority.ts'
import { temporaryFolder } from '../../support/broker.ts'

const authority = await Authority.make('Fleet')
const server = await authority.issue('CN=server')
const [stolen, replacement] = [await authority.issue('CN=meter'), await authority.issue('CN=meter')]
const stolenCertificate = new X509Certificate(stolen.cert.pem)
const fingerprint = stolenCertificate.fingerprint256.replaceAll(':', '').toLowerCase()
const twin = {
  ...stolen,
  cert: { ...stolen.cert, pem: new X509Certificate(signatureTwin(stolenCertificate.raw)!).toString() },
}
const passwordHash = await quickHash('secret')
const login = { username: 'meter', password: 'secret' }
const banned = { code: 0x8a }

async function start(data = temporaryFolder(), order = 'certificate, users', identifyBy = 'client') {
  const files = new AuthFiles()
  for (const [name, { pem }] of Object.entries({ cert: server.cert, key: server.key, ca: authority.cert }))
    files.write(name, pem)
  files.write('users.yaml', `users: { idle: { password: '${passwordHash}' } }`)
  const {
    listeners,
    auth,
    devices: registry,
  } = files.config(`
listeners: [{ url: "tls://127.0.0.1:0", tls: { cert: cert, key: key, ca: ca, requestCert: optional } }]
auth: { users: users.yaml, stored: true, certificate: { user: cn }, order: [${order}] }
devices: { identifyBy: ${identifyBy} }`)
  const broker = await startAdministered({ config: { listeners, auth, devices: registry } }, data)
  const { devices, bans } = adminMethods(() => broker.node.api)
  const connect = async (issued: IssuedCertificate | undefined, options: IClientOptions = {}) => {
    const tls = { ca: authority.cert.pem, ...(issued && { cert: issued.cert.pem, key: issued.key.pem }) }
    const url = broker.node.listeners[0]!.url.replace('tls', 'mqtts')
    const client = await connectAsync(url, {
      ...tls,
      clientId: 'meter',
      protocolVersion: 5,
      reconnectPeriod: 0,
      ...options,
    })
    onTestFinished(() => client.endAsync(true))
    return client
  }
  const addUser = (user: object = { password: 'secret' }) =>
    broker.node.api.call('POST', '/v1/users', { name: 'meter', ...user })
  return { ...broker, devices, bans, connect, addUser }
}

test('the certificate of an offline device stays revoked after a restart and a new user, until its ban is removed', async () => {
  const data = temporaryFolder()
  const first = await start(data)
  await first.addUser({ certificate: true })
  await (await first.connect(stolen)).endAsync()
  expect(cells((await first.run(['devices', 'show', 'meter'])).out)).toEqual(
    expect.arrayContaining([
      ['authentication', 'certificate'],
      ['certificate fingerprint', fingerprint],
    ]),
  )
  await first.node.close()

  const { run, connect, addUser, bans } = await start(data)
  expect((await run(['devices', 'revoke', 'meter', '--dry-run'])).err).toContain(
    `${fingerprint} of meter would be revoked`,
  )
  expect((await bans.list()).items).toEqual([])
  const { code, err } = await run(['devices', 'revoke', 'meter', '--reason', 'stolen'])
  expect([code, err]).toEqual([0, expect.stringContaining(`${fingerprint} of meter was revoked`)])
  expect(err).not.toContain('warning')
  expect((await bans.list()).items).toEqual([
    { fingerprint, reason: 'stolen', automatic: false, createdAt: expect.any(String) as string },
  ])
  expect(await run(['users', 'rm', 'meter', '--stored', '--yes'])).toMatchObject({ code: 0 })
  await addUser()
  for (const issued of [stolen, twin])
    for (const clientId of ['meter', 'other']) await expect(connect(issued, { clientId })).rejects.toMatchObject(banned)
  await connect(replacement)
  expect(await run(['bans', 'rm', '--fingerprint', fingerprint])).toMatchObject({ code: 0 })
  await connect(stolen)
})

test.for([true, false])(
  'a later connection by password keeps the fingerprint (row written between: %s)',
  async (isWritten) => {
    const { run, connect, addUser, devices } = await start()
    await addUser()
    await connect(stolen)
    if (isWritten) await devices.show('meter')
    const thief = await connect(undefined, login)
    expect(await devices.show('meter')).toMatchObject({
      authentication: 'password',
      certificateFingerprint: fingerprint,
    })
    const { code, err } = await run(['devices', 'revoke', 'meter'])
    expect([code, err]).toEqual([
      0,
      expect.stringContaining('warning: User "meter" can still authenticate with its password'),
    ])
    await expect.poll(() => thief.connected).toBe(false)
    await expect(connect(stolen)).rejects.toMatchObject(banned)
  },
)

test('a revocation disconnects each client with the certificate, and replaces a temporary ban', async () => {
  const { connect, devices, bans } = await start()
  const clients = [await connect(twin), await connect(twin, { clientId: 'meter-2' })]
  const planned = await devices.revoke('meter', { dryRun: true })
  expect(planned.warnings).toEqual([
    expect.stringContaining('1 other device with the same certificate, such as "meter-2"'),
  ])
  await expect(devices.revoke('meter', { fingerprint })).rejects.toThrow(`has used ${planned.fingerprint}`)
  await devices.revoke('meter', { fingerprint: planned.fingerprint })
  await expect.poll(() => clients.some(({ connected }) => connected)).toBe(false)
  await expect(connect(stolen)).rejects.toMatchObject(banned)
  await bans.add({ fingerprint: planned.fingerprint, seconds: 60, force: true })
  await devices.revoke('meter')
  expect((await bans.list()).items.map(({ expiresAt }) => expiresAt)).toEqual([undefined])
})

test.for([
  ['user', 'ESP-a1', 'ESP-b2'],
  ['client', 'mqttjs_0a1b2c3d', 'mqttjs_4e5f6a7b'],
  ['client', 'mqttjs_0a1b2c3d', 'meter'],
] as const)('of two connected certificates, only a chosen one is revoked (by %s: %s, %s)', async ([by, one, other]) => {
  const { run, connect, addUser, bans } = await start(temporaryFolder(), 'certificate, users', by)
  await addUser({ certificate: true })
  const thief = await connect(stolen, { clientId: one })
  const good = await connect(replacement, { clientId: other })
  const goodFingerprint = new X509Certificate(replacement.cert.pem).fingerprint256.replaceAll(':', '').toLowerCase()
  for (const flag of ['--yes', '--dry-run']) {
    const { code, err } = await run(['devices', 'revoke', 'meter', flag])
    expect(code).not.toBe(0)
    expect(err).toContain(`${fingerprint} (client "${one}"`)
    expect(err).toContain(`${goodFingerprint} (client "${other}"`)
  }
  expect((await bans.list()).items).toEqual([])
  // The second time, the stolen certificate has no connection left.
  for (let times = 0; times < 2; times++) {
    const { code, err } = await run(['devices', 'revoke', 'meter', '--fingerprint', stolenCertificate.fingerprint256])
    expect([code, err]).toEqual([0, expect.stringContaining(`does not cover ${goodFingerprint}`)])
    await expect.poll(() => thief.connected).toBe(false)
  }
  expect((await bans.list()).items).toMatchObject([{ fingerprint }])
  await good.publishAsync('state', 'on', { qos: 1 })
})

const fingerprintOf = ({ cert }: IssuedCertificate) =>
  new X509Certificate(cert.pem).fingerprint256.replaceAll(':', '').toLowerCase()

test.for([
  ['client', 'meter', 'meter', 'nothing'],
  ['client', 'meter', 'meter', 'a restart'],
  ['client', 'meter', 'meter', 'a password'],
  ['client', 'mqttjs_0a1b2c3d', 'mqttjs_4e5f6a7b', 'nothing'],
  ['client', 'mqttjs_0a1b2c3d', 'meter', 'nothing'],
  ['client', 'ESP-a1', 'meter', 'nothing'],
  ['user', 'ESP-a1', 'ESP-b2', 'a restart'],
] as const)(
  'a replacement does not hide the certificate of an offline unit (by %s: %s, %s, with %s between)',
  async ([by, one, other, between]) => {
    const data = temporaryFolder()
    let broker = await start(data, 'certificate, users', by)
    await broker.addUser()
    const report = async (issued: IssuedCertificate | undefined, options: IClientOptions) => {
      const client = await broker.connect(issued, options)
      await client.publishAsync('state', 'on', { qos: 1 })
      await client.endAsync()
    }
    await report(stolen, { clientId: one })
    if (between === 'a password') await report(undefined, login)
    if (between === 'a restart') {
      await broker.node.close()
      broker = await start(data, 'certificate, users', by)
    }
    for (let times = 0; times < 2; times++) await report(replacement, { clientId: other })
    const { run, devices, bans, connect } = broker
    // These bans do not lock the certificate out for good.
    await bans.add({ fingerprint, seconds: 60 })
    await bans.add({ fingerprint, client: one })
    const { code, err } = await run(['devices', 'revoke', 'meter', '--yes'])
    expect(code).not.toBe(0)
    expect(err).toMatch(new RegExp(`nothing was revoked.*${fingerprintOf(replacement)}.*${fingerprint}.*--fingerprint`))
    const plan = await devices.revoke('meter', { fingerprint: fingerprintOf(replacement), dryRun: true })
    expect(plan.warnings.join()).toContain(`does not cover ${fingerprint}`)
    await devices.revoke('meter', { fingerprint })
    await expect(connect(stolen, { clientId: 'any' })).rejects.toMatchObject(banned)
    await report(replacement, { clientId: other })
    await expect(devices.revoke('meter')).rejects.toThrow('nothing was revoked')
    const next = await devices.revoke('meter', { fingerprint: fingerprintOf(replacement) })
    expect(next.fingerprint).toBe(fingerprintOf(replacement))
    expect(next.warnings.join()).not.toContain('does not cover')
  },
)

test('if a device has used more certificates than the registry keeps, a revocation says so', async () => {
  const { connect, devices } = await start()
  for (let count = 0; count < 6; count++) await (await connect(await authority.issue('CN=meter'))).endAsync()
  await (await connect(stolen)).endAsync()
  await expect(devices.revoke('meter')).rejects.toThrow('may have used more')
  expect((await devices.revoke('meter', { fingerprint })).warnings.join()).toContain('may have used more')
})

test('after a takeover, the certificate must be chosen', async () => {
  const { connect, devices, bans } = await start()
  await connect(replacement)
  await connect(stolen)
  await expect(devices.revoke('meter')).rejects.toThrow(new RegExp(`${fingerprint}.* was taken over`))
  expect((await bans.list()).items).toEqual([])
  expect(await devices.revoke('meter', { fingerprint })).toMatchObject({ fingerprint })
})

test('the registry has the method that accepted a device, not the certificate that it presented', async () => {
  const { run, connect, addUser } = await start(temporaryFolder(), 'users, certificate')
  await addUser()
  await connect(stolen, { ...login, clientId: 'both' })
  await connect(undefined, { ...login, clientId: 'old' })
  await connect(stolen, { clientId: 'new' })
  const listed = async (method: string) =>
    cells((await run(['devices', 'ls', '--no-headers', '--authentication', method])).out)
  expect((await listed('password')).map(([id]) => id)).toEqual(['both', 'old'])
  expect((await listed('certificate')).map(([id]) => id)).toEqual(['new'])
})

test('without a recorded certificate, nothing is revoked, and the error says why', async () => {
  const { node, run, connect, addUser, devices, bans } = await start()
  await addUser()
  await connect(undefined, login)
  const accept = node.broker.accept.bind(node.broker)
  const certificate = { isProxied: true, authorized: true, subject: { CN: 'proxied' } } as const
  node.broker.accept = (stream, ...rest) =>
    accept(Object.defineProperty(stream, 'certificate', { value: certificate }), ...rest)
  await connect(undefined, { clientId: 'proxied' })
  expect(await devices.show('proxied')).toMatchObject({ authentication: 'certificate' })
  for (const [id, why] of Object.entries({
    meter: /has not presented a verified certificate.*can still authenticate with its password/,
    proxied: /only the proxy sees its certificate/,
    idle: /has no recorded connection/,
    nobody: /there is no device "nobody"/,
  })) {
    const { code, err } = await run(['devices', 'revoke', id])
    expect([code === 0, err]).toEqual([false, expect.stringMatching(why)])
  }
  expect((await bans.list()).items).toEqual([])
})
