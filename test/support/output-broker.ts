import { expect } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import { loadConfig } from '../../src/node/config/config.ts'
import { startBroker, temporaryFolder } from './broker.ts'

/** A broker in this process, with one output of all topics. */
export async function brokerWithOutput(settings: object) {
  const file = JSON.stringify({ outputs: { out: { filter: '#', ...settings } } })
  const { outputs } = loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile: () => file })
  const { node } = await startBroker({ data: temporaryFolder(), config: { outputs } })
  const admin = adminMethods(() => node.api)
  return {
    publish: (topic: string, text: string) =>
      node.broker.inject({ topic, payload: Buffer.from(text), qos: 1, retain: false }),
    shows: (fields: object) => expect.poll(() => admin.outputs.get('out')).toMatchObject(fields),
  }
}
