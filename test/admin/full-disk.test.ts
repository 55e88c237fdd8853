import { expect, test, vi } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { adminNode } from './node.ts'
import { ScriptedSink, scriptedOutput } from './outputs/kit.ts'

test('changes get an answer while nothing can be written', async () => {
  const node = await adminNode({ config: { outputs: [scriptedOutput(new ScriptedSink(), {})] } })
  const { store } = node.broker.node.broker.parts
  await expect.poll(() => node.ask('GET', '/v1/outputs/readings')).toMatchObject({ state: 'running' })
  await node.ask('PUT', '/v1/queues/q', { filter: 't' })
  await RawClient.connect(node.broker, 5, { clientId: 'lamp' })
  vi.spyOn(store, 'whenDurable').mockImplementationOnce(
    () => void vi.spyOn(store, 'stalled', 'get').mockReturnValue(true),
  )
  for (const [method, path, body, error] of [
    ['POST', '/v1/bans', { client: 'c' }, 'not-stored'],
    ['POST', '/v1/bans/delete', { client: 'c' }, 'full'],
    ['POST', '/v1/outputs/readings/pause', {}, 'full'],
    ['POST', '/v1/devices/lamp/attributes', { attributes: { a: 'b' } }, 'full'],
    ['DELETE', '/v1/devices/lamp', undefined, 'full'],
    ['DELETE', '/v1/queues/q', undefined, 'full'],
  ] as const)
    expect(await node.ask(method, path, body), path).toMatchObject({ error })
  vi.restoreAllMocks()
})
