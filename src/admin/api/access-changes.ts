import type { AccessPreview } from './access.ts'
import { type AnswerOf, api, type ApiCall } from './index.ts'
import { plural } from '../../base/util/quantities.ts'

// What the commands, the library and the dashboard share for changes of stored users and rules.

/** Most users or rules in one request. */
export const batchLength = 1000
export const maxListedClients = 20

export function affectsClients({
  disconnected,
  subscriptions,
  queuedMessages = 0,
  returningUsers = 0,
  endsLogin = false,
  unreachable,
}: AccessPreview): boolean {
  return disconnected + subscriptions + queuedMessages + returningUsers > 0 || endsLogin || unreachable !== undefined
}

export function sumOfPreviews(previews: readonly (AccessPreview | undefined)[]): AccessPreview {
  const all = previews.filter((one) => one !== undefined)
  const sum = (key: 'disconnected' | 'subscriptions' | 'queuedMessages' | 'returningUsers'): number =>
    all.reduce((total, one) => total + (one[key] ?? 0), 0)
  const some = (key: 'clients' | 'restricted' | 'returning' | 'unreachable'): string[] =>
    [...new Set(all.flatMap((one) => one[key] ?? []))].slice(0, maxListedClients)
  const unreachable = some('unreachable')
  const [queuedMessages, returningUsers] = [sum('queuedMessages'), sum('returningUsers')]
  return {
    disconnected: sum('disconnected'),
    clients: some('clients'),
    subscriptions: sum('subscriptions'),
    restricted: some('restricted'),
    ...(queuedMessages > 0 && { queuedMessages }),
    ...(returningUsers > 0 && { returningUsers, returning: some('returning') }),
    ...(all.some((one) => one.endsLogin) && { endsLogin: true }),
    ...(unreachable.length > 0 && { unreachable }),
  }
}

export const ownLoginLine =
  'This changes your own user, so you will be logged out. To log in again, you need its password and a group in admin.groups, or an API token'

/** A sentence for each effect. */
export function previewLines(preview: AccessPreview): string[] {
  const { disconnected, clients, subscriptions, restricted, delayedMessages = 0, unreachable = [] } = preview
  const { returningUsers = 0, returning = [] } = preview
  const line = (count: number, noun: string, effect: string, ids: readonly string[]): string[] =>
    count === 0 ? [] : [`${plural(count, noun)} would be ${effect} ${ids.join(', ')}`]
  const effects = [
    ...line(disconnected, 'client', disconnected > clients.length ? 'disconnected, such as' : 'disconnected:', clients),
    ...line(subscriptions, 'subscription', 'no longer allowed, of clients such as', restricted),
    ...(returningUsers > 0 ? [returningLine(returningUsers, returning)] : []),
  ]
  return [
    ...(effects.length > 0 ? effects : ['No client would be disconnected or lose a subscription']),
    ...(preview.queuedMessages ? [queuedLine(preview.queuedMessages)] : []),
    ...(delayedMessages > 0 ? [delayedLine(delayedMessages, preview.lostLetters)] : []),
    ...(preview.endsLogin ? [ownLoginLine] : []),
    ...unreachable.map((node) => `Node ${node} did not respond, so its clients are not included`),
  ]
}

export function returningLine(count: number, names: readonly string[]): string {
  return `${plural(count, 'removed user')} would be able to connect again, such as ${names.join(', ')}`
}

/** A preview lists only connected clients, but a replaced password also affects devices that are asleep. */
export function lockOutLine(users: number): string {
  const replaced = users === 1 ? 'The password of 1 user is' : `The passwords of ${users} users are`
  return `${replaced} replaced. Devices with an old password, including offline ones, cannot connect until they get the new one`
}

export function queuedLine(count: number): string {
  return `${plural(count, 'queued message')} would be deleted`
}

/** What the removal of a user does to its delayed messages. */
export function delayedLine(count: number, lostLetters = 0): string {
  const line =
    count === 1
      ? '1 delayed message would become a dead letter instead of being published'
      : `${count} delayed messages would become dead letters instead of being published`
  if (lostLetters === 0) return line
  return `${line}; about ${lostLetters} would be lost, unless you first raise deadLetters.messages or limits.deadLetterBytes`
}

/** Counts the delayed messages of a user on all nodes. */
export function countDelayed(call: ApiCall, user: string): Promise<AnswerOf<typeof api.delayed.deleteAll>> {
  return call(api.delayed.deleteAll, { user, dryRun: true })
}

export interface UserImportOptions {
  /** Replace the passwords of users who exist already. */
  readonly replace?: boolean | undefined
  /** Keep the replaced passwords valid for a time such as `7d`, or `until-used`. */
  readonly keepOld?: string | undefined
  /** Only check the file. */
  readonly dryRun?: boolean | undefined
  /** Called after each request, with a number from 0 to 1. */
  readonly progress?: (share: number, step: 'check' | 'import') => void
  /** Called after the check. If it rejects, nothing is imported. */
  readonly confirm?: (checked: UserImport) => Promise<void>
}

export interface UserImport {
  /** Users who are new, or get another password. */
  readonly changed: number
  readonly preview: AccessPreview
}

/** Stores the users of a password_file of Mosquitto. All lines are checked first. An interrupted import can be repeated. */
export async function importPasswordFile(call: ApiCall, text: string, options: UserImportOptions): Promise<UserImport> {
  const lines = withoutRepeatedUsers(text.replace(/^\ufeff/, '').split('\n'))
  const { replace, keepOld } = options
  const send = async (dryRun: boolean): Promise<UserImport> => {
    let result = { changed: 0, preview: sumOfPreviews([]) }
    for (let at = 0; at < lines.length; at += batchLength) {
      const batch = { lines: lines.slice(at, at + batchLength), firstLine: at + 1, replace, keepOld, dryRun }
      const { changed, preview } = await call(api.access.importUsers, batch).catch((error: Error) => {
        if (!dryRun && at > 0) error.message += `; the first ${at} lines were imported`
        throw error
      })
      result = { changed: result.changed + changed, preview: sumOfPreviews([result.preview, preview]) }
      options.progress?.(Math.min(1, (at + batchLength) / lines.length), dryRun ? 'check' : 'import')
    }
    return result
  }
  const checked = await send(true)
  if (options.dryRun || checked.changed === 0) return checked
  await options.confirm?.(checked)
  return { ...(await send(false)), preview: checked.preview }
}

/** As in Mosquitto, the last line of a user counts. Earlier ones become empty, so that line numbers stay right. */
function withoutRepeatedUsers(lines: string[]): string[] {
  const seen = new Set<string>()
  for (let at = lines.length - 1; at >= 0; at--) {
    const colon = lines[at]!.indexOf(':')
    if (colon > 0 && seen.size === seen.add(lines[at]!.slice(0, colon).trim()).size) lines[at] = ''
  }
  return lines
}
