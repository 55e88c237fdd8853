import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import * as contracts from '../../src/admin/api/contracts.ts'
import { httpRequestOf } from '../../src/admin/api/index.ts'
import type { RouteAddress } from '../../src/admin/api/paths.ts'
import type { RouteSpec } from '../../src/admin/api/route.ts'
import { includes } from '../../src/admin/api/scopes.ts'
import { z } from 'zod'
import { started } from '../cli/started.ts'
import { logInAt } from '../node/kit.ts'

const payload = '{"pin":"PLANTED#4711"}'
/** As text, in hexadecimal, and in Base64 at each alignment. */
const planted = /PLANTED|504c414e544544|UExBTlRF|TEFOVEVE|QU5URUQj/i

const routes = Object.values(contracts).flatMap((contract) => Object.values<RouteAddress & RouteSpec>(contract))

/** Answers with the status in the path, and quotes the request. */
async function quotingServer(): Promise<string> {
  const server = createServer(
    (request, response) => void request.pipe(response.writeHead(Number(request.url!.slice(1, 4)))),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** A node that has the payload in each place that keeps messages, and in each kind of error. */
async function plantedNode() {
  const hook = await quotingServer()
  const to = (status: number) => ({ filter: 'd/#', to: `${hook}/${status}`, body: 'raw' })
  const outputs = {
    x: to(500),
    blocked: to(404),
    rejecting: to(422),
    topic: { filter: 'd/#', to: 'topic', topic: "'t/' + payload.pin" },
    number: { filter: 'd/#', to: 'topic', topic: "'t'", payload: 'int(payload.pin)' },
    key: { filter: 'd/#', to: 'topic', topic: "'t'", payload: "{'a': 1}[payload.pin]" },
    pattern: { filter: 'd/#', to: 'topic', topic: "'t'", payload: "'a'.matches('(' + payload.pin)" },
  }
  const sections = { outputs, queues: { x: { filter: 'd/#' } }, streams: { x: { filter: 'd/#' } }, deadLetters: {} }
  const text = Object.entries(sections).map(([name, value]) => `${name}: ${JSON.stringify(value)}`)
  const tokens = 'tokens: [{ file: read.token, scope: read }, { file: inspect.token, scope: inspect }]'
  const { command, file } = await started(text.join('\n'), undefined, tokens)
  const url = /http:\/\/127\.0\.0\.1:\d+/.exec(command.out.text)![0]
  const port = Number(/tcp:\/\/127\.0\.0\.1:(\d+)/.exec(command.out.text)![1])
  const askWith =
    (tokenFile: string) =>
    async (route: RouteAddress, input: object = {}) => {
      const { target, body } = httpRequestOf(route, input)
      const token = readFileSync(join(dirname(file), tokenFile), 'utf8').trim()
      const answer = await fetch(url + target, {
        method: route.method,
        headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
        ...(route.method !== 'GET' && { body: JSON.stringify(body ?? {}) }),
      })
      let text = ''
      const isStream = answer.headers.get('content-type')?.includes('event-stream')
      for await (const chunk of answer.body ?? []) {
        text += Buffer.from(chunk as Uint8Array).toString()
        if (isStream && /data:.*\n\n/.test(text)) break
      }
      return { status: answer.status, text }
    }
  const [asAdmin, asReader] = [askWith('data/admin-token'), askWith('read.token')]
  // These record messages from their first request on.
  await asAdmin(contracts.topics.list)
  await asAdmin(contracts.topics.recent, { topic: 'd/1', payload: true })

  const will = { topic: 'd/will', payload: Buffer.from(payload), qos: 1, retain: false } as const
  const [client] = await logInAt(port, { clientId: 'x', will, properties: { sessionExpiryInterval: 60 } })
  await client.subscribe('d/#', 1)
  const [publisher] = await logInAt(port, { clientId: 'publisher' })
  for (const topic of ['d/1', '$delayed/600/d/1', '$tx/1/d/1', '$tx/1/$commit', '$queue/missing'])
    await publisher.publish(topic, payload, { qos: 1, messageId: 1, retain: topic === 'd/1' }).next()
  const properties = { payloadFormatIndicator: true }
  publisher.publish('d/1', Buffer.concat([Buffer.from(payload), Buffer.of(0xff)]), { properties })
  const sent = await asAdmin(contracts.commands.send, { to: { devices: ['x'] }, topic: 'c', payload })
  return {
    asAdmin,
    asReader,
    asInspector: askWith('inspect.token'),
    commandId: (JSON.parse(sent.text) as { id: string }).id,
  }
}

const values: Readonly<Record<string, unknown>> = {
  id: 'x',
  name: 'x',
  client: 'x',
  from: 'x',
  topic: 'd/1',
  text: 'd',
}

/** The required fields of a route. A new one needs an entry in `values`. */
function inputOf({ parameters, query, body }: RouteSpec): object {
  const required = [parameters, query, body].flatMap(
    (schema) => (schema && z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' }).required) ?? [],
  )
  return Object.fromEntries(required.map((name) => [name, values[name]]))
}

test('no route shows text of a payload to the scope read, and the scope inspect sees each payload', async () => {
  const { asAdmin, asReader, asInspector, commandId } = await plantedNode()
  const plantedIn = async (route: RouteAddress): Promise<number> =>
    (await asAdmin(route)).text.split('PLANTED').length - 1
  await expect.poll(() => plantedIn(contracts.outputs.list)).toBe(2)
  await expect.poll(() => plantedIn(contracts.deadLetters.list)).toBeGreaterThanOrEqual(3)
  await expect.poll(async () => (await asAdmin(contracts.diagnostics.status)).text).toContain('output-blocked')

  const unanswered: string[] = []
  for (const route of routes) {
    const name = `${route.method} ${route.path}`
    const input = { ...inputOf(route), ...(route.path.startsWith('/v1/commands/') && { id: commandId }) }
    const { status, text } = await asReader(route, input)
    expect(text, name).not.toMatch(planted)
    if (!includes('read', route.scope)) expect(status, name).toBe(403)
    else if (status !== 200) unanswered.push(name)
    expect((await asReader(route, { ...input, payload: 'true' })).text, name).not.toMatch(planted)
  }
  // They need a cluster, a desired value or a code, and have no messages.
  expect(unanswered).toEqual(['GET /v1/cluster/routes', 'GET /v1/desired/:id', 'POST /v1/login'])
  expect((await asReader(contracts.outputs.show, { name: 'x' })).text).toContain('"lastError":"HTTP 500"')

  // Whether a search finds something tells what a message contains.
  for (const route of [contracts.queues.peek, contracts.streams.peek, contracts.deadLetters.list])
    for (const filter of ['where', 'key', 'messageId', 'publisher']) {
      const input = { ...inputOf(route), [filter]: 'true' }
      expect((await asReader(route, input)).status, filter).toBe(filter === 'publisher' ? 200 : 403)
      expect((await asInspector(route, input)).status, filter).toBe(200)
    }

  const showing: string[] = []
  for (const route of routes.filter(({ method, payloadScope }) => method === 'GET' || payloadScope)) {
    const input = {
      ...inputOf(route),
      ...(route.path.startsWith('/v1/commands/') && { id: commandId }),
      ...(route.payloadScope && { payload: 'true' }),
    }
    if (route.direct || !planted.test((await asAdmin(route, input)).text)) continue
    showing.push(route.path)
    expect((await asInspector(route, input)).text, route.path).toMatch(planted)
  }
  expect(showing.length).toBeGreaterThanOrEqual(10)
})

test('the scope inspect adds only routes that read, and traces', () => {
  const added = routes.filter(({ scope, method }) => scope === 'inspect' && method !== 'GET')
  expect(added.map(({ path }) => path)).toEqual(['/v1/trace'])
})
