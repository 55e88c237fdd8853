import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { eventually } from '../../support/stored-outputs.ts'
import { siteWith } from './kit.ts'

/** The stored output `hook`, whose target answers each body as the test decides. Undefined: it never answers. */
async function webhook(target: { status: (body: string) => number | undefined }) {
  const accepted: string[] = []
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      const status = target.status(body)
      if (status === 200) accepted.push(body)
      if (status !== undefined) response.writeHead(status).end()
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => server.close().closeAllConnections())
  const to = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  const site = await siteWith({ connectors: { hook: { to } } })
  const definition = { connector: 'hook', filter: 't', body: 'text' }
  await site.stored.create('hook', definition)
  return { ...site, accepted, definition, output: () => site.call(api.outputs.show, { name: 'hook' }) }
}

test('the lag of an output leaves out the messages that have become dead letters', async () => {
  const { call, send, output } = await webhook({ status: (body) => (Number(body) < 6 ? 400 : undefined) })
  await call(api.outputs.pause, { name: 'hook' })
  await send('t', 10)
  await call(api.outputs.resume, { name: 'hook' })
  await eventually(output).toMatchObject({ waitingLetters: 6, lagMessages: 4 })
  await call(api.deadLetters.replayAll, { all: true })
  expect(await output()).toMatchObject({ waitingLetters: 0, lagMessages: 10 })
})

test('a rewind does not count the replays that it leaves out', async () => {
  const target = { status: (body: string) => (Number(body) < 7 ? 400 : 200) }
  const { call, send, output, accepted } = await webhook(target)
  await send('t', 12)
  await eventually(output).toMatchObject({ waitingLetters: 7, offset: 12 })
  target.status = () => 200
  await call(api.deadLetters.replayAll, { all: true })
  await eventually(output).toMatchObject({ offset: 19 })
  const rewind = { name: 'hook', to: 'earliest' }
  expect(await call(api.outputs.rewindEffect, rewind)).toMatchObject({ repeatedMessages: 12 })
  accepted.length = 0
  await call(api.outputs.rewind, rewind)
  await eventually(output).toMatchObject({ offset: 19 })
  expect(accepted).toHaveLength(12)
})

test.each([0, 1])(
  'an output that was removed while paused with %d messages is created again unpaused',
  async (count) => {
    const { call, stored, publish, definition, accepted } = await webhook({ status: () => 200 })
    await call(api.outputs.pause, { name: 'hook' })
    if (count > 0) publish('t', 'old')
    await stored.remove('hook')
    await stored.create('hook', definition, { resume: true })
    publish('t', 'new')
    await eventually(() => accepted).toEqual(['old', 'new'].slice(1 - count))
  },
)

test('deleted $SYS topics return, even if their values stay the same', { tags: ['slow'] }, async () => {
  const { call } = await siteWith({ limits: { sysSeconds: 1 } })
  const count = async () => (await call(api.retained.list, { filter: '$SYS/#' })).total
  await eventually(count).toBeGreaterThan(0)
  const { deleted } = await call(api.retained.deleteAll, { filter: '$SYS/#' })
  await eventually(count).toBe(deleted)
})

test('an explanation names the subscription that a rule has rejected', async () => {
  const permissions = [{ effect: 'allow', who: 'everybody', actions: ['subscribe', 'receive'], topics: ['lamps/#'] }]
  const { call, connect } = await siteWith({ permissions })
  await expect((await connect('lamp')).subscribeAsync('doors/+')).rejects.toThrow()
  const found = async (topic: string) =>
    (await call(api.diagnostics.why, { client: 'lamp', topic })).checks.at(-1)!.found
  await eventually(() => found('doors/north')).toMatch(/^its subscription to doors\/\+ was rejected/)
  expect(await found('fans/north')).toBe('it has no subscriptions')
})

test('a delayed message has its publisher, and its payload on request', async () => {
  const { call, connect } = await siteWith()
  await (await connect('timer')).publishAsync('$delayed/3600/lamps', 'off\nnow', { qos: 1 })
  const [item] = (await call(api.delayed.list, {})).items
  expect(item).toMatchObject({ topic: 'lamps', publisher: { client: 'timer' } })
  expect(item).not.toHaveProperty('payload')
  expect(await call(api.delayed.show, { id: item!.id })).toMatchObject({ ...item, payload: 'off\nnow' })
})
