import { importPasswordFile, type UserImport, type UserImportOptions } from '../api/access-changes.ts'
import { api, type ApiCall } from '../api/index.ts'
import { type RouteMethods, routeMethods } from '../http/route-methods.ts'

const users = {
  list: ['users', 'options?'],
  /** Without a password or `certificate`, the answer has a generated one. */
  add: ['addUser', 'name', 'options?'],
  update: ['updateUser', 'name', 'options'],
  delete: ['deleteUser', 'name', 'options?'],
} as const

const groups = {
  list: ['groups', 'options?'],
  update: ['updateGroup', 'name', 'options'],
  delete: ['deleteGroup', 'name', 'options?'],
} as const

const rules = {
  list: ['rules', 'options?'],
  add: ['addRule', 'options'],
  delete: ['deleteRule', 'id', 'options?'],
  test: ['test', 'options'],
} as const

type Methods<Table> = RouteMethods<typeof api.access, Table, 'node'>

/** Lists include the entries of files; changes apply to stored ones. With `dryRun`, the answer has a `preview`. */
export interface AccessMethods {
  readonly users: Methods<typeof users> & {
    /** @param text a password_file of Mosquitto */
    import(text: string, options?: UserImportOptions): Promise<UserImport>
  }
  readonly groups: Methods<typeof groups>
  readonly rules: Methods<typeof rules>
}

export function accessMethods(call: ApiCall): AccessMethods {
  return {
    users: {
      ...routeMethods(call, api.access, users),
      import: (text, options = {}) => importPasswordFile(call, text, options),
    },
    groups: routeMethods(call, api.access, groups),
    rules: routeMethods(call, api.access, rules),
  }
}
