import { expect, test } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { adminNode } from './node.ts'

const messages = [
  { topic: 'a', payload: 'ok' },
  { topic: 'a', payload: { on: true } },
]
const refused = [{ index: 1, reason: 'payload: must be a string' }]
const detail = 'no message was accepted: messages.1: payload: must be a string'

test.each(['/v1/messages', '/v1/sessions/lamp/queue'])(
  'an invalid message fails POST %s, unless an option asks for a list',
  async (path) => {
    const { broker, ask } = await adminNode()
    const lamp = await RawClient.connect(broker, 5, { clientId: 'lamp' })
    await lamp.subscribe('a', 0)
    const failed = { status: 400, error: 'malformed', detail, accepted: 0, expired: 0, refused }
    expect(await ask('POST', path, { messages })).toMatchObject(failed)
    expect(await ask('POST', path, { messages, dryRun: true })).toMatchObject({ status: 200, accepted: 0, refused })
    await lamp.expectQuiet()
    expect(await ask('POST', path, { messages, skipInvalid: true })).toMatchObject({
      status: 200,
      accepted: 1,
      refused,
    })
    await lamp.expect('publish')
  },
)

test.each([
  ['/v1/messages', {}, 400, 'messages: is required'],
  ['/v1/messages', { messages: {} }, 400, 'messages: must be an array'],
  ['/v1/messages', { messages: [], dryRun: 'yes' }, 400, 'dryRun: must be true or false'],
  ['/v1/clients', {}, 404, 'this path does not exist; GET /v1/openapi.json lists all paths'],
])('POST %s with %j returns %i: %s', async (path, body, status, detail) => {
  const { ask } = await adminNode()
  expect(await ask('POST', path, body)).toMatchObject({ status, detail })
})

test.each([
  [
    '/v1/commands',
    { to: { devices: ['lamp'] }, topic: 'a', payload: '', stopAfterFailures: 0.5 },
    'stopAfterFailures: must be a device count of at least 1, or a percentage',
  ],
  ['/v1/streams/s/trim', { before: 1.5 }, 'before: must be earliest, latest, an offset'],
])('POST %s with a fraction lists all valid forms of the field', async (path, body, detail) => {
  const { ask } = await adminNode()
  expect(await ask('POST', path, body)).toMatchObject({
    status: 400,
    detail: expect.stringContaining(detail) as string,
  })
})
