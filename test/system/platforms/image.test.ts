import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeEach, expect, test } from 'vitest'
import { startPostgres } from '../postgres/server.ts'
import { root, temporary } from '../../support/program.ts'
import { type Container, Engine } from './container.ts'
import { setupTimeoutMs } from './support.ts'

const engine = new Engine()
let built: Promise<void> | undefined
// Programs end with a test, so the first test builds the image.
beforeEach(() => (built ??= engine.build()), setupTimeoutMs)
afterAll(() => engine.remove())

const password = 'a-long-password'
const login = `-u ann -P ${password}`
const firstUser = ['--env=GODWIT_FIRST_USER=ann', `--env=GODWIT_FIRST_PASSWORD=${password}`]
const start = ['start', '--listen', 'tcp://0.0.0.0:1883']
/** An id that the image does not know, with the group of root, as on OpenShift. */
const assignedUser = '1000680000:0'

const createSession = (container: Container): Promise<string> =>
  container.output(`godwit sub ${login} -c -i meter -q 1 -t readings -E`)
const readSession = (container: Container, count: number): Promise<string> =>
  container.output(`godwit sub ${login} -c -i meter -q 1 -t other -C ${count} -W 60`)
const readRetained = (container: Container): Promise<string> =>
  container.output(`godwit sub ${login} -t lamp -C 1 -W 60`)

test.for([
  ['its own user', [], '1883', '1883'],
  ['an assigned user', [`--user=${assignedUser}`], '1000680000', '0'],
] as const)('with %s, a new container has the data of a stopped one', async ([, user, uid, gid]) => {
  const file = join(temporary(), 'password.txt')
  writeFileSync(file, `${password}\n`)
  chmodSync(file, 0o644)
  const options = [...user, `--volume=data-${uid}:/data`, '--env=GODWIT_FIRST_USER=ann']
  const secret = [`--volume=${file}:/run/secrets/password:ro`, '--env=GODWIT_FIRST_PASSWORD_FILE=/run/secrets/password']
  const first = await engine.start([...options, ...secret], start)

  expect(await first.output('cat /proc/1/status')).toMatch(new RegExp(`^Uid:\t${uid}\t.*\nGid:\t${gid}\t`, 'm'))
  expect((await first.exec('touch /var/tmp/file').ended()).err).toContain('Read-only file system')
  expect(await first.output('node -p process.constrainedMemory()')).toBe(`${128 * 2 ** 20}\n`)
  for (const wrong of ['', ' -u ann -P wrong']) expect(await first.exec(`godwit pub -t a -m b${wrong}`).code).toBe(5)

  await createSession(first)
  await first.output(`godwit pub ${login} -q 1 -t readings -m 7`)
  await first.output(`godwit pub ${login} -q 1 -r -t lamp -m bright`)
  expect(await first.stop()).toBe(0)
  expect(await first.log()).toContain('"msg":"stopped"')

  // Without the password, the user can only come from the volume.
  const second = await engine.start(options, start)
  expect(await readRetained(second)).toBe('bright\n')
  expect(await readSession(second, 1)).toBe('7\n')
  expect(await second.stop()).toBe(0)
})

test('the health check passes with the default command, and with another admin port', async () => {
  const container = await engine.start([])
  expect(await container.inspect('.State.Health.Status')).toBe('healthy')

  const other = await engine.launch(['--env=GODWIT_ADMIN_LISTEN=127.0.0.1:18084'])
  await expect.poll(() => other.exec('godwit status').code).toBe(0)
  await expect.poll(() => other.isHealthy()).toBe(true)
})

test.for([
  ['its own user', []],
  ['an assigned user', [`--user=${assignedUser}`]],
] as const)('with %s, the commands that write temporary files work', async ([, user]) => {
  const { folder, port } = await startPostgres()
  // The container has no network, so it uses the Unix socket of the database.
  const replica = [
    `--volume=${folder}:/run/postgresql`,
    `--env=GODWIT_REPLICA=postgres://godwit@/postgres?host=/run/postgresql&port=${port}`,
  ]
  const container = await engine.start([...user, ...firstUser, ...replica], start)
  await createSession(container)
  const line = (topic: string, payload: string): string => `${JSON.stringify({ topic, payload, qos: 1 })}\n`

  await container.output('godwit retained import -', line('lamp', 'bright'))
  await container.output('godwit sessions queue import meter -', line('readings', '1'))
  await container.output('godwit sessions queue replay meter --from -', line('readings', '2'))
  await container.output('godwit sessions queue replay meter --to-topic readings')
  expect(await readRetained(container)).toBe('bright\n')
  expect(await readSession(container, 4)).toBe('1\n2\n1\n2\n')
  expect(await container.output('godwit replica verify')).toContain('is intact')
  // The directory of the running broker's health socket.
  expect(await container.output('ls -A /tmp')).toBe('godwit-runtime\n')
})

test('a backup in /backups is restored to a new volume', async () => {
  const backups = '--volume=backups:/backups'
  const first = await engine.start([backups, ...firstUser], start)
  await first.output(`godwit pub ${login} -q 1 -r -t lamp -m bright`)
  const backup = (await first.output('godwit backup create /backups')).trim()
  await first.output(`godwit backup verify ${backup}`)

  const data = '--volume=restored:/data'
  expect(await engine.run([backups, data], ['restore', backup]).ended()).toMatchObject({ code: 0 })
  expect(await readRetained(await engine.start([data, '--env=GODWIT_FIRST_USER=ann'], start))).toBe('bright\n')
})

test('with the configuration of the Compose project, a second user is added', async () => {
  const config = [
    `--volume=${join(root, 'deploy/compose/godwit.yaml')}:/etc/godwit/godwit.yaml:ro`,
    '--env=GODWIT_CONFIG=/etc/godwit/godwit.yaml',
    '--volume=/secrets',
  ]
  const container = await engine.start([...config, ...firstUser])
  await container.output(`godwit pub ${login} -q 1 -t a -m b`)
  await container.output('godwit users add bob', 'another-password')
  await expect
    .poll(() => container.exec('godwit pub -u bob -P another-password -q 1 -t devices/bob/a -m b').code)
    .toBe(0)
})
