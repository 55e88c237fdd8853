import type { z } from 'zod'
import type { ErrorCode } from '../api/error-codes.ts'
import type { problemSchema } from '../api/problem.ts'
import type { HttpAnswer } from '../../base/platform/http/server.ts'
import type { Route } from './route.ts'

/** Version of the JSON format. Increase it when a field is removed or changes its meaning. */
const schemaVersion = 1

export interface AdminResponse extends HttpAnswer {
  readonly body: string
}

/** An error in the format of the API; also used for invalid HTTP requests. */
export function errorAnswer(
  status: number,
  code: ErrorCode,
  detail: string,
  headers: AdminResponse['headers'] = {},
  fields: object = {},
): AdminResponse {
  const title = titles[status] ?? 'Request failed'
  const problem = { error: code, type: `urn:godwit:problem:${code}`, title, status, detail }
  const body: z.infer<typeof problemSchema> = { ...problem, ...fields }
  return jsonAnswer(status, { schemaVersion, ...body }, { 'content-type': 'application/problem+json', ...headers })
}

const commonHeaders = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' }
const jsonHeaders = { 'content-type': 'application/json; charset=utf-8', ...commonHeaders }

export function routeAnswer({ type, unversioned }: Route, answer: unknown): AdminResponse {
  if (type !== undefined)
    return { status: 200, headers: { 'content-type': type, ...commonHeaders }, body: answer as string }
  return jsonAnswer(200, unversioned ? (answer as object) : { schemaVersion, ...(answer as object) })
}

function jsonAnswer(status: number, fields: object, more?: AdminResponse['headers']): AdminResponse {
  const headers = more ? { ...jsonHeaders, ...more } : jsonHeaders
  return { status, headers, body: `${JSON.stringify(fields)}\n` }
}

export const titles: Readonly<Record<number, string>> = {
  400: 'Invalid request',
  401: 'Token required',
  403: 'Not allowed',
  404: 'Not found',
  405: 'Wrong method',
  408: 'Request incomplete',
  409: 'Not possible in this state',
  413: 'Request too large',
  415: 'Wrong content type',
  429: 'Too many attempts',
  431: 'Header too large',
  500: 'Internal error',
  503: 'Not available',
  504: 'No response from a node',
}
