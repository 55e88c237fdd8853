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
