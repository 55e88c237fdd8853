import { expect, test } from 'vitest'
import { operatedNode } from './operated.ts'
import { RawClient } from '../support/raw.ts'
import { adminNode } from './node.ts'

const messages = (count: number): object[] =>
  Array.from({ length: count }, () => ({ topic: 'job/a', payload: '', qos: 1 }))

test.each([
  ['/v1/messages', {}],
  ['/v1/sessions/worker/queue', {}],
  ['/v1/session/queue/add', { id: 'worker' }],
])('POST %s returns 200 only if no message was stopped', async (path, fields) => {
  const { broker, ask } = await adminNode({ limits: { queueMessages: 3 }, config: { overflow: 'reject' } })
  const worker = await RawClient.connect(broker, 4, { clientId: 'worker', clean: false })
  await worker.subscribe('job/#', 1)
  await worker.disconnect()
  const post = (list: readonly unknown[], more = {}) => ask('POST', path, { ...fields, messages: list, ...more })
  expect(await post([null, ...messages(1)], { skipInvalid: true })).toMatchObject({
    status: 200,
    accepted: 1,
    refused: [{ index: 0 }],
  })
  expect(await post(messages(5))).toMatchObject({
    status: 409,
    error: 'partly-accepted',
    accepted: 2,
    expired: 0,
    refused: [],
    stopped: { index: 2 },
  })
  for (const skipInvalid of [false, true])
    expect(await post(messages(2), { skipInvalid })).toMatchObject({
      status: 503,
      error: 'not-accepted',
      accepted: 0,
      stopped: { index: 0 },
    })
  expect(await post([null, ...messages(1)], { dryRun: true })).toMatchObject({ status: 200, refused: [{ index: 0 }] })
})

test('the audit log tells a partly accepted request from a failed one', async () => {
  const { ask, auditLines } = await operatedNode()
  await ask('PUT', '/v1/queues/jobs', { filter: 'job/#', maxMessages: 2 })
  for (const count of [3, 1]) await ask('POST', '/v1/messages', { messages: messages(count) })
  expect((await auditLines()).filter(({ event }) => event === 'administration').slice(1)).toMatchObject([
    { status: 409, outcome: 'partial', why: expect.stringMatching(/^messages\.2: /) as string },
    { status: 503, outcome: 'failed' },
  ])
})
