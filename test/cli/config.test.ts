import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

let folder: string
beforeEach(() => (folder = temporaryFolder()))

function file(name: string, text: string): string {
  const path = join(folder, name)
  writeFileSync(path, text, { mode: 0o600 })
  return path
}

const env = { GODWIT_DURABILITY: '' }

describe('config check', () => {
  test('accepts a valid file', async () => {
    const path = file('a.yaml', 'logLevel: warn\n')
    expect(await godwit(['config', 'check', path], { env })).toEqual({ code: 0, out: '', err: `${path} is valid\n` })
    expect(await godwit(['config', 'check', '-c', path, '--json'], { env })).toMatchObject({
      code: 0,
      out: '{"schemaVersion":1,"valid":true,"problems":[],"warnings":[]}\n',
    })
  })

  test('shows the line and column of each mistake, and suggestions', async () => {
    const path = file('a.yaml', 'listners: 1\nlimits:\n  packetBytes: 3\n')
    const { code, out, err } = await godwit(['config', 'check', path], { env })
    expect([code, out]).toEqual([3, ''])
    expect(err.split('\n').slice(0, 2)).toEqual([
      `${path}:1:1: listners: unknown key, did you mean "listeners"?`,
      `${path}:3:16: limits.packetBytes: must be a number of bytes or a size like 20M, from 128 to 268435460, not 3`,
    ])
    const json = await godwit(['config', 'check', path, '--json'], { env })
    expect([json.code, json.err]).toEqual([3, ''])
    expect((JSON.parse(json.out) as { problems: unknown[] }).problems[0]).toMatchObject({ line: 1, key: 'listners' })
  })

  test.each([
    ['users', 'auth:\n  users: users.yaml\n', 'users.yaml:1:1'],
    [
      'certificate',
      'listeners:\n  - url: tls://127.0.0.1:0\n    tls: {cert: bad.pem, key: bad.pem}\n',
      'a.yaml:3:17: listeners.0.tls.cert: ',
    ],
    [
      'damaged certificate',
      'listeners:\n  - url: tls://127.0.0.1:0\n    tls: {cert: damaged.pem, key: damaged.pem}\n',
      'a.yaml:3:10: listeners.0.tls: ',
    ],
    ['token', 'admin: {tokenFile: bad.pem}\n', 'a.yaml:1:20: admin.tokenFile: '],
    ['cluster directory', 'cluster: {directory: none, node: a, listen: 127.0.0.1:0}\n', 'contains no cluster'],
  ])('checks the named files: %s', async (_, text, wanted) => {
    file('users.yaml', 'lamp: 3\n')
    file('bad.pem', 'no certificate\n')
    const pem = (name: string) => `-----BEGIN ${name}-----\nAAAA\n-----END ${name}-----\n`
    file('damaged.pem', pem('CERTIFICATE') + pem('PRIVATE KEY'))
    const { code, err } = await godwit(['config', 'check', file('a.yaml', text)], { env })
    expect([code, err]).toEqual([3, expect.stringContaining(wanted)])
  })

  test('names a missing file', async () => {
    const { code, err } = await godwit(['config', 'check', join(folder, 'none.yaml')], { env })
    expect([code, err]).toEqual([3, expect.stringContaining('none.yaml: no such file')])
  })
})

describe('config show', () => {
  const sourcesOf = (out: string) => new Map(out.split('\n').map((line) => line.split('\t') as [string, string]))

  test('shows each setting in use with its source', async () => {
    const path = file('a.yaml', 'logLevel: warn\nlimits:\n  packetBytes: 1000\n  sysSeconds: 5\noverflow: reject\n')
    const args = ['config', 'show', path, '--log-level', 'error']
    const { code, out, err } = await godwit(args, { env: { ...env, GODWIT_LIMITS_SYS_SECONDS: '7' } })
    expect([code, err]).toEqual([0, ''])
    const lines = out.split('\n')
    expect(lines[0]).toBe('SETTING\tVALUE\tSOURCE')
    for (const line of [
      'logLevel\terror\t--log-level',
      `limits.packetBytes\t1000\t${path}:3`,
      'limits.sysSeconds\t7\tGODWIT_LIMITS_SYS_SECONDS',
      `overflow\treject\t${path}:5`,
      'limits.keepAliveSeconds\t65535\tdefault',
    ])
      expect(lines).toContain(line)
    expect(sourcesOf(out).size).toBeGreaterThan(30)
  })

  test('hides secrets', async () => {
    const text = [
      'cluster: {joinToken: sesame-open, node: a, listen: 127.0.0.1:0, join: [127.0.0.1:1]}',
      'auth: {http: {url: "https://auth.example/?key=sesame-open"}}',
    ].join('\n')
    const { code, out } = await godwit(['config', 'show', file('a.yaml', text), '--json'], { env })
    expect([code, out]).toEqual([0, expect.not.stringContaining('sesame')])
    expect(out).toContain('"key":"cluster.joinToken","value":"(hidden)"')
    expect(out).toContain('"value":"https://auth.example/?(hidden)"')
  })

  test('refuses an invalid file with exit code 3', async () => {
    expect(await godwit(['config', 'show', file('a.yaml', 'x: 1\n')], { env })).toMatchObject({ code: 3, out: '' })
  })
})

describe('config diff', () => {
  test('shows differences in effect, and exits with 1', async () => {
    const before = file('a.yaml', 'limits: {packetBytes: 1000}\nstore: {cacheBytes: 1048576}\n')
    const after = file('b.yaml', '# the default\noverflow: drop-newest\nlimits: {packetBytes: 2000}\n')
    const { code, out, err } = await godwit(['config', 'diff', before, after])
    expect([code, err]).toEqual([1, ''])
    expect(out).toBe(
      [
        'SETTING\tBEFORE\tAFTER\tTAKES EFFECT',
        'limits.packetBytes\t1000\t2000\tat a reload',
        'store.cacheBytes\t1048576\t16777216\tat the next start\n',
      ].join('\n'),
    )
  })

  test('exits with 0 without differences', async () => {
    const path = file('a.yaml', 'logLevel: info\n')
    const other = file('b.yaml', '')
    expect(await godwit(['config', 'diff', path, other])).toEqual({ code: 0, out: '', err: 'no differences\n' })
  })
})

test('config schema prints a JSON Schema that refuses unknown keys', async () => {
  const { code, out } = await godwit(['config', 'schema'])
  expect(code).toBe(0)
  expect(JSON.parse(out)).toMatchObject({
    $schema: 'http://json-schema.org/draft-07/schema#',
    additionalProperties: false,
    properties: {
      logLevel: { enum: ['debug', 'info', 'warn', 'error', 'silent'] },
      limits: { properties: { packetBytes: { minimum: 128, maximum: 268_435_460 } } },
    },
  })
})
