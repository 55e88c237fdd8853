import { createRequire } from 'node:module'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  type Backend,
  guideModule,
  type Persistence,
  Project,
  sleeper,
  testBackend,
  withAedes,
} from '../../node/aedes-import/kit.ts'
import { freePort, Program, root, run } from '../../support/program.ts'

const packages = join(root, '.peers/aedes-redis/node_modules')

async function redisBackend(isCluster = false): Promise<Backend & { readonly server: Program }> {
  const project = new Project(packages)
  const port = await freePort()
  const options = ['--bind', '127.0.0.1', '--port', `${port}`, '--save', '', '--enable-debug-command', 'local']
  if (isCluster)
    options.push(
      '--cluster-enabled',
      'yes',
      '--cluster-port',
      `${await freePort()}`,
      '--cluster-announce-ip',
      '127.0.0.1',
    )
  const server = new Program('redis-server', options, { cwd: project.folder })
  await server.out.until('Ready to accept connections')
  const redis = createRequire(import.meta.url)(join(packages, 'aedes-persistence-redis')) as (
    options: object,
  ) => Persistence
  const ask = async (...words: string[]): Promise<string> => (await run('redis-cli', ['-p', `${port}`, ...words])).out
  if (isCluster) {
    await ask('cluster', 'addslotsrange', '0', '16383')
    await expect.poll(() => ask('cluster', 'info')).toContain('cluster_state:ok')
  }
  const address = { host: '127.0.0.1', port }
  const module = guideModule('aedes-persistence-redis').replace('6379', `${port}`)
  return {
    server,
    project,
    module: isCluster ? module.replace(/\{ host.*\}/, '{ cluster: [$&] }') : module,
    open: () => redis(isCluster ? { cluster: [address] } : address),
    dump: async () => [
      /^[0-9a-f]{40}/.exec(await ask('debug', 'digest'))![0],
      /rdb_changes_since_last_save:\d+/.exec(await ask('info', 'persistence'))![0],
    ],
  }
}

testBackend(redisBackend)
describe('Redis Cluster', () => testBackend(() => redisBackend(true)))

test('nothing is imported if Redis stops midway', async () => {
  const backend = await redisBackend()
  await withAedes(backend, async (port) => {
    for (const id of ['a', 'b']) await sleeper(port, id, ['set/#', 1])
  })
  const module = `${backend.module.replace('export default', 'const p =').replace('port:', 'maxRetriesPerRequest: 1, port:')}
    const queue = p.outgoingStream.bind(p)
    p.outgoingStream = async function* (client) {
      yield* queue(client)
      p.outgoingStream = queue
      process.kill(${backend.server.pid}, 'SIGKILL')
    }
    export default p`
  const { code, err } = await backend.project.import(module).ended()
  expect([code, backend.project.hasStore]).toEqual([1, false])
  expect(err).toContain('the source failed')
})

/** The module runs `step` once, when the import has read the queue of `a` twice, and so has stored it. */
const afterQueue = (module: string, step: string): string => `${module.replace('export default', 'const p =')}
  const queue = p.outgoingStream.bind(p)
  let reads = 0
  p.outgoingStream = async function* (client) {
    yield* queue(client)
    if (++reads === 2) { ${step} }
  }
  export default p`

test('nothing is imported if a running Aedes accepts a message meanwhile', async () => {
  const backend = await redisBackend()
  const { code, err } = await withAedes(backend, async (port) => {
    await sleeper(port, 'a', ['set/#', 1])
    const step = `const { execSync } = await import('node:child_process')
      execSync('mosquitto_pub -h 127.0.0.1 -p ${port} -q 2 -t set/a -m late')`
    return backend.project.import(afterQueue(backend.module, step)).ended()
  })
  expect([code, backend.project.hasStore]).toEqual([1, false])
  expect(err).toContain('the source changed during the import')
})

test('a message that expires in Redis meanwhile does not stop the import', async () => {
  const backend = await redisBackend()
  await withAedes(backend, async (port, publish) => {
    await sleeper(port, 'a', ['set/#', 1])
    await publish('set/a', 'x')
  })
  const step = `const { Redis } = await import('ioredis')
    const redis = new Redis(${/port: (\d+)/.exec(backend.module)![1]}, '127.0.0.1')
    for (const key of await redis.keys('packet:*')) await redis.expire(key, 0)
    redis.disconnect()`
  expect(await backend.project.import(afterQueue(backend.module, step)).ended()).toMatchObject({ code: 0 })
})
