import { generateKeyPairSync } from 'node:crypto'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { Authority } from '../../support/authority.ts'
import { godwit, startGodwit, temporary } from '../../support/program.ts'

// To start fast, a broker loads large modules only when its configuration needs them. The test reads the loaded modules from the
// coverage report of Node.

/** The bundler names this file after a folder of the library. */
const x509File = readdirSync('dist/command').find((file) =>
  readFileSync(join('dist/command', file), 'latin1').includes('X509CrlGenerator'),
)

const heavy = new Map([
  ['jose', '/node_modules/jose/'],
  ['ws', '/node_modules/ws/'],
  ['x509', `/dist/command/${x509File}`],
  ['cluster', '/dist/command/node-cluster-'],
  ['admin routes', '/dist/command/admin-routes-index-'],
  ['amqp', '/dist/command/protocols-amqp-'],
  ['stomp', '/dist/command/protocols-stomp-'],
])

/** Starts and stops a broker. @returns which of the `heavy` modules it has loaded */
async function loaded(args: readonly string[]): Promise<string[]> {
  const coverage = join(temporary(), 'coverage')
  const { program } = await startGodwit(args, { env: { NODE_V8_COVERAGE: coverage } })
  program.signal('SIGTERM')
  expect(await program.code).toBe(0)
  const { result } = JSON.parse(readFileSync(join(coverage, readdirSync(coverage)[0]!), 'utf8')) as {
    result: readonly { readonly url: string }[]
  }
  return [...heavy].filter(([, path]) => result.some(({ url }) => url.includes(path))).map(([name]) => name)
}

const tcp = ['--listen', 'tcp://127.0.0.1:0']

describe('a broker loads', () => {
  test('no large module with only a TCP listener', async () => expect(await loaded(tcp)).toEqual([]))

  test('ws with a WebSocket listener', async () =>
    expect(await loaded(['--listen', 'ws://127.0.0.1:0/mqtt'])).toEqual(['ws']))

  test('amqp with an AMQP listener', async () =>
    expect(await loaded([...tcp, '--listen', 'amqp://127.0.0.1:0'])).toEqual(['amqp']))

  test('stomp with a STOMP listener', async () =>
    expect(await loaded([...tcp, '--listen', 'stomp://127.0.0.1:0'])).toEqual(['stomp']))

  for (const [what, more, names] of [
    ['no large module with client certificates', '', []],
    ['x509 with a revocation list', ', crl: [list.pem]', ['x509']],
  ] as const)
    test(what, async () => {
      const folder = temporary()
      const authority = await Authority.make('ours')
      const { cert, key } = await authority.issue('CN=server')
      const list = await authority.revoke([])
      const files = { 'cert.pem': cert, 'key.pem': key, 'ca.pem': authority.cert, 'list.pem': list }
      for (const [name, { pem }] of Object.entries(files)) writeFileSync(join(folder, name), pem)
      const file = join(folder, 'godwit.yaml')
      const tls = `{ cert: cert.pem, key: key.pem, ca: ca.pem, requestCert: true${more} }`
      writeFileSync(file, `listeners: [{ url: "tls://127.0.0.1:0", tls: ${tls} }]\n`)
      expect(await loaded(['--config', file])).toEqual(names)
    })

  test('jose with log-ins by JWT', async () => {
    const folder = temporary()
    const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    writeFileSync(join(folder, 'key.pem'), publicKey.export({ type: 'spki', format: 'pem' }))
    const file = join(folder, 'godwit.yaml')
    const jwt = '{ key: key.pem, issuer: i, audience: a }'
    writeFileSync(file, `listeners: [{ url: "tcp://127.0.0.1:0" }]\nauth: { jwt: ${jwt} }\n`)
    expect(await loaded(['--config', file])).toEqual(['jose'])
  })
})

test('a cluster node loads x509 only at its first start, when it issues its certificate', async () => {
  const folder = temporary()
  const cluster = join(folder, 'cluster')
  expect((await godwit(['cluster', 'init', cluster]).ended()).code).toBe(0)
  const node = ['--cluster', cluster, '--node', 'a', '--cluster-listen', '127.0.0.1:0', '--data', join(folder, 'data')]
  expect(await loaded([...tcp, ...node])).toEqual(['x509', 'cluster', 'admin routes'])
  expect(await loaded([...tcp, ...node])).toEqual(['cluster', 'admin routes'])
})
