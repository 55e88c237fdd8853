import type { HttpAnswer } from '../platform/http/server.ts'
import { problemOf } from './problem.ts'
import type { Route } from './route.ts'

/** Version of the JSON format. Increase it when a field is removed or changes its meaning. */
const schemaVersion = 1

export interface AdminResponse extends HttpAnswer {
  readonly body: string
}

/** An error in the format of the API; also used for invalid HTTP requests. */
export function errorAnswer(
  status: number,
  code: string,
  detail: string,
  headers: AdminResponse['headers'] = {},
  fields: object = {},
): AdminResponse {
  const problem = { schemaVersion, ...problemOf(status, code, detail), ...fields }
  return jsonAnswer(status, problem, { 'content-type': 'application/problem+json', ...headers })
}

const commonHeaders = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' }

export function routeAnswer({ type, unversioned }: Route, answer: unknown): AdminResponse {
  if (type !== undefined)
    return { status: 200, headers: { 'content-type': type, ...commonHeaders }, body: answer as string }
  return jsonAnswer(200, unversioned ? (answer as object) : { schemaVersion, ...(answer as object) })
}

function jsonAnswer(status: number, fields: object, more: AdminResponse['headers'] = {}): AdminResponse {
  const headers = { 'content-type': 'application/json; charset=utf-8', ...commonHeaders, ...more }
  return { status, headers, body: `${JSON.stringify(fields)}\n` }
}
