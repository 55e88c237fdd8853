import { connectAsync } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import { api, type ApiRoute, httpRequestOf, type InputOf } from '../../../src/admin/api/index.ts'
import { AuthFiles } from '../../support/auth.ts'
import { type Headers, peopleNode, writeUsers } from '../people/kit.ts'
import { bearer } from '../tokens/kit.ts'

export const deviceSettings = {
  topics: ['up/%d+'],
  groups: { staff: { listed: false } },
  attributes: { interval: { filter: 'status/+', value: 'payload.interval' } },
  desired: { config: { attributes: ['interval'], topic: 'config/%d', payload: "{'interval': int(desired.interval)}" } },
}

const users = {
  'acme-1': { groups: ['meters', 'north'] },
  'acme-2': { groups: ['meters'] },
  'globex-1': { groups: ['meters', 'north'] },
  'globex-2': { groups: ['meters'] },
}

/** Requests with these credentials. */
function callerOf(url: string, headers: Headers) {
  const send = async (route: ApiRoute, input: object = {}) => {
    const { target, body } = httpRequestOf(route, input)
    const sent = { ...headers, 'content-type': 'application/json' }
    const answer = await fetch(url + target, { method: route.method, headers: sent, body: JSON.stringify(body) })
    return { ...((await answer.json()) as Record<string, unknown>), status: answer.status }
  }
  const call = async <Input extends object, Answer>(route: ApiRoute<Input, Answer>, input: NoInfer<Input>) => {
    const answer = await send(route, input)
    expect(answer).toMatchObject({ status: 200 })
    return answer as Answer
  }
  return { headers, send, call }
}

export function customerFiles(people: Record<string, object>): AuthFiles {
  const files = new AuthFiles()
  writeUsers(files, { ...users, ...people })
  return files
}

/** A node with two devices of each of the customers acme and globex, and an `operate` token for each customer. */
export async function customerNode(admin: object = {}, people: Record<string, object> = {}) {
  const site = await customerSite(customerFiles(people), admin)
  await site.assignCustomers()
  return {
    ...site,
    acme: await site.withToken({ name: 'acme', scope: 'operate', where: 'customer=acme' }),
    globex: await site.withToken({ name: 'globex', scope: 'operate', where: 'customer=globex' }),
  }
}

/** The node of `customerNode`, without attributes and tokens. */
export async function customerSite(files: AuthFiles, admin: object, more: object = {}, data = 'data') {
  const settings = {
    ...more,
    devices: structuredClone(deviceSettings),
    tenants: { initech: {} },
    permissions: [{ effect: 'allow', who: 'everybody', actions: ['publish', 'subscribe', 'receive'], topics: ['#'] }],
  }
  const site = await peopleNode(files, admin, settings, data)
  const as = (headers: Headers) => callerOf(site.url, headers)
  const operator = as(bearer(site.read(`${data}/admin-token`)))
  const withToken = async (request: InputOf<typeof api.tokens.add>) =>
    as(bearer((await operator.call(api.tokens.add, request)).token))
  return {
    ...site,
    settings,
    as,
    operator,
    withToken,
    async assignCustomers() {
      for (const id of Object.keys(users))
        await operator.call(api.devices.set, { id, attributes: { customer: id.split('-')[0]! } })
    },
    /** Connects a client that subscribes to all commands and desired values. `received` has their topics and payloads. */
    connect: async (id: string, clientId = id) => {
      const options = { clientId, username: id, password: 'pw', reconnectPeriod: 0 }
      const client = await connectAsync(site.node.listeners[0]!.url.replace('tcp:', 'mqtt:'), options)
      onTestFinished(() => client.endAsync(true))
      const received: string[] = []
      client.on('message', (topic, payload) => received.push(`${topic} ${payload.toString()}`))
      await client.subscribeAsync(['set/#', `config/${id}`], { qos: 1 })
      return {
        received,
        end: () => client.endAsync(),
        publish: (topic: string, payload: string) => client.publishAsync(topic, payload, { qos: 1 }),
      }
    },
  }
}

export const idsOf = ({ items }: { items: readonly { id: string }[] }): string[] => items.map(({ id }) => id)
