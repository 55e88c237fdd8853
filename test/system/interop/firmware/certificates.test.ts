import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Authority } from '../../../support/authority.ts'
import { run, startGodwit, temporary } from '../../../support/program.ts'
import { certificateFiles } from '../kit.ts'

let folder: string
const at = (name: string): string => join(folder, name)

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'godwit-firmware-'))
  const args = ['-Wall', '-o', at('device'), 'device.c', 'mbedtls.c', '-lmbedtls', '-lmbedx509', '-lmbedcrypto']
  execFileSync('cc', args, { cwd: fileURLToPath(new URL('.', import.meta.url)) })
  const [ours, theirs] = [await Authority.make('ours'), await Authority.make('theirs')]
  const pairs = {
    valid: await ours.issue('CN=valid'),
    expired: await ours.issue('CN=expired', { fromMs: Date.now() - 2000, toMs: Date.now() - 1000 }),
    foreign: await theirs.issue('CN=foreign'),
    forged: await (await Authority.make('ours')).issue('CN=forged'),
  }
  writeFileSync(at('ca'), ours.cert.pem)
  for (const [name, { cert, key }] of Object.entries(pairs)) writeFileSync(at(name), `${cert.pem}\n${key.pem}\n`)
})
afterAll(() => rmSync(folder, { recursive: true }))

test.each([
  ['auto', '0'],
  ['node', '0'],
  ['auto', '2'],
])('engine %s with %s threads: mbedTLS wakes with any optional certificate, or none', async (engine, threads) => {
  const own = temporary()
  const [file, der, audit] = [join(own, 'godwit.yaml'), join(own, 'cert.der'), join(own, 'audit')]
  const { cert, key } = await certificateFiles(own)
  writeFileSync(der, new X509Certificate(readFileSync(cert)).raw)
  const tls = { cert, key, ca: at('ca'), requestCert: 'optional' }
  const listeners = [{ url: 'tls://127.0.0.1:0', tls, allowAnonymous: true }]
  const auth = { certificate: { user: 'cn' }, sameClientId: 'separate' }
  writeFileSync(file, JSON.stringify({ listeners, auth, audit: { file: audit } }))
  const env = { GODWIT_SOCKET_ENGINE: engine, GODWIT_THREADS: threads }
  const { port } = new URL((await startGodwit(['--config', file], { env })).urls[0]!)

  // The sockets of Node.js end a handshake with a wrong signature: see docs/reference/compatibility.md.
  const forged = engine === 'node' ? [] : ['forged']
  for (const name of [undefined, 'expired', 'foreign', ...forged, 'valid']) {
    const env = name === undefined ? {} : { DEVICE_CERTIFICATE: at(name) }
    const { code, out, err } = await run(at('device'), [port, der, '1.2', 'ticket', '0', '2'], { env })
    expect.soft({ code, err, wakes: out.match(/^\w+/gm) }, name).toEqual({ code: 0, err: '', wakes: ['full', 'full'] })
  }
  const users = () => readFileSync(audit, 'utf8').match(/(?<="user":")\w+/g)
  await expect.poll(users).toEqual(['valid', 'valid'])
})
