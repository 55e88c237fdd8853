import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Exit } from '../../../src/cli/support/io.ts'
import { godwit } from '../../cli/godwit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Cluster } from '../../support/cluster.ts'

test('acl test and streams add know the clients and messages of another node', async () => {
  const answer = JSON.stringify({ result: 'allow', acl: [{ permission: 'deny', action: 'all', topic: 'valves/#' }] })
  const service = createServer((_, response) => response.setHeader('content-type', 'application/json').end(answer))
  await once(service.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void service.close())
  const config = new AuthFiles().write(
    'godwit.yaml',
    `auth: { http: { url: 'http://127.0.0.1:${(service.address() as AddressInfo).port}/' } }
permissions: [{ effect: allow, who: everybody, actions: [read, write], topics: ['#'] }]`,
  )
  const cluster = await Cluster.start(['a', 'b'], undefined, ['--config', config])
  const run = (line: string) => godwit([...line.split(' '), '--data', cluster.node('a').data])
  const tank = await connectAsync(cluster.node('b').url, { username: 'tank', password: 'secret', reconnectPeriod: 0 })
  onTestFinished(() => tank.endAsync(true))

  const tested = await run('acl test tank pub valves/1')
  expect([tested.code, tested.out]).toEqual([Exit.refused, expect.stringContaining('denied by HTTP hook, acl[0]')])

  await run('streams add levels --filter level --node b')
  for (const level of ['1', '2', '3']) await tank.publishAsync('level', level, { qos: 1 })
  expect((await run('streams add levels --max-messages 1')).err).toContain('would delete about 2 messages')
  expect((await run('streams add levels --max-messages 1 --delete-messages')).err).toContain('delete about 2 messages')
  await expect.poll(async () => (await run('streams show levels --json')).out).toContain('"messages":1,')
})
