import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'
import type { ErrorCode } from '../../../src/admin/api/error-codes.ts'
import { errorAnswer } from '../../../src/admin/http/responses.ts'

export type Reply = (response: ServerResponse, request: IncomingMessage, body: string) => unknown

export const ok =
  (answer: object = {}): Reply =>
  (response) =>
    response.end(JSON.stringify({ schemaVersion: 1, ...answer }))
export const problem =
  (status: number, code: ErrorCode, fields?: object): Reply =>
  (response) =>
    response.writeHead(status).end(errorAnswer(status, code, 'why', {}, fields).body)
export const page =
  (status: number, headers = {}): Reply =>
  (response) =>
    response.writeHead(status, headers).end('<html>')
export const hangUp: Reply = (response) => response.destroy()

/** An HTTP server that gives the replies in order, and repeats the last one. */
export async function scriptedServer(...replies: Reply[]) {
  const requests: { readonly line: string; readonly body: string }[] = []
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      const count = requests.push({ line: `${request.method} ${request.url}`, body })
      replies[Math.min(count, replies.length) - 1]!(response, request, body)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const close = (): void => void server.close().closeAllConnections()
  onTestFinished(close)
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests, server, close }
}
