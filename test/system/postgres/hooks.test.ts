import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Collected, connect } from '../../library/support.ts'
import { temporary } from '../../support/program.ts'
import { startNodes } from './nodes.ts'
import { startPostgres } from './server.ts'

test('a stand-in asks the module in `hooks` about the delayed messages of its node', async () => {
  const hooks = join(temporary(), 'hooks.mjs')
  writeFileSync(hooks, "export const authorizePublish = (_, { stored, topic }) => !stored || topic === 't/allowed'")
  const { port } = await startPostgres()
  const [a, b] = await startNodes([port], [{ hooks }, { hooks }, { hooks }])
  const [sender, receiver] = [
    await connect(`tcp://127.0.0.1:${a!.broker.port}`),
    await connect(`tcp://127.0.0.1:${b!.broker.port}`),
  ]
  const got = new Collected<string>()
  receiver.on('message', got.add)
  await receiver.subscribeAsync('t/#', { qos: 1 })
  for (const topic of ['$delayed/3/t/denied', '$delayed/4/t/allowed']) await sender.publishAsync(topic, '', { qos: 1 })
  await a!.broker.kill(true)
  expect(await got.until(1)).toEqual(['t/allowed'])
}, 120_000)
