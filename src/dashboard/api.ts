export type Query = Readonly<Record<string, string | number | boolean | undefined>>

/** The answer of a route that asks all nodes. */
export interface OfNodes<Part> {
  readonly nodes: readonly (Part & { readonly node: string })[]
  readonly unreachable?: readonly string[]
}

/** Dispatched on `window` when the broker does not accept the cookie. */
export const loggedOut = 'logged-out'

/** Adds the parameters that are not empty or false. */
export function withQuery(path: string, query: Query): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== '' && value !== false)
  const text = given.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`).join('&')
  return text === '' ? path : `${path}?${text}`
}

/** A request to the admin API. @throws Error with a message for the user */
export async function request<Answer>(method: string, path: string, body?: object): Promise<Answer> {
  const content = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
  const response = await fetch(path, { method, ...content }).catch(() => {
    throw new Error('The broker does not answer.')
  })
  if (response.ok) return (await response.json()) as Answer
  if (response.status === 401) dispatchEvent(new Event(loggedOut))
  const problem = (await response.json().catch(() => ({}))) as { detail?: string }
  throw new Error(problem.detail ?? `The request failed with status ${response.status}.`)
}

export function get<Answer>(path: string, query: Query = {}): Promise<Answer> {
  return request('GET', withQuery(path, query))
}

export function post<Answer>(path: string, body: object = {}, query: Query = {}): Promise<Answer> {
  return request('POST', withQuery(path, query), body)
}
