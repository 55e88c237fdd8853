import { type ApiRoute, httpRequestOf } from '../api/index.ts'

/** Dispatched on `window` when the broker does not accept the cookie. */
export const loggedOut = 'logged-out'

/** A proxy may serve the dashboard and the API below a path. */
export function belowPage(target: string): string {
  return `.${target}`
}

/** A request to the admin API. @throws Error with a message for the user, and the status as its cause */
export async function call<Input extends object, Answer>(
  route: ApiRoute<Input, Answer>,
  input: NoInfer<Input>,
): Promise<Answer> {
  const { target, body } = httpRequestOf(route, input)
  const content = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
  const response = await fetch(belowPage(target), { method: route.method, ...content }).catch(() => {
    throw new Error('The broker is not responding.')
  })
  if (response.ok) return (await response.json()) as Answer
  if (response.status === 401) dispatchEvent(new Event(loggedOut))
  const problem = (await response.json().catch(() => ({}))) as { detail?: string }
  throw new Error(problem.detail ?? `The request failed with status ${response.status}.`, { cause: response.status })
}
