import { expect, onTestFinished } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import { silentLog } from '../../src/admin/api/log-level.ts'
import { startNode } from '../../src/node/node.ts'
import { AuthFiles } from './auth.ts'

export const eventually = <T>(read: () => T) => expect.poll(read, { interval: 20 })

/** A node in this process. Its data is in the folder of `files`. */
export async function outputNode(settings: object, files = new AuthFiles()) {
  const base = { listeners: [{ url: 'tcp://127.0.0.1:0' }], data: 'data', admin: { listen: 'off' }, threads: 0 }
  const configOf = (changes: object) => files.config(JSON.stringify({ ...base, ...settings, ...changes }))
  const node = await startNode(configOf({}), silentLog, { restored: () => Promise.resolve() })
  onTestFinished(() => node.close())
  const { outputs, storedOutputs: stored } = adminMethods(() => node.api)
  return {
    node,
    files,
    outputs,
    stored,
    reload: (changes: object = {}) => node.reload(configOf(changes)),
    publish: (topic: string, text: string): void =>
      expect(node.broker.inject({ topic, payload: Buffer.from(text), qos: 1, retain: false })).toBe(true),
  }
}
