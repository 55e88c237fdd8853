import { fetchRequestOf } from '../api/fetch.ts'
import { type ApiRoute, httpRequestOf } from '../api/index.ts'

/** Dispatched on `window` when the broker does not accept the cookie. */
export const loggedOut = 'logged-out'

/** A proxy may serve the dashboard and the API below a path. */
export function belowPage(target: string): string {
  return `.${target}`
}

/** An error response. The message is for the user, and the cause is the status. */
export class RequestError extends Error {
  constructor(
    status: number,
    readonly problem: { readonly detail?: string; readonly [field: string]: unknown },
  ) {
    super(problem.detail ?? `The request failed with status ${status}.`, { cause: status })
  }
}

/** A request to the admin API. @throws RequestError, or Error if there is no response */
export async function call<Input extends object, Answer>(
  route: ApiRoute<Input, Answer>,
  input: NoInfer<Input>,
): Promise<Answer> {
  const { target, body } = httpRequestOf(route, input)
  const request = fetchRequestOf(route.method, target, body)
  const response = await fetch(belowPage(target), request).catch(() => {
    throw new Error('The broker is not responding.')
  })
  if (response.ok) return (await response.json()) as Answer
  if (response.status === 401) dispatchEvent(new Event(loggedOut))
  throw new RequestError(response.status, (await response.json().catch(() => ({}))) as RequestError['problem'])
}
