import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import mqtt from 'mqtt'
import { expect, test } from 'vitest'
import { readManifest, writeManifest } from '../../src/cli/commands/backup/manifest.ts'
import { createBroker } from '../../src/index.ts'
import { filesBelow } from '../../src/base/platform/files/data-snapshot.ts'
import { temporaryFolder } from '../support/broker.ts'
import { startGodwit } from '../support/program.ts'
import { godwit } from './godwit.ts'

/** A disk with a store in `data`, and these files. `DISK` in them stands for its path. */
function diskWith(files: Readonly<Record<string, string>>): string {
  const disk = temporaryFolder()
  cpSync('test/store/golden/format-4', join(disk, 'data'), { recursive: true })
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(disk, name)), { recursive: true })
    writeFileSync(join(disk, name), text.replaceAll('DISK', disk))
  }
  return disk
}

async function backUp(disk: string, config?: string, env = {}): Promise<{ backup: string; err: string }> {
  const flags = ['--data', join(disk, 'data'), ...(config ? ['-c', join(disk, config)] : [])]
  const { code, out, err } = await godwit(['backup', 'create', temporaryFolder(), ...flags], { env })
  expect(code, err).toBe(0)
  return { backup: out.trim(), err: err.replaceAll(disk, 'DISK') }
}

function savedFiles(backup: string, disk: string): string[] {
  const names = ['config', 'elsewhere'].flatMap((name) => filesBelow(backup, name))
  return names.map((name) => name.replace(disk, '/DISK'))
}

const twoFolders = {
  'etc/godwit.yaml': 'data: DISK/data\nauth: { users: users.yaml, mosquitto: { acl_file: ../acl } }\n',
  'etc/users.yaml': 'users:\n',
  acl: 'topic read #\n',
}

test.each(['running', 'stopped'])('a device logs in after the disk of a %s broker is lost', async (state) => {
  const disk = temporaryFolder()
  const config = join(disk, 'godwit.yaml')
  writeFileSync(config, 'data: data\nadmin: { listen: "off" }\nauth: { users: users.yaml }\n')
  const password = 'a long password'
  expect((await godwit(['users', 'add', 'meter', '--file', join(disk, 'users.yaml')], { input: password })).code).toBe(
    0,
  )
  const start = async (): Promise<{ device: mqtt.MqttClient; stop: () => Promise<void> }> => {
    const { program, urls } = await startGodwit(['-c', config, '--listen', 'tcp://127.0.0.1:0'], {
      env: { GODWIT_DATA: '' },
    })
    const stop = async (): Promise<void> => {
      program.signal('SIGTERM')
      expect(await program.code).toBe(0)
    }
    return { device: await mqtt.connectAsync(urls[0]!, { username: 'meter', password, reconnectPeriod: 0 }), stop }
  }
  const before = await start()
  await before.device.publishAsync('reading', '7', { qos: 1, retain: true })
  await before.device.endAsync()
  if (state === 'stopped') await before.stop()
  const { backup } = await backUp(disk)
  if (state === 'running') await before.stop()
  rmSync(disk, { recursive: true })

  const { code, err } = await godwit(['restore', backup, '--data', join(disk, 'data'), '--config-to', disk])
  expect([code, err]).toEqual([0, expect.not.stringContaining('warning')])
  const { device } = await start()
  const reading = new Promise((resolve) => device.on('message', (_, payload) => resolve(String(payload))))
  await device.subscribeAsync('reading')
  expect(await reading).toBe('7')
  await device.endAsync()
})

test('a backup has the configuration of the last start, also of a program', async () => {
  const disk = diskWith({ 'own.yaml': 'presence: true\n' })
  for (const config of [join(disk, 'own.yaml'), undefined]) {
    await (await createBroker({ data: join(disk, 'data'), ...(config && { config }) })).close()
    const { backup, err } = await backUp(disk)
    expect(savedFiles(backup, disk)).toEqual(config ? ['config/own.yaml'] : [])
    expect(err.includes('not included: configuration, users and ACL files')).toBe(!config)
  }
})

test('a backup has the named files for its owner only, and names the secrets that it leaves out', async () => {
  const key = '-----BEGIN PRIVATE KEY-----\nSECRET'
  const secrets = { 'key.pem': key, 'both.pem': key, phrase: 'SECRET', jwks: '{ "k": "SECRET" }', db: 'SECRET' }
  const disk = diskWith({
    'godwit.yaml': `
listeners:
  - { url: "tls://127.0.0.1:1", tls: { cert: cert.pem, key: key.pem, passphraseFile: phrase } }
  - { url: "tls://127.0.0.1:2", tls: { cert: both.pem, key: both.pem }, auth: { mosquitto: { password_file: b/passwd } } }
auth: { users: users.yaml, jwt: { jwks: jwks, issuer: i, audience: a } }
admin: { tokenFile: token }
replica: { url: "postgres://u@localhost/d", passwordFile: db }
cluster: { directory: keys }`,
    'cert.pem': '-----BEGIN CERTIFICATE-----',
    'users.yaml': 'users:\n',
    'b/passwd': '',
    ...secrets,
  })
  const { backup, err } = await backUp(disk, 'godwit.yaml', { GODWIT_FIRST_PASSWORD: 'SECRET' })
  const saved = ['b/passwd', 'cert.pem', 'godwit.yaml', 'users.yaml'].map((name) => `config/${name}`)
  expect(savedFiles(backup, disk)).toEqual(saved)
  for (const name of [...saved, 'config', 'config/b']) expect(statSync(join(backup, name)).mode & 0o077).toBe(0)
  for (const name of filesBelow(backup, '.')) expect(readFileSync(join(backup, name), 'utf8')).not.toContain('SECRET')
  const verified = await godwit(['backup', 'verify', backup])
  const restored = await godwit(['restore', backup, '--data', temporaryFolder()])
  for (const text of [err, verified.err, restored.err].map((one) => one.replaceAll(disk, 'DISK'))) {
    for (const name of [...Object.keys(secrets), 'token']) expect(text).toContain(`not included: DISK/${name}\n`)
    expect(text).toMatch(/the cluster key, in DISK\/keys\n.*GODWIT_FIRST_PASSWORD\n/)
  }
})

test('a backup has the included files, passwords and rules of a mosquitto.conf', async () => {
  const disk = diskWith({
    'etc/mosquitto.conf': 'listener 1883\ninclude_dir DISK/etc/conf.d\n',
    'etc/conf.d/a.conf': 'password_file DISK/etc/passwd\nacl_file DISK/acl\n',
    'etc/passwd': '',
    acl: '',
  })
  const { backup } = await backUp(disk, 'etc/mosquitto.conf')
  const saved = ['config/conf.d/a.conf', 'config/mosquitto.conf', 'config/passwd', 'elsewhere/DISK/acl']
  expect(savedFiles(backup, disk)).toEqual(saved)
})

test.each([
  ['auth: { users: users.yaml }', 'warning: the backup does not include DISK/users.yaml: no such file'],
  ['auth: { users: data }', 'warning: the backup does not include DISK/data: it is not a regular file'],
  ['auth: [', 'warning: the backup does not include the files that DISK/godwit.yaml references'],
])('the configuration "%s" does not prevent a backup', async (text, warning) => {
  const disk = diskWith({ 'godwit.yaml': text })
  const { backup, err } = await backUp(disk, undefined, { GODWIT_CONFIG: join(disk, 'godwit.yaml') })
  expect([savedFiles(backup, disk), err]).toEqual([['config/godwit.yaml'], expect.stringContaining(warning)])
})

test.each<[string[], string | undefined, string[]]>([
  [[], undefined, []],
  [[], 'n\n', []],
  [['--yes'], 'y\n', []],
  [['--config-to', 'DISK/new', '--dry-run'], 'y\n', []],
  [['--config-to', 'DISK/new'], undefined, ['./new/godwit.yaml', './new/users.yaml']],
  [[], 'y\n', ['./acl', './etc/godwit.yaml', './etc/users.yaml']],
])('restore %j with the answer %j creates %j', async (flags, input, created) => {
  const disk = diskWith(twoFolders)
  const { backup } = await backUp(disk, 'etc/godwit.yaml')
  rmSync(disk, { recursive: true })
  mkdirSync(disk)
  const args = ['restore', backup, '--data', temporaryFolder(), ...flags.map((flag) => flag.replace('DISK', disk))]
  const { code, err } = await godwit(args, input === undefined ? {} : { terminal: true, input })
  expect([code, filesBelow(disk, '.')]).toEqual([0, created])
  expect(err).toContain(`${disk}/acl does not exist; its copy is ${backup}/elsewhere${disk}/acl`)
  expect(err.includes('start the broker with --data')).toBe(created.length > 0)
  for (const name of created) expect(statSync(join(disk, name)).mode & 0o077).toBe(0)
})

test('restore replaces no file and follows no link', async () => {
  const disk = diskWith(twoFolders)
  const { backup } = await backUp(disk, 'etc/godwit.yaml')
  writeFileSync(join(disk, 'etc/users.yaml'), 'newer')
  rmSync(join(disk, 'etc/godwit.yaml'))
  symlinkSync(join(disk, 'other'), join(disk, 'etc/godwit.yaml'))
  const flags = ['--data', join(disk, 'data'), '--replace', '--yes', '--config-to', join(disk, 'etc')]
  const { code, err } = await godwit(['restore', backup, ...flags])
  expect([code, err]).toEqual([0, expect.stringContaining(`kept ${disk}/etc/users.yaml, which differs`)])
  expect([readFileSync(join(disk, 'etc/users.yaml'), 'utf8'), existsSync(join(disk, 'other'))]).toEqual([
    'newer',
    false,
  ])
})

test('a damaged copy is reported, and the rest is restored', async () => {
  const { backup } = await backUp(diskWith(twoFolders), 'etc/godwit.yaml')
  writeFileSync(join(backup, 'config/users.yaml'), 'use')
  const verified = await godwit(['backup', 'verify', backup])
  expect([verified.code, verified.out]).toEqual([1, 'config/users.yaml: missing, or wrong checksum\n'])
  const folder = temporaryFolder()
  const { err } = await godwit(['restore', backup, '--data', temporaryFolder(), '--config-to', folder])
  expect([filesBelow(folder, '.'), err]).toEqual([['./godwit.yaml'], expect.stringContaining('users.yaml is damaged')])
})

test.each([
  ['"../users.yaml"', 'name: points outside its directory'],
  ['"/users.yaml"', 'name: points outside its directory'],
  ['"other.yaml"', 'wrong checksum'],
])('restore refuses a manifest in which a name was changed to %s', async (name, text) => {
  const { backup } = await backUp(diskWith(twoFolders), 'etc/godwit.yaml')
  const file = join(backup, 'backup.json')
  writeFileSync(file, readFileSync(file, 'utf8').replace('"users.yaml"', name))
  const { code, err } = await godwit(['restore', backup, '--data', temporaryFolder(), '--config-to', temporaryFolder()])
  expect([code, err]).toEqual([1, expect.stringContaining(text)])
})

test('a backup of an earlier version is restored, and the command says what it lacks', async () => {
  const { backup } = await backUp(diskWith({}))
  writeManifest(backup, { ...readManifest(backup), configuration: undefined })
  const data = temporaryFolder()
  const { code, err } = await godwit(['restore', backup, '--data', data, '--config-to', temporaryFolder()])
  expect([code, err]).toEqual([0, expect.stringContaining('an earlier version created this backup')])
  expect(filesBelow(data, 'log')).toEqual(filesBelow(join(backup, 'data'), 'log'))
})
