import { once } from 'node:events'
import { mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type TLSSocket } from 'node:tls'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ClientListeners } from '../../../../src/node/listeners.ts'
import { clock, random } from '../../../../src/base/platform/host.ts'
import { startBroker, temporaryFolder } from '../../../support/broker.ts'
import { type Certificates, makeCertificates } from '../../../support/certificates.ts'
import { listenOptions } from '../net/listen-kit.ts'

const [first, second, third] = await Promise.all([
  makeCertificates('first'),
  makeCertificates('second'),
  makeCertificates('third'),
])

/** Writes a new folder, and replaces the link to it, as Kubernetes does. */
function swapLink(folder: string, name: string, { cert, key }: Certificates): void {
  mkdirSync(join(folder, name))
  writeFileSync(join(folder, name, 'cert'), cert)
  writeFileSync(join(folder, name, 'key'), key)
  symlinkSync(name, join(folder, 'next'))
  renameSync(join(folder, 'next'), join(folder, '..data'))
}

/** Replaces the link of one file, as certbot does. */
function relink(file: string, text: string): void {
  writeFileSync(`${file}3`, text)
  symlinkSync(`${file}3`, `${file}.link`)
  renameSync(`${file}.link`, file)
}

test.each([
  ['auto', 0, 'tls'],
  ['auto', 1, 'wss'],
  ['node', 0, 'tls'],
  ['node', 0, 'wss'],
] as const)('engine %s with %i threads renews the certificates of %s', async (engine, threads, transport) => {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  onTestFinished(() => void vi.unstubAllEnvs())
  const folder = temporaryFolder()
  swapLink(folder, '1', first)
  const pem = (name: 'cert' | 'key') => {
    symlinkSync(`..data/${name}`, join(folder, name))
    return { file: join(folder, name), pem: first[name] }
  }
  const pair = { cert: pem('cert'), key: pem('key') }
  const tls = { ...pair, requestCert: false, sni: [{ hosts: ['named'], ...pair }] }
  const address = { transport, host: '127.0.0.1', port: 0, path: '', url: `${transport}://127.0.0.1:0` }
  const listeners = [{ ...address, tls, allowAnonymous: true, durability: 'memory' as const }]
  const warn = vi.fn<(fields: object, message: string) => void>()
  const fast = { ...clock, every: (ms: number, tick: () => void) => clock.every(ms === 2000 ? 5 : ms, tick) }
  const open = new ClientListeners({
    broker: (await startBroker()).node.broker,
    host: { clock: fast, random, log: { debug() {}, info() {}, warn, error() {} } },
    pending: listenOptions().pending,
    config: { threads, listeners },
  })
  await open.open(listeners)
  onTestFinished(async () => {
    const closing = open.close()
    open.disconnectAll()
    await closing
    await open.stopThreads()
  })
  const handshake = async (servername: string): Promise<TLSSocket> => {
    const port = Number(new URL(open.urls[0]!).port)
    const socket = connect({ host: '127.0.0.1', port, servername, rejectUnauthorized: false }).on('error', () => {})
    await once(socket, 'secureConnect')
    return socket
  }
  const served = async (): Promise<string> => {
    const sockets = await Promise.all(['other', 'named'].map(handshake))
    const names = sockets.map((socket) => socket.getPeerCertificate().subject.CN)
    for (const socket of sockets) socket.destroy()
    return names.join()
  }
  expect(await served()).toBe('first,first')
  swapLink(folder, '2', second)
  await expect.poll(served, { interval: 10 }).toBe('second,second')

  relink(pair.cert.file, third.cert)
  const why = `${pair.key.file} is not the private key for ${pair.cert.file}`
  await expect.poll(() => warn.mock.lastCall?.[0], { interval: 10 }).toMatchObject({ why })
  expect(await served()).toBe('second,second')
  writeFileSync(pair.key.file, third.key)
  await expect.poll(served, { interval: 10 }).toBe('third,third')
})
