import { importPasswordFile, type UserImport, type UserImportOptions } from '../../api/access-changes.ts'
import { type AnswerOf, api, type ApiCall, type InputOf } from '../../api/index.ts'

type Routes = typeof api.access
type Options<Name extends keyof Routes, Given extends string = never> = Omit<InputOf<Routes[Name]>, Given | 'node'>
type Answer<Name extends keyof Routes> = Promise<AnswerOf<Routes[Name]>>

/** Lists include the entries of files; changes apply to stored ones. With `dryRun`, the answer has a `preview`. */
export interface AccessMethods {
  readonly users: {
    list(options?: Options<'users'>): Answer<'users'>
    /** Without a password, the answer has a generated one. */
    add(name: string, options?: Options<'addUser', 'name'>): Answer<'addUser'>
    update(name: string, options: Options<'updateUser', 'name'>): Answer<'updateUser'>
    delete(name: string, options?: Options<'deleteUser', 'name'>): Answer<'deleteUser'>
    /** @param text a password_file of Mosquitto */
    import(text: string, options?: UserImportOptions): Promise<UserImport>
  }
  readonly groups: {
    list(options?: Options<'groups'>): Answer<'groups'>
    update(name: string, options: Options<'updateGroup', 'name'>): Answer<'updateGroup'>
    delete(name: string, options?: Options<'deleteGroup', 'name'>): Answer<'deleteGroup'>
  }
  readonly rules: {
    list(options?: Options<'rules'>): Answer<'rules'>
    add(rule: Options<'addRule'>): Answer<'addRule'>
    delete(id: string, options?: Options<'deleteRule', 'id'>): Answer<'deleteRule'>
    test(question: Options<'test'>): Answer<'test'>
  }
}

export function accessMethods(call: ApiCall): AccessMethods {
  const { access } = api
  return {
    users: {
      list: (options = {}) => call(access.users, options),
      add: (name, options) => call(access.addUser, { ...options, name }),
      update: (name, options) => call(access.updateUser, { ...options, name }),
      delete: (name, options) => call(access.deleteUser, { ...options, name }),
      import: (text, options = {}) => importPasswordFile(call, text, options),
    },
    groups: {
      list: (options = {}) => call(access.groups, options),
      update: (name, options) => call(access.updateGroup, { ...options, name }),
      delete: (name, options) => call(access.deleteGroup, { ...options, name }),
    },
    rules: {
      list: (options = {}) => call(access.rules, options),
      add: (rule) => call(access.addRule, rule),
      delete: (id, options) => call(access.deleteRule, { ...options, id }),
      test: (question) => call(access.test, question),
    },
  }
}
