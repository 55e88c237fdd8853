import { once } from 'node:events'
import { createConnection } from 'node:net'
import { connectAsync, type IClientOptions } from 'mqtt'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { usersByAuthentication } from '../../src/admin/devices/user-authentication.ts'
import { proofWarning } from '../../src/admin/api/name-proofs.ts'
import { clock } from '../../src/base/platform/host.ts'
import { PasswordPool } from '../../src/base/platform/passwords/password-pool.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { firstUserGroup } from '../../src/node/config/first-user.ts'
import { enabledUsersWarning } from '../../src/node/listed-users.ts'
import { passwordLine } from '../node/kit.ts'
import { AuthFiles } from '../support/auth.ts'
import { datedCertificate } from '../support/certificates.ts'
import { freePort } from '../support/program.ts'
import { Godwit, godwit } from './godwit.ts'

const authority = await datedCertificate('authority', -1, 400)
const tls = 'tls: { cert: ca.pem, key: ca.key, ca: ca.pem, requestCert: true }'
const listeners = (first = '', second = '') =>
  `listeners: [{ name: a, url: 'tcp://127.0.0.1:0'${first} }, { name: b, url: 'tls://127.0.0.1:0', ${tls}${second} }]\n`
const certificate = 'certificate: { user: cn }'
const passwordFile = 'mosquitto: { password_file: passwd }'
const withUsersFile = `${listeners()}auth: { users: users.yaml, ${certificate} }`
const asInMosquitto = listeners(
  `, auth: { ${passwordFile}, sameClientId: takeover }`,
  `, auth: { ${certificate}, sameClientId: takeover }`,
)
const inOneSection = `${listeners()}auth: { ${passwordFile}, ${certificate} }`
const lines = (...names: string[]): string => names.map((name) => passwordLine(name, 'x')).join('')

async function brokerOf(yaml: string, place = 'file') {
  const hashing = vi.spyOn(PasswordPool.prototype, 'hash').mockImplementation((work) => blockingHasher.hash(work))
  onTestFinished(() => hashing.mockRestore())
  const files = new AuthFiles()
  files.write('ca.pem', authority.cert)
  files.write('ca.key', authority.key)
  files.write('users.yaml', '')
  files.write('passwd', lines('ops', 'lamp', 'pump'))
  const write = (text: string) => files.write('godwit.yaml', `${text}\ndata: data\nadmin: { listen: '127.0.0.1:0' }\n`)
  const config = write(yaml)
  const command = new Godwit(['start', '-c', config], { env: { GODWIT_DURABILITY: 'os' } })
  onTestFinished(async () => {
    command.signal('SIGTERM')
    await command.code
  })
  await Promise.race([command.out.until('dashboard'), command.code])
  const [plain, secure] = ['tcp', 'tls'].map(
    (scheme) => command.out.text.split(`${scheme}://127.0.0.1:`)[1]?.match(/\d+/)![0],
  )
  const run = (...args: string[]) => godwit([...args, '--config', config], { input: 'x' })
  const open = async (url: string, options: IClientOptions) => {
    const client = await connectAsync(
      url,
      { clean: options.clientId === '', reconnectPeriod: 0, ...options },
      false,
    ).catch(() => undefined)
    onTestFinished(() => client?.endAsync(true))
    return client
  }
  return {
    files,
    run,
    users: (...args: string[]) => run('users', ...args, ...(place === 'store' ? ['--stored'] : [])),
    reload: (text = yaml) => {
      write(text)
      return run('config', 'reload', '--yes')
    },
    byPassword: (username: string, clientId = username, options: IClientOptions = {}) =>
      open(`mqtt://127.0.0.1:${plain}`, { username, password: 'x', clientId, ...options }),
    byCertificate: async (name: string, clientId = name, given?: typeof authority) =>
      open(`mqtts://127.0.0.1:${secure}`, {
        ...(given ?? (await datedCertificate(name, -1, 300, authority))),
        clientId,
        rejectUnauthorized: false,
      }),
  }
}

describe.each(['file', 'store'])('users in the %s', (place) => {
  test.each([
    [withUsersFile, 1],
    [`${listeners('', `, auth: { ${certificate} }`)}auth: { users: users.yaml }`, 1],
    ["listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: { users: users.yaml }", 0],
  ])('commands warn once if certificates authenticate (%#)', async (yaml, warnings) => {
    const { users, run, files } = await brokerOf(yaml, place)
    const section = place === 'file' ? 'users' : 'storedUsers'
    const definitions = JSON.stringify({ schemaVersion: 1, [section]: { valve: { certificate: true } } })
    const csv = files.write('list.csv', 'name,certificate\na,true\nb,true\nc,true\n')
    for (const [{ code, err }, text] of [
      [await users('add', 'lamp'), 'for lamp authenticates as that user'],
      [await users('passwd', 'lamp', '--yes'), 'for lamp still authenticates'],
      [await users('import', csv), 'for any of these 3 users authenticates'],
      [await users('import', files.write('more', lines('d', 'e'))), 'for any of these 2 users authenticates'],
      [await run('defs', 'import', files.write('defs.json', definitions), '--yes'), 'for valve authenticates'],
    ] as const) {
      const found = err.split('\n').filter((line) => line.includes('godwit devices revoke ID'))
      expect([code, found], err).toEqual([0, Array<unknown>(warnings).fill(expect.stringContaining(text))])
    }
    expect((await users('import', csv)).err).not.toContain('revoke')
    expect((await users('rm', 'lamp', '--yes')).err.split('revokes the certificates')).toHaveLength(1 + warnings)
  })

  test('rm keeps the used certificates out after the user has returned, and prints how to undo that', async () => {
    const { users, run, byCertificate } = await brokerOf(withUsersFile, place)
    const issue = (name = 'lamp') => datedCertificate(name, -1, 300, authority)
    const [earlier, last, ofOther] = [await issue(), await issue(), await issue('pump')]
    for (const name of ['lamp', 'pump']) await users('add', name)
    for (const used of [earlier, last]) await (await byCertificate('lamp', 'lamp', used))!.endAsync()
    await (await byCertificate('pump', 'pump', ofOther))!.endAsync()
    await users('rm', 'lamp', '--dry-run')
    expect((await run('bans', 'ls', '--no-headers')).out).toBe('')
    const { err } = await users('rm', 'lamp', '--yes')
    await users('add', 'lamp')
    for (const used of [earlier, last]) expect(await byCertificate('lamp', 'other', used)).toBeUndefined()
    expect(await byCertificate('pump', 'pump', ofOther)).toBeDefined()
    expect(await byCertificate('lamp')).toBeDefined()
    // Only the replacement is in the registry now.
    expect((await run('devices', 'revoke', 'lamp', '--yes')).err).toMatch(
      /nothing was revoked.*when the user was removed/,
    )
    const undo = await run(.../godwit (bans rm .*)/.exec(err)![1]!.split(' '))
    expect(undo.code, undo.err).toBe(0)
    expect(await byCertificate('lamp', 'other', last)).toBeDefined()
  })

  test('--migrated removes only the passwords that no device needs', async () => {
    const { users, files, byPassword, byCertificate } = await brokerOf(withUsersFile, place)
    const names = ['moved', 'mixed', 'returned', 'backend', 'nameless']
    await users('import', files.write('list.csv', `name,password,groups\n${names.join(',x,g\n')},x,g\n`))
    for (const name of ['moved', 'mixed']) await (await byPassword(name))!.endAsync()
    await byCertificate('moved')
    await byCertificate('mixed', 'second')
    await (await byCertificate('returned'))!.endAsync()
    await byPassword('returned')
    await byCertificate('nameless', 'named')
    await byCertificate('nameless', '')
    await byCertificate('unlisted')
    const migrate = (flag: string) => users('passwd', '--certificate', '--migrated', flag)
    const withoutPassword = async () => (await users('ls')).out.split('\n').filter((row) => row.includes('certificate'))

    const { err } = await migrate('--dry-run')
    expect(err).toContain('2 users with a device that last used a password: mixed, returned')
    expect(err).toContain('no fixed client ID: nameless')
    expect(err).toContain('1 user without a device that has connected: backend')
    expect(err).toContain('would remove the password of 1 user whose devices all use certificates: moved')
    expect((await users('passwd', '--certificate', '--migrated')).code).not.toBe(0)
    expect(await withoutPassword()).toEqual([])

    expect((await migrate('--yes')).err).toContain('removed the password of 1 user')
    expect(await withoutPassword()).toEqual([expect.stringMatching(/^moved\t.*\tg\b/)])
    expect(await byPassword('moved')).toBeUndefined()
    expect(await byCertificate('moved')).toBeDefined()
    expect((await migrate('--yes')).err).toContain('no password to remove')
  })

  test('--migrated finds the users in both places, and names those whose passwords are elsewhere', async () => {
    const yaml = `${listeners()}auth: { users: users.yaml, ${passwordFile}, ${certificate} }`
    const { users, run, byCertificate } = await brokerOf(yaml, place)
    const other = place === 'file' ? ['--stored'] : []
    await run('users', 'add', 'moved', ...other)
    await run('users', 'add', 'waiting', ...other)
    await run('users', 'add', 'finished', '--certificate', ...other)
    for (const name of ['moved', 'finished', 'lamp', 'external']) await byCertificate(name)
    const { err } = await users('passwd', '--certificate', '--migrated', '--yes')
    expect(err.split('\n').filter((line) => /skipping|no password/.test(line))).toEqual(
      [
        ...(place === 'file' ? [] : ['in the users file (moved)']),
        '1 migrated user in the password_file (lamp)',
        '(external): if auth.sql',
        place === 'file' ? 'users.yaml' : 'no password to remove in the built-in database',
      ].map((text): unknown => expect.stringContaining(text)),
    )
    // The commands for the store name it with --stored.
    expect(err.includes('removed the password of 1 user')).toBe(place === 'file')
  })
})

test.for<[how: string, devices: string, byPassword: string[], byCertificate: string, isKept: boolean]>([
  ['another ID of the same device', 'identifyBy: user', ['old'], 'new', true],
  ['the same ID and another one', 'identifyBy: user', ['old', 'new'], 'new', true],
  ['the same ID', 'identifyBy: user', ['new', 'new'], 'new', false],
  ['no ID', '', [''], 'lamp', true],
  ['a generated ID', '', ['mqttjs_0123abcd'], '', true],
  ['STOMP', '', ['stomp'], 'lamp', true],
  ['STOMP, since before the certificates were configured', '', ['stomp', 'reload'], 'lamp', true],
  ['the same ID, between two certificates', '', ['certificate', 'lamp'], 'lamp', true],
  ['the same ID', '', ['lamp'], 'lamp', false],
])('--migrated after a password with %s and { %s }', async ([, devices, steps, clientId, isKept]) => {
  const port = await freePort()
  const yaml = (auth: string) =>
    `${listeners().replace(/]\n$/, `, { url: 'stomp://127.0.0.1:${port}' }]`)}\nauth: { users: users.yaml, ${auth} }\ndevices: { ${devices} }`
  const { users, byPassword, byCertificate, reload } = await brokerOf(yaml(steps.includes('reload') ? '' : certificate))
  await users('add', 'lamp')
  const byStomp = async (): Promise<void> => {
    const socket = createConnection(port, '127.0.0.1').on('error', () => {})
    onTestFinished(() => void socket.destroy())
    socket.write('CONNECT\nlogin:lamp\npasscode:x\n\n\0')
    expect(String(await once(socket, 'data'))).toMatch(/^CONNECTED/)
  }
  for (const step of steps)
    if (step === 'stomp') await byStomp()
    else if (step === 'reload') await reload(yaml(certificate))
    else {
      const options = { clean: true }
      await (await (step === 'certificate' ? byCertificate('lamp') : byPassword('lamp', step, options)))!.endAsync()
      // It waits for the registry.
      await users('passwd', '--certificate', '--migrated', '--dry-run')
    }
  await byCertificate('lamp', clientId)
  const migrate = async () => (await users('passwd', '--certificate', '--migrated', '--dry-run')).err
  expect(await migrate()).toContain(isKept ? 'keeping the password of 1 user' : 'would remove the password of 1 user')
  // The hourly sweep renews the use of a client that stays connected.
  if (steps.includes('stomp')) return
  const later = vi.spyOn(clock, 'wall').mockReturnValue(Date.now() + 8 * 86_400_000)
  onTestFinished(() => later.mockRestore())
  expect(await migrate()).toContain('would remove the password of 1 user')
})

test('--migrated keeps the password of a user who can log in to the dashboard', async () => {
  const { users, byCertificate } = await brokerOf(withUsersFile)
  await users('add', 'ann', '--group', firstUserGroup)
  await byCertificate('ann')
  const { err } = await users('passwd', '--certificate', '--migrated', '--yes')
  expect(err).toContain('keeping the password of 1 user that can log in to the dashboard: ann')
})

test('the error for a user who is not stored mentions auth.sql', async () => {
  const sql = `sql: { url: 'postgres://mqtt@127.0.0.1:${await freePort()}/plant', query: select $1 }`
  const { users } = await brokerOf(`${listeners()}auth: { stored: true, ${sql}, ${certificate} }`, 'store')
  const { code, err } = await users('passwd', 'meter-1', '--certificate')
  expect([code, err]).toEqual([4, expect.stringContaining('in the built-in database; change users of auth.sql')])
})

test.each([
  [[], 'specify either a user name'],
  [['lamp', '--certificate', '--migrated'], 'specify either a user name'],
  [['--migrated'], '--migrated needs --certificate'],
  [['lamp', '--certificate', '--dry-run'], '--dry-run needs --migrated'],
])('users passwd rejects %j', async (args, message) => {
  expect((await godwit(['users', 'passwd', ...args, '--file', 'unused.yaml'])).err).toContain(message)
})

test.each([
  [['certificate', 'certificate'], 'certificate'],
  [['certificate', 'psk'], 'other'],
  [[undefined, 'certificate'], 'unknown'],
  [['password', undefined, 'certificate'], 'password'],
])('a user whose devices used %j counts as %s', async (methods, verdict) => {
  const device = { user: 'lamp', lastConnectMs: 1, unknownUntilMs() {} }
  const { incomplete, ...users } = await usersByAuthentication(
    {
      complete: () => Promise.resolve(['a node is silent']),
      read(reader) {
        for (const authentication of methods) reader.visit({ ...device, authentication } as never)
        return Promise.resolve()
      },
    },
    { uses: { clientOf: () => undefined }, isPerson: () => false, olderNodes: ['b'] },
  )
  expect(Object.entries(users).filter(([, names]) => names.length > 0)).toEqual([[verdict, ['lamp']]])
  expect(incomplete).toEqual(['a node is silent', expect.stringContaining('node b runs an older release')])
})

test('the remedy for a pre-shared key is not a revocation', () => {
  expect(proofWarning(['psk'], 'password', ['lamp'])).toMatch(/^a pre-shared key for lamp .*device, remove its key/)
})

describe('a deleted line of a password_file', () => {
  const alarmOf = async ({ run }: Awaited<ReturnType<typeof brokerOf>>) => (await run('status', '--json')).out

  test('leaves the certificate, its connection and its session, as in Mosquitto', async () => {
    const broker = await brokerOf(asInMosquitto)
    const first = (await broker.byPassword('lamp'))!
    await first.subscribeAsync('news', { qos: 1 })
    await first.endAsync()
    const lamp = (await broker.byCertificate('lamp'))!
    broker.files.write('passwd', lines('ops'))
    await broker.reload()
    await expect.poll(() => alarmOf(broker), { timeout: 15_000 }).toContain('keys still authenticate')
    expect((await broker.users('rm', '--missing', '--yes')).err).toContain('with 0 sessions')
    const received = new Promise((resolve) => lamp.once('message', (_, payload) => resolve(String(payload))))
    await (await broker.byPassword('ops'))!.publishAsync('news', 'kept', { qos: 1 })
    expect(await received).toBe('kept')
    for (const name of ['lamp', 'pump']) {
      expect(await broker.byPassword(name)).toBeUndefined()
      expect(await broker.byCertificate(name)).toBeDefined()
    }
  })

  test('locks out the certificate if one section has both, and a later configuration does not undo that', async () => {
    const broker = await brokerOf(inOneSection)
    for (const name of ['lamp', 'pump']) await (await broker.byCertificate(name))!.endAsync()
    broker.files.write('passwd', lines('ops', 'pump'))
    await broker.reload()
    await expect.poll(() => alarmOf(broker), { timeout: 15_000 }).toContain('keys are rejected')
    expect(await broker.byCertificate('lamp')).toBeUndefined()
    await broker.reload(asInMosquitto)
    await broker.users('rm', '--missing', '--dry-run')
    broker.files.write('passwd', lines('ops'))
    await broker.reload(asInMosquitto)
    expect(await broker.byCertificate('lamp')).toBeUndefined()
    expect(await broker.byCertificate('pump')).toBeDefined()
  })
})

test('a reload that enables a user warns of its certificate', () => {
  const configOf = (disabled: boolean) =>
    ({ auth: { certificate: 'cn', users: { users: new Map([['lamp', { disabled }]]) } } }) as never
  expect(enabledUsersWarning(configOf(true), configOf(false))).toContain('a certificate for lamp authenticates')
  expect(enabledUsersWarning(configOf(true), configOf(true))).toBeUndefined()
  expect(enabledUsersWarning(configOf(false), configOf(false))).toBeUndefined()
})
