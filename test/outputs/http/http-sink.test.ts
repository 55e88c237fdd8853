import { createServer, type ServerResponse } from 'node:http'
import { createServer as createHttps } from 'node:https'
import { expect, test } from 'vitest'
import { makeCertificates } from '../../support/certificates.ts'
import { batchOf, receiver, recordOf, send, sinkOf } from '../../support/http-outputs.ts'
import { freePort } from '../../support/program.ts'

async function resultOf(answer: (response: ServerResponse) => unknown, settings: object = {}) {
  const { url } = await receiver(answer)
  return send(await sinkOf({ to: url, ...settings }), recordOf('1'))
}

test.each([
  ['confirmed', [200, 201, 202, 204]],
  ['retry', [408, 425, 429, 500, 502, 503, 504]],
  ['rejected', [400, 409, 413, 422]],
  ['blocked', [301, 302, 307, 308, 401, 403, 404, 405, 410, 415]],
])('%s: %j', async (type, statuses) => {
  const { url, requests } = await receiver((response) =>
    response.writeHead(statuses[requests.length - 1]!, { location: '/other' }).end(),
  )
  const sink = await sinkOf({ to: url })
  for (const status of statuses) expect([status, (await send(sink, recordOf('1'))).type]).toEqual([status, type])
  expect(requests.map(({ url }) => url)).toEqual(statuses.map(() => '/hook'))
})

test('a retry has the wait of Retry-After, and the start of the answer on one line', async () => {
  const text = `slow\r\n\x1b[2Jdown ${'x'.repeat(1000)}`
  const result = await resultOf((response) => response.writeHead(429, { 'retry-after': '7' }).end(text))
  expect(result).toEqual({
    type: 'retry',
    afterMs: 7000,
    summary: 'HTTP 429',
    why: `HTTP 429: slow [2Jdown ${'x'.repeat(287)}`,
  })
})

test.each<[string, (response: ServerResponse) => unknown]>([
  ['is huge', (response) => response.end(Buffer.alloc(5_000_000))],
  ['never ends', (response) => response.write('a')],
  ['is cut off', (response) => response.writeHead(200, { 'content-length': 9 }).write('a', () => response.destroy())],
])('a success whose body %s confirms the message', async (_, answer) => {
  const { url } = await receiver((response, { headers }) =>
    headers['webhook-id'] === 'm_1' ? answer(response) : response.end(),
  )
  const sink = await sinkOf({ to: url })
  for (const offset of [1, 2]) expect(await send(sink, recordOf('', { offset }))).toEqual({ type: 'confirmed' })
})

test('no answer, a closed connection and a closed port lead to a retry', async () => {
  expect(await resultOf(() => {}, { timeoutMs: 100 })).toEqual({
    type: 'retry',
    why: 'no response within 100 ms',
    symptom: 'late',
  })
  expect(await resultOf((response) => response.destroy())).toEqual({
    type: 'retry',
    why: 'socket hang up',
    symptom: 'unanswered',
  })
  const result = await send(await sinkOf({ to: `http://127.0.0.1:${await freePort()}` }), recordOf(''))
  expect(result).toMatchObject({ type: 'retry', why: expect.stringContaining('ECONNREFUSED') as string })
})

test('413 from a server that does not read the body rejects, and the next request is sent', async () => {
  const server = createServer((request, response) => {
    if (Number(request.headers['content-length']) < 1000) return
    request.socket.pause()
    request.removeAllListeners('data')
    response.writeHead(413, { 'content-length': 0 }).flushHeaders()
    setImmediate(() => request.pause())
  })
  const sink = await sinkOf({ to: (await receiver(undefined, server)).url, body: 'raw' })
  expect(await send(sink, recordOf(Buffer.alloc(20_000_000)))).toEqual({
    type: 'rejected',
    why: 'HTTP 413',
    summary: 'HTTP 413',
  })
  expect(await send(sink, recordOf(''))).toEqual({ type: 'confirmed' })
})

test('a batch is full at 512 KiB', async () => {
  const sink = await sinkOf({ to: 'http://127.0.0.1/', batch: 100 })
  const record = recordOf('ü'.repeat(100_000))
  expect([2, 3].map((count) => batchOf(sink, Array(count).fill(record) as []).isFull)).toEqual([false, true])
})

test('a certificate is checked against ca; a failure blocks', async () => {
  const { cert, key } = await makeCertificates()
  const to = `https://127.0.0.1:${(await receiver(undefined, createHttps({ cert, key }))).port}`
  expect(await send(await sinkOf({ to, ca: 'ca' }, { ca: cert }), recordOf(''))).toEqual({ type: 'confirmed' })
  expect((await send(await sinkOf({ to }), recordOf(''))).type).toBe('blocked')
  const plain = `https://127.0.0.1:${(await receiver()).port}`
  expect((await send(await sinkOf({ to: plain }), recordOf(''))).type).toBe('blocked')
})

test('secrets are sent, and are in neither the preview nor an error that repeats them', async () => {
  const { url, requests } = await receiver((response, { url, headers }) =>
    response.writeHead(401).end(`${url} ${headers.authorization?.slice(7)} ${String(headers['x-key'])}`),
  )
  const sink = await sinkOf(
    { to: url, urlFile: 'url', tokenFile: 't', headersFile: 'h', secretFile: 'k', headers: { 'Content-Type': 'a/b' } },
    { url: `${url}/secret1?k=secret2\n`, t: 'secret3\r\n', h: 'X-Key: secret4\r\n', k: `whsec_${'A'.repeat(32)}` },
  )
  expect(await send(sink, recordOf(''))).toEqual({
    type: 'blocked',
    summary: 'HTTP 401',
    why: 'HTTP 401: (hidden)?(hidden) (hidden) (hidden)',
  })
  expect(requests[0]).toMatchObject({
    url: '/hook/secret1?k=secret2',
    headers: { authorization: 'Bearer secret3', 'x-key': 'secret4', 'content-type': 'a/b' },
  })
  const [preview] = batchOf(sink, [recordOf('')]).preview()
  expect(preview).toMatch(/^POST http:\/\/127.0.0.1:\d+\/\(hidden\)\ncontent-type: a\/b\n/)
  expect(preview).not.toMatch(/secret|v1,/)
})

test('a closed sink does not answer, and can be opened again', async () => {
  const { url, requests } = await receiver((response) => (requests.length > 1 ? response.end() : sink.close()))
  const sink = await sinkOf({ to: url })
  const results: unknown[] = []
  void send(sink, recordOf('')).then((result) => results.push(result))
  await expect.poll(() => requests.length).toBe(1)
  await new Promise((done) => sink.open(done, () => {}, 's'))
  expect([await send(sink, recordOf('')), results]).toEqual([{ type: 'confirmed' }, []])
})
