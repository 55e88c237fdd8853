// @run alone
import { pbkdf2 } from 'node:crypto'
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { certificateAlarms } from '../../../src/admin/alarms/certificates.ts'
import type { BrokerStatus } from '../../../src/admin/api/status.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { TlsContexts, type TlsSettings } from '../../../src/base/platform/tls/contexts.ts'
import { expiriesOf } from '../../../src/base/platform/tls/expiry.ts'
import { watchRenewal } from '../../../src/base/platform/tls/renewal.ts'
import { dayMs } from '../../../src/base/util/units.ts'
import { Godwit, godwit } from '../../cli/godwit.ts'
import { Authority } from '../../support/authority.ts'
import { temporaryFolder } from '../../support/broker.ts'
import { datedCertificate, listenerTls } from '../../support/certificates.ts'
import { alarmsAt, patient, useClock, useCluster } from './kit.ts'

const authority = await datedCertificate('authority', -1000, 1000)
const current = await datedCertificate('current', -1, 89, authority)
const renewed = await datedCertificate('renewed', 0, 90, authority)

function alarmsFor(settings: TlsSettings): string[] {
  const listeners = { expiries: [...expiriesOf(settings), ...expiriesOf(settings)], renewalFaults: [], lostChains: [] }
  return Array.from(certificateAlarms({ listeners, cluster: [] }, Date.now()), ({ alarm, text }) => `${alarm}: ${text}`)
}

test.for([
  [-60, 30, 'issued', undefined],
  [-70, 20, 'issued', 'certificate'],
  [-30, 15, 'issued', undefined],
  [-4, 2, 'issued', undefined],
  [-5, 1, 'issued', 'certificate'],
  [-0.7, 0.3, 'issued', undefined],
  [-90, -1, 'issued', 'certificate-expired'],
  [0, 2, 'self-signed', 'certificate'],
  [0, 30, 'self-signed', undefined],
] as const)('valid from day %d to %d, %s: alarm %s', async ([from, to, by, kind]) => {
  const pair = await datedCertificate('broker', from, to, by === 'issued' ? authority : undefined)
  expect(alarmsFor(listenerTls(pair)).map((line) => line.split(':')[0])).toEqual(kind ? [kind] : [])
})

test.for([
  [0, 7, []],
  [-6, 1, []],
  [-6.5, 0.5, ['certificate']],
  [-1000, 22, []],
  [-1000, 20, ['certificate']],
] as const)('an intermediate that is valid from day %d to %d: alarms %j', async ([from, to, kinds]) => {
  const intermediate = await datedCertificate('intermediate', from, to, authority, true)
  const leaf = await datedCertificate('broker', 0, 0.5, intermediate)
  const chain = listenerTls({ ...leaf, cert: leaf.cert + intermediate.cert })
  expect(alarmsFor(chain).map((line) => line.split(':')[0])).toEqual(kinds)
})

test('chains, certificates for host names and the last authority for clients count', async () => {
  const old = await datedCertificate('old', -1000, 5)
  const good = listenerTls(current)
  const file = (pem: string) => ({ file: 'other.pem', pem })
  const alarm = [expect.stringMatching(/^certificate: the certificate CN=old in other.pem expires at 2/)]
  expect(alarmsFor({ ...good, cert: file(current.cert + old.cert.replaceAll('\n', '\r\n')) })).toEqual(alarm)
  expect(alarmsFor({ ...good, sni: [{ hosts: ['a'], cert: file(old.cert), key: file(old.key) }] })).toEqual(alarm)
  expect(alarmsFor({ ...good, requestCert: true, ca: file(old.cert) })).toEqual(alarm)
  expect(alarmsFor({ ...good, requestCert: true, ca: file(old.cert + authority.cert) })).toEqual([])
})

const [ours, theirs] = [await Authority.make('ours'), await Authority.make('theirs')]

async function listOf(issuer: Authority, fromDay: number, toDay: number): Promise<string> {
  return `${(await issuer.revoke([], Date.now() + toDay * dayMs, Date.now() + fromDay * dayMs)).pem}\n`
}

async function alarmsForLists(...pems: string[]): Promise<string[]> {
  const ca = { file: 'ca', pem: `${ours.cert.pem}\n${theirs.cert.pem}` }
  const crl = pems.map((pem, at) => ({ file: `${at}.crl`, pem }))
  const { listExpiries } = await TlsContexts.open({ ...listenerTls(current, true), ca, crl }, Date.now())
  const listeners = { expiries: listExpiries, renewalFaults: [], lostChains: [] }
  return Array.from(certificateAlarms({ listeners, cluster: [] }, Date.now()), ({ alarm, text }) => `${alarm}: ${text}`)
}

test.for([
  [0, 30, []],
  [-26, 4, []],
  [-28, 2, ['certificate']],
  [0, 1, []],
  [-0.8, 0.2, []],
  [-0.95, 0.05, ['certificate']],
  [-340, 25, []],
  [-31, -1, ['certificate-expired']],
] as const)('a revocation list that is valid from day %d to %d: alarms %j', async ([from, to, kinds]) => {
  expect((await alarmsForLists(await listOf(ours, from, to))).map((line) => line.split(':')[0])).toEqual(kinds)
})

test('the last revocation list of each authority counts', async () => {
  const expired = await listOf(ours, -31, -1)
  const alarm = [expect.stringMatching(/^certificate-expired: the revocation list of CN=ours in 0.crl expired at 2/)]
  expect(await alarmsForLists(expired, await listOf(ours, -2, 28))).toEqual([])
  expect(await alarmsForLists(expired + (await listOf(theirs, -2, 28)))).toEqual(alarm)
  expect(await alarmsForLists(expired, await listOf(await Authority.make('ours'), -2, 28))).toEqual(alarm)
})

test('an expired revocation list raises an alarm until its file is renewed', async () => {
  const { write, run, alarms, check } = await startTls()
  write('ca', ours.cert.pem)
  write('crl', await listOf(ours, -31, -1))
  const tls = '{ cert: cert, key: key, ca: ca, requestCert: true, crl: [crl] }'
  write('godwit.yaml', `data: data\nlisteners: [{ url: 'tls://127.0.0.1:0', tls: ${tls} }]`)
  await run('config', 'reload')
  expect(await alarms()).toContain('the revocation list of CN=ours')
  write('crl', await listOf(ours, 0, 30))
  await expect.poll(check, patient).toBe('')
})

test('a node that has not renewed its cluster certificate has an alarm', async () => {
  const pass = useClock()
  const { broker, data } = await (await useCluster())('node-a')
  pass(340 * 86_400)
  expect(await alarmsAt(broker)).toEqual([])
  pass(10 * 86_400)
  expect(await alarmsAt(broker)).toMatchObject([
    { alarm: 'certificate', names: { file: join(data, 'cluster/node.pem') } },
  ])
})

/** A broker with a TLS listener, which checks its files only at `check`. */
async function startTls(scheme = 'tls') {
  const checks = new Set<() => void>()
  const every = clock.every.bind(clock)
  vi.spyOn(clock, 'every').mockImplementation((ms, tick) => {
    if (ms !== 2000) return every(ms, tick)
    checks.add(tick)
    return () => void checks.delete(tick)
  })
  const folder = temporaryFolder()
  const at = (name: string): string => join(folder, name)
  const write = (name: string, text: string): void => writeFileSync(at(name), text)
  const configure = (key: string): void =>
    write(
      'godwit.yaml',
      `data: data\nlisteners: [{ url: '${scheme}://127.0.0.1:0', tls: { cert: cert, key: ${key} } }]`,
    )
  write('cert', current.cert)
  write('key', current.key)
  configure('key')
  const config = ['-c', at('godwit.yaml')]
  const command = new Godwit(['start', '--admin', '127.0.0.1:0', ...config], { env: { GODWIT_DURABILITY: 'fsync' } })
  onTestFinished(async () => {
    command.signal('SIGTERM')
    await command.code
    vi.restoreAllMocks()
  })
  await Promise.race([command.out.until('dashboard'), command.code])
  const run = (...args: string[]) => godwit([...args, ...config])
  const alarms = async (): Promise<string> =>
    (JSON.parse((await run('status', '--json')).out) as BrokerStatus).nodes[0]!.alarms.map(({ text }) => text).join()
  const check = (): Promise<string> => {
    for (const tick of checks) tick()
    return alarms()
  }
  return { at, write, configure, command, run, alarms, check }
}

type Broker = Awaited<ReturnType<typeof startTls>>

const faults: Record<string, (broker: Broker) => void> = {
  'a key that does not match': ({ write }) => write('cert', renewed.cert),
  'an empty certificate': ({ write }) => write('cert', ''),
  'half a certificate': ({ write }) => write('cert', renewed.cert.slice(0, 200)),
  'half a chain': ({ write }) => write('cert', `${current.cert}\n${authority.cert.slice(0, 200)}`),
  'a link to no file': ({ at }) => {
    rmSync(at('cert'))
    symlinkSync('gone', at('cert'))
  },
  'an unreadable file': ({ at }) => {
    rmSync(at('cert'))
    symlinkSync('cert', at('cert'))
  },
  'a directory': ({ at }) => {
    rmSync(at('cert'))
    mkdirSync(at('cert'))
  },
}

function replace({ at, write }: Broker, pair: typeof current): void {
  for (const name of ['cert', 'key'] as const) {
    rmSync(at(name), { recursive: true })
    write(name, pair[name])
  }
}

test.for(Object.entries(faults))(
  '%s raises an alarm until the files are restored or renewed',
  { tags: ['slow'] },
  async ([, damage]) => {
    const broker = await startTls()
    for (const pair of [current, renewed]) {
      damage(broker)
      await expect.poll(broker.check, patient).toContain(broker.at('cert'))
      replace(broker, pair)
      await expect.poll(broker.check, patient).toBe('')
    }
  },
)

test('a file that is removed right after the start is reported', async () => {
  const file = join(temporaryFolder(), 'cert')
  writeFileSync(file, current.cert)
  const every = vi.fn<typeof clock.every>(() => () => {})
  const events = { renewed: vi.fn(), failed: vi.fn(), stuck: vi.fn(), restored: vi.fn() }
  // Asynchronous file operations wait while the thread pool is busy.
  const work = Array.from({ length: 16 }, () => promisify(pbkdf2)('a', 'b', 20_000, 32, 'sha256'))
  watchRenewal({ ...listenerTls(current), cert: { file, pem: current.cert } }, { ...clock, every }, events)
  rmSync(file)
  await Promise.all(work)
  const [, check] = every.mock.calls[0]!
  await expect.poll(() => (check(), events.failed.mock.calls)).toEqual([[expect.stringContaining('no longer a file')]])
})

test.for(['wss', 'kafkas'])('a renewal of %s in two steps raises no alarm', { tags: ['full'] }, async (scheme) => {
  const { write, check, alarms, command } = await startTls(scheme)
  const logged = async (): Promise<string> => (await check(), command.err.text)
  write('cert', renewed.cert)
  await expect.poll(logged, patient).toContain('cannot reload the TLS files')
  expect(await alarms()).toBe('')
  write('key', renewed.key)
  await expect.poll(logged, patient).toContain('reloaded the TLS files')
  expect(command.err.text).not.toContain('alarm raised')
  write('key', current.key)
  await expect.poll(check, patient).toContain('is not the private key for')
})

test('a renewal without the intermediate certificate raises an alarm until the chain is back', async () => {
  const { at, write, run, alarms, check } = await startTls()
  const intermediate = await datedCertificate('intermediate', -1, 500, authority)
  const { cert, key } = await datedCertificate('broker', -1, 89, intermediate)
  write('key', key)
  write('cert', `${cert}\n${intermediate.cert}`)
  expect([(await run('config', 'reload')).code, await alarms()]).toEqual([0, ''])
  write('cert', cert)
  await expect.poll(check, patient).toContain(`${at('cert')} is missing the intermediate certificate CN=intermediate`)
  await run('config', 'reload')
  expect(await alarms()).toContain('is missing the intermediate')
  write('cert', `${cert}\n${intermediate.cert}`)
  await expect.poll(check, patient).toBe('')
})

test('a reload that cannot load TLS files raises the alarm at once', async () => {
  const { at, write, configure, run, alarms, check, command } = await startTls()
  write('other', renewed.key)
  for (const key of ['missing.key', 'other']) {
    configure(key)
    await run('config', 'reload', '--dry-run')
    expect(await alarms()).toBe('')
    expect((await run('config', 'reload')).code).toBe(3)
    for (let times = 0; times < 4; times++) expect(await check()).toContain(at(key))
    configure('key')
    expect([(await run('config', 'reload')).code, await alarms()]).toEqual([0, ''])
  }
  renameSync(at('key'), at('moved'))
  command.signal('SIGHUP')
  await expect.poll(alarms, patient).toContain(`cannot read ${at('key')}`)
  write('key', current.key)
  await expect.poll(check, patient).toBe('')
})
