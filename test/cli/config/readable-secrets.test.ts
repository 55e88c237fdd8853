import { chmodSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect, test } from 'vitest'
import { loadAsStart } from '../../../src/cli/commands/config/load.ts'
import { readableSecrets } from '../../../src/cli/commands/config/readable-secrets.ts'
import { quickHash, tokenKey } from '../../support/auth.ts'
import { temporary } from '../../support/program.ts'

const pem = (name: string): string => `-----BEGIN ${name}-----\nAA==\n-----END ${name}-----\n`
const files = {
  'cert.pem': pem('CERTIFICATE'),
  'key.pem': pem('PRIVATE KEY'),
  'public.pem': tokenKey,
  'keys.psk': 'meter-1:00112233445566778899aabbccddeeff\n',
  passwd: `meter-1:${await quickHash('pw')}\n`,
}
const pair = { cert: 'cert.pem', key: 'key.pem' }
const listening = (tls: object): object => ({ listeners: [{ url: 'tls://127.0.0.1:8883', tls }] })
const bridge = { url: 'mqtt://127.0.0.1:1', username: 'u', out: ['x/#'] }

test.for<[what: string, settings: object, warned: string[]]>([
  ['no secret', { bridges: { cloud: bridge } }, []],
  ['a public key', { auth: { jwt: { issuer: 'i', audience: 'a', key: 'public.pem' } } }, []],
  ['a password', { bridges: { cloud: { ...bridge, password: 'hunter2' } } }, ['godwit.yaml']],
  ['a password in a URL', { replica: 'postgres://u:hunter2@127.0.0.1:1/db' }, ['godwit.yaml']],
  ['a TLS key', listening(pair), ['key.pem']],
  ['a key for a host name', listening({ ...pair, sni: [{ hosts: ['a.example'], ...pair }] }), ['key.pem']],
  ['pre-shared keys', listening({ psk: { file: 'keys.psk' } }), ['keys.psk']],
  ['password hashes', { auth: { mosquitto: { password_file: 'passwd' } } }, ['passwd']],
])('a configuration with %s', ([, settings, warned]) => {
  const folder = temporary()
  const all = Object.entries({ ...files, 'godwit.yaml': JSON.stringify(settings) })
  for (const [name, text] of all) writeFileSync(join(folder, name), text)
  const config = loadAsStart({ config: join(folder, 'godwit.yaml') }, {})
  const warnings = (folderMode: number, fileMode: number): string[] => {
    chmodSync(folder, folderMode)
    for (const [name] of all) chmodSync(join(folder, name), fileMode)
    const found = readableSecrets(config)
    expect(JSON.stringify(found)).not.toContain('hunter2')
    return found.map(({ source }) => basename(source))
  }
  expect([warnings(0o755, 0o644), warnings(0o755, 0o640), warnings(0o700, 0o644)]).toEqual([warned, [], []])
})
