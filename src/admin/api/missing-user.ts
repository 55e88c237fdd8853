import { pastedArgument } from '../../base/message/pasted-argument.ts'
import type { RemovedUsers } from './configuration.ts'
import { api, type ApiCall } from './index.ts'

/** A new user ends the sessions of a user with its name that has disappeared from a file. @returns why it must not be added yet */
export async function messagesOfMissing(call: ApiCall, name: string): Promise<string | undefined> {
  const found = await missingUser(call, name)
  if (!found?.messages) return undefined
  const messages = `${found.messages} queued message${found.messages === 1 ? '' : 's'}`
  const advice = `restore its entry to keep them, or first delete them with godwit users rm ${pastedArgument(name) ?? 'USER'}`
  return `a user ${JSON.stringify(name)} has disappeared from a file, and a new one would delete its ${messages}: ${advice}`
}

async function missingUser(call: ApiCall, name: string): Promise<RemovedUsers | undefined> {
  try {
    return await call(api.config.deleteMissingUsers, { name, dryRun: true })
  } catch {
    // A broker in a host program has no such users, and lacks the route.
    return undefined
  }
}
