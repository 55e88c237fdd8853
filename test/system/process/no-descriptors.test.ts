import { readFileSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { as, logInAt, openAt, passwordLine } from '../../node/kit.ts'
import { main, Program, readListeners, root, temporary } from '../../support/program.ts'
import { connectPacket } from '../../support/raw.ts'

const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
admin: { listen: '127.0.0.1:0' }
auth: { mosquitto: { password_file: passwd } }
temporaryRefusals: code
store: { segmentBytes: 1048576, checkpointBytes: 1048576, cacheBytes: 1048576 }
`

async function start(env: Record<string, string>, folder = temporary()) {
  writeFileSync(join(folder, 'godwit.yaml'), configuration)
  writeFileSync(join(folder, 'passwd'), passwordLine('ann', 'x'), { mode: 0o600 })
  const preload = `file://${join(root, 'test/node/exhaust-descriptors.mjs')}`
  const line = 'ulimit -n 256; exec "$0" --import "$1" "$2" start --config godwit.yaml --data data'
  const program = new Program('sh', ['-c', line, process.execPath, preload, main], { cwd: folder, env })
  const { port } = await readListeners(program)
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  onTestFinished(() => agent.destroy())
  const [url, token] = ['admin', 'admin-token'].map((name) => readFileSync(join(folder, 'data', name), 'utf8').trim())
  const options = { agent, headers: { authorization: `Bearer ${token}` } }
  /** 0: the connection was closed. */
  const statusOf = (path: string) =>
    new Promise<number>((resolve) =>
      request(url! + path, options, (answer) => answer.resume().on('end', () => resolve(answer.statusCode!)))
        .on('error', () => resolve(0))
        .end(),
    )
  const signal = async (answer: string): Promise<void> => {
    program.signal('SIGUSR2')
    await program.err.until(`descriptors: ${answer}`)
  }
  return { folder, program, port, statusOf, exhaust: () => signal('EMFILE'), release: () => signal('released') }
}

const payload = Buffer.alloc(200_000)
const reader = { clientId: 'reader', clean: false, properties: { sessionExpiryInterval: 3600 } }

test.each([
  ['epoll', { GODWIT_SOCKET_ENGINE: 'auto', GODWIT_THREADS: '0', FREE_DESCRIPTORS: '0' }],
  ['threads, some are free', { GODWIT_SOCKET_ENGINE: 'auto', GODWIT_THREADS: '2', FREE_DESCRIPTORS: '2' }],
  ['node', { GODWIT_SOCKET_ENGINE: 'node', FREE_DESCRIPTORS: '0' }],
])('without file descriptors, the broker loses no message, and all its parts recover: %s', async (_, env) => {
  const first = await start(env)
  const [[away], [earlier]] = [await logInAt(first.port, reader), await logInAt(first.port)]
  await away.subscribe('a', 1)
  await away.disconnect()
  let queued = 0
  for (; queued < 30; queued++) await earlier.publish('a', payload, { qos: 1, messageId: 1 }).expect('puback')
  first.program.signal('SIGTERM')
  await first.program.code

  // After a restart, the files of the queue are not open.
  const { program, port, statusOf, exhaust, release } = await start(env, first.folder)
  const [back, withPassword, [publisher]] = [
    await openAt(port),
    await openAt(port),
    await logInAt(port, { ...reader, clientId: 'publisher' }),
  ]
  await statusOf('/livez')
  await exhaust()
  for (const path of ['/metrics', '/', '/v1/status', '/v1/history']) await statusOf(path)
  await withPassword.send(connectPacket(5, as('ann', 'x'))).expect('connack')
  await back.send(connectPacket(5, reader)).expect('connack')
  for (let count = 0; count < queued; count++) {
    const { messageId } = await back.expect('publish')
    back.send({ cmd: 'puback', messageId: messageId! })
  }
  await back.disconnect()
  // These need a new segment and a checkpoint.
  for (let messageId = 1; messageId <= 12; messageId++) publisher.publish('a', payload, { qos: 1, messageId })
  // The history reads the size of the process each second.
  const recorded = program.err.text.length
  if (env.FREE_DESCRIPTORS === '0') await expect.poll(() => program.err.text.slice(recorded)).toContain('"alarm"')
  await release()

  const answers = []
  while (answers.length < 12) answers.push((await publisher.expect('puback')).reasonCode ?? 0)
  const [again] = await logInAt(port, reader)
  for (const code of answers)
    if (code === 0) again.send({ cmd: 'puback', messageId: (await again.expect('publish')).messageId! })
  await expect
    .poll(async () => (await publisher.publish('a', 'x', { qos: 1, messageId: 1 }).next()).reasonCode ?? 0)
    .toBe(0)
  expect((await logInAt(port, as('ann', 'x')))[1]).toBe(0)
  for (const path of ['/metrics', '/', '/v1/status']) await expect.poll(() => statusOf(path)).toBe(200)
  program.signal('SIGTERM')
  expect([await program.code, program.err.text.includes('corrupt')]).toEqual([0, false])
})
