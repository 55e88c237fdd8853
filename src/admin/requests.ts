import type { AdminApi } from './api.ts'
import { AdminProblem } from './problem.ts'

/** Answers requests in this process, without HTTP. */
export type Api = () => Pick<AdminApi, 'call'>

export function call<Answer>(api: Api, ...request: Parameters<ReturnType<Api>['call']>): Promise<Answer> {
  return api().call(...request) as Promise<Answer>
}

/** Adds a query to a path. Undefined values are left out. */
export function pathWith(path: string, query: object): string {
  const text = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) if (value !== undefined) text.set(name, String(value))
  return text.size === 0 ? path : `${path}?${text.toString()}`
}

export async function unlessMissing<Answer>(answer: Promise<Answer>): Promise<Answer | undefined> {
  try {
    return await answer
  } catch (fault) {
    if (fault instanceof AdminProblem && fault.status === 404) return undefined
    throw fault
  }
}
