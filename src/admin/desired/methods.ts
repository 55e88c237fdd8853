import type { DesiredAcceptance, DesiredChange, DesiredRemoval } from '../api/desired.ts'
import { type AnswerOf, api, type ApiCall, type InputOf } from '../api/index.ts'
import { unlessMissing } from '../http/requests.ts'

type Options<Route> = Omit<InputOf<Route>, 'node'>

export interface DesiredMethods {
  /** Sets values for one device or a selection. Resolves when they are durable. */
  set(options: Options<typeof api.desired.set>): Promise<DesiredAcceptance>
  /** The changes, the latest first, with how far each has converged. */
  list(options?: Options<typeof api.desired.list>): Promise<AnswerOf<typeof api.desired.list>>
  /** Undefined: there is no such change. */
  show(id: string): Promise<DesiredChange | undefined>
  /** Removes a change, so that earlier values apply again. */
  delete(id: string): Promise<DesiredRemoval>
  /** Removes the values that were set for exactly this device or selection. */
  unset(options: Options<typeof api.desired.unset>): Promise<DesiredRemoval>
  /** Resumes sending after a restore, or with an ID continues a staged change. */
  resume(id?: string): Promise<AnswerOf<typeof api.desired.resumeChange>>
}

export function desiredMethods(call: ApiCall): DesiredMethods {
  return {
    set: (options) => call(api.desired.set, options),
    list: (options = {}) => call(api.desired.list, options),
    show: (id) => unlessMissing(call(api.desired.show, { id })),
    delete: (id) => call(api.desired.delete, { id }),
    unset: (options) => call(api.desired.unset, options),
    resume: (id) => (id === undefined ? call(api.desired.resume, {}) : call(api.desired.resumeChange, { id })),
  }
}
