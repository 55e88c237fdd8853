import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt'
import { onTestFinished } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { localCalls } from '../../../src/admin/http/requests.ts'
import type { AuthFiles } from '../../support/auth.ts'
import { outputNode } from '../../support/stored-outputs.ts'

const listeners = [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]

export function connectTo(url: string, clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
  const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }
  const connecting = connectAsync(url, { clientId, protocolVersion: 5, reconnectPeriod: 0, ...kept, ...options })
  onTestFinished(async () => void (await connecting).end(true))
  return connecting
}

/** A node in this process, with the calls of its REST API. */
export async function siteWith(settings: object = {}, files?: AuthFiles) {
  const site = await outputNode({ listeners, durability: 'os', ...settings }, files)
  const call = localCalls(() => site.node.api)
  const connect = (clientId: string, options?: IClientOptions): Promise<MqttClient> =>
    connectTo(site.node.listeners[0]!.url, clientId, options)
  return {
    ...site,
    call,
    connect,
    /** Publishes so many messages with QoS 1. `%n` in the topic stands for the number of each. */
    send: (topic: string, count: number, retain = false) =>
      call(api.messages.publish, {
        messages: Array.from({ length: count }, (_, n) => ({
          topic: topic.replace('%n', String(n)),
          payload: String(n),
          qos: 1,
          retain,
        })),
      }),
    /** Leaves an offline session that subscribes to `jobs`. */
    sleeper: async (clientId: string, options?: IClientOptions): Promise<void> => {
      const client = await connect(clientId, options)
      await client.subscribeAsync('jobs', { qos: 1 })
      await call(api.sessions.disconnect, { id: clientId })
    },
  }
}

export type Site = Awaited<ReturnType<typeof siteWith>>
