import { AdminProblem } from '../api/admin-problem.ts'
import { type ApiCall, httpRequestOf } from '../api/index.ts'
import type { AdminApi } from './api.ts'

/** Answers requests: in this process without HTTP, or with it for `godwit/client`. */
export type Api = () => Pick<AdminApi, 'call'>

export async function unlessMissing<Answer>(answer: Promise<Answer>): Promise<Answer | undefined> {
  try {
    return await answer
  } catch (error) {
    if (error instanceof AdminProblem && error.code.startsWith('no-such-')) return undefined
    throw error
  }
}

export function localCalls(server: Api): ApiCall {
  return (route, input) => {
    const { target, body } = httpRequestOf(route, input)
    return server().call(route.method, target, body) as never
  }
}
