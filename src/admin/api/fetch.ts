// Requests with `fetch`, as the dashboard and `godwit/client` make them.
import { AdminProblem, malformed } from './admin-problem.ts'
import type { ErrorCode } from './error-codes.ts'

export interface FetchRequest {
  /** Path and query. */
  readonly target: string
  readonly method: string
  readonly headers: Readonly<Record<string, string>>
  readonly body?: string
}

/** @throws AdminProblem */
export function fetchRequestOf(method: string, target: string, body: object | undefined): FetchRequest {
  // `fetch` resolves such a segment even if it is escaped, so the request would reach another route.
  if (/^[^?]*\/\.\.?(?:[/?]|$)/.test(target)) throw malformed('the names "." and ".." cannot be used in a URL')
  const request = { target, method, headers: {} }
  return body ? { ...request, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) } : request
}

/**
 * The answer as the handler gave it, without the fields that HTTP adds.
 * @throws AdminProblem, with the code `bad-response` if the response is not from godwit; TypeError if the connection breaks
 */
export async function answerOf(response: Response): Promise<unknown> {
  const { status, headers } = response
  const value: unknown = await response.json().catch((error: unknown) => {
    if (!(error instanceof SyntaxError)) throw error
  })
  const { schemaVersion, ...answer } = Object(value) as Record<string, unknown>
  if (response.ok && schemaVersion !== undefined) return answer
  const { error, detail, type: _, title: __, status: ___, ...fields } = answer
  if (schemaVersion === undefined || typeof error !== 'string')
    throw new AdminProblem(status, 'bad-response', `the response with status ${status} is not from a godwit REST API`)
  const retryAfter = headers.get('retry-after')
  throw new AdminProblem(
    status,
    error as ErrorCode,
    String(detail),
    retryAfter ? { 'retry-after': retryAfter } : {},
    fields,
  )
}
