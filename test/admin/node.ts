import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { startBroker, temporaryFolder, type TestBroker, type TestBrokerOptions } from '../support/broker.ts'

export interface AdminAnswer extends Record<string, unknown> {
  readonly status: number
}

export interface AdminNode {
  readonly broker: TestBroker
  /** The data directory, for `--data`. */
  readonly data: string
  readonly ask: (method: string, path: string, body?: object) => Promise<AdminAnswer>
}

/** Starts a broker with an admin listener. Both stop when the test ends. */
export async function adminNode(options: TestBrokerOptions = {}): Promise<AdminNode> {
  const data = options.data ?? temporaryFolder()
  const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined }
  const broker = await startBroker({ ...options, data, config: { durability: 'memory', ...options.config, admin } })
  const authorization = `Bearer ${readFileSync(join(data, 'admin-token'), 'utf8').trim()}`
  return {
    broker,
    data,
    ask: async (method, path, body) => {
      const answer = await fetch(`${broker.node.admin!}${path}`, {
        method,
        headers: { authorization, ...(body && { 'content-type': 'application/json' }) },
        ...(body && { body: JSON.stringify(body) }),
      })
      return { ...((await answer.json()) as object), status: answer.status }
    },
  }
}
