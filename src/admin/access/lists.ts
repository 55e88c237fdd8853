import { fromStored } from '../../clients/access/login/no-password.ts'
import { type UserHashes, withoutOldPassword } from '../../clients/access/login/old-password.ts'
import { parseHash } from '../../clients/access/login/password-hash.ts'
import { ruleText, type Statement, whoText, statementFields } from '../../clients/access/rules/rules.ts'
import { ShardedMap } from '../../base/util/sharded-map.ts'
import { inSlices, itemsPerStep, type SliceClock, Slices, type Steps } from '../../base/util/steps.ts'
import type { StoredRule, StoredUser } from '../../clients/access/stored-access.ts'
import { userSummary } from '../../clients/access/login/user-summary.ts'
import {
  type AccessRange,
  type GroupPage,
  type RulePage,
  type RuleListQuery,
  type UserPage,
  type UserSearch,
  userSources,
} from '../api/access.ts'
import type { ListPage } from '../api/pages.ts'
import type { DeepReadonly } from '../api/route.ts'
import type { AccessInUse } from '../routes/access.ts'
import { rulesDigest } from './rules-digest.ts'
import { type PageEntry, PageSelection } from '../page-selection.ts'

type UserItem = UserPage['items'][number]
type RuleItem = DeepReadonly<RulePage['items'][number]>

/** The entries of one file. */
interface FilePart<Key, Item> {
  readonly size: number
  readonly keys: Iterable<Key>
  /** Undefined: all. */
  readonly where: ((key: Key) => boolean) | undefined
  item(key: Key): Item
}

/** The stored entries, which are in no order. */
interface SortedPart<Item> {
  /** Differs between lists, and between searches. */
  readonly id: string
  /** Undefined stands for a name that the search leaves out, so that the scan can pause there. */
  names(): Iterable<string | undefined>
  /** Undefined: it was removed during the scan. */
  item(name: string): Item | undefined
}

/** The result of a scan, of which the entries from `start` on were not read yet. */
interface Scan {
  readonly entries: readonly PageEntry<string>[]
  readonly start: number
  /** No name follows the entries. */
  readonly isComplete: boolean
  readonly total: number
}

const maxKeptScans = 8
const keptMs = 10_000

/**
 * Pages of users, groups and rules: first the entries of files in their order, then the stored ones, sorted.
 * A cursor is the number of earlier items, followed by `:NAME` of the last one if that is a stored entry.
 */
export class AccessLists {
  readonly #access: () => AccessInUse
  readonly #clock: SliceClock
  /** By list and cursor of the next page. */
  readonly #keptScans = new Map<string, Scan & { readonly untilMs: number }>()

  constructor(access: () => AccessInUse, clock: SliceClock) {
    this.#access = access
    this.#clock = clock
  }

  async users(query: UserSearch): Promise<DeepReadonly<UserPage>> {
    const access = this.#access()
    const { search, group } = query
    const isFound = searchFor(search)
    const whereIn = (users: { get(name: string): Pick<StoredUser, 'groups'> | undefined }) =>
      group === undefined
        ? isFound
        : (name: string) => isFound?.(name) !== false && users.get(name)?.groups?.includes(group) === true
    const files = (query.stored ? [] : userSources).flatMap((source) => {
      const users = access[source]
      if (!users) return []
      const item = (name: string): UserItem => {
        const user = users.get(name)!
        return { ...userSummary([name, user], this.#hasOldPassword(name, user)), source, readOnly: true }
      }
      return { size: users.size, keys: users.keys(), where: whereIn(users), item }
    })
    const { users } = access.stored
    const page = await this.#page(query, files, {
      id: JSON.stringify(['users', search, group]),
      names: () => selected(users.keys(), whereIn(users)),
      item: (name) => {
        const user = fromStored(users.get(name))
        return user && storedUserItem(name, user, this.#hasOldPassword(name, user))
      },
    })
    const { methods, nameProofs = [], hasCertificateGroups, scram } = access
    return {
      ...page,
      methods,
      ...(nameProofs.length > 0 && { nameProofs }),
      ...(hasCertificateGroups && { hasCertificateGroups }),
      scram,
      file: access.usersFile,
      unused: access.stored.unused('users'),
    }
  }

  usersWithHashes(range: AccessRange): Promise<ListPage<{ name: string; user: StoredUser }>> {
    const { users } = this.#access().stored
    const item = (name: string) => {
      const user = fromStored(users.get(name))
      // Another broker would not know that the old password has ended.
      return user && { name, user: this.#hasOldPassword(name, user) ? user : withoutOldPassword(user) }
    }
    return this.#page(range, [], { id: 'export', names: () => users.keys(), item })
  }

  async groups(query: AccessRange & { readonly search: string }): Promise<DeepReadonly<GroupPage>> {
    const { users, stored } = this.#access()
    const groups = new ShardedMap<GroupPage['items'][number]>()
    const slices = new Slices(this.#clock)
    for (const source of [users, stored.users])
      for (const [, user] of source?.entries() ?? []) {
        for (const name of new Set(user.groups)) {
          if (!groups.has(name)) groups.set(name, { name, users: 0, readOnlyUsers: 0 })
          groups.get(name)!.users++
          if (source === users) groups.get(name)!.readOnlyUsers++
        }
        if (slices.isOver()) await slices.next()
      }
    return this.#page(query, [], {
      id: JSON.stringify(['groups', query.search]),
      names: () => selected(groups.keys(), searchFor(query.search)),
      item: (name) => groups.get(name),
    })
  }

  async rules(query: RuleListQuery): Promise<DeepReadonly<RulePage>> {
    const { policies, numbered, stored, configFile } = this.#access()
    const isFound = searchFor(query.search)
    // The rules of the configuration are the first stage.
    const files = (query.stored ? [] : policies.flatMap(({ stages }) => stages)).map((stage, index) => ({
      size: stage.size,
      keys: numbersBelow(stage.size),
      where: isFound && ((at: number) => isFound(stage.statementAt(at).text)),
      item: (at: number) => fileRuleItem(stage.statementAt(at), index === 0 && at < numbered ? at + 1 : null),
    }))
    const page = await this.#page(query, files, {
      id: JSON.stringify(['rules', query.search]),
      *names() {
        // Sorted by their clients, as ids are in no useful order.
        for (const [id, rule] of stored.rules.entries())
          yield isFound?.(`${id} ${ruleText(rule)}`) === false ? undefined : `${sortText(rule)}\t${id}`
      },
      item(key) {
        const id = key.slice(key.lastIndexOf('\t') + 1)
        return storedRuleItem(id, stored.rules.get(id))
      },
    })
    const digest = configFile && rulesDigest(configFile.written)
    return { ...page, file: configFile?.path, digest, unused: stored.unused('rules') }
  }

  #hasOldPassword(name: string, user: UserHashes): boolean {
    if (user.oldPassword === undefined) return false
    return this.#access().stored.oldPasswords.validRotation(name, user) !== undefined
  }

  async #page<Key, Item>(
    { cursor, limit }: AccessRange,
    files: readonly FilePart<Key, Item>[],
    sorted: SortedPart<Item>,
  ): Promise<ListPage<Item>> {
    const position = Number.parseInt(cursor)
    const after = cursor.includes(':') ? cursor.slice(cursor.indexOf(':') + 1) : undefined
    const first = after === undefined ? position : Infinity
    const slices = new Slices(this.#clock)
    const items: Item[] = []
    let inFiles = 0
    for (const file of files) {
      const { size, keys, where } = file
      const end = inFiles + size
      for (const key of keys) {
        if (!where && (first >= end || items.length === limit)) break
        if (where?.(key) !== false && inFiles++ >= first && items.length < limit) items.push(file.item(key))
        if (slices.isOver()) await slices.next()
      }
      if (!where) inFiles = end
    }
    const { names, total, hasMore } = await this.#storedPage(sorted, after, position - inFiles, limit - items.length)
    const next = `${position + limit}${names.length > 0 ? `:${names.at(-1)}` : ''}`
    return {
      items: [...items, ...names.flatMap((name) => sorted.item(name) ?? [])],
      total: inFiles + total,
      ...((hasMore || first + limit < inFiles) && { next }),
    }
  }

  /**
   * A scan selects three times as many names as the caller has read so far, and the rest is kept for its next requests. So the first
   * page takes one scan, and all pages of a million names take seven.
   */
  async #storedPage(
    part: SortedPart<unknown>,
    after: string | undefined,
    readSoFar: number,
    limit: number,
  ): Promise<{ names: string[]; total: number; hasMore: boolean }> {
    let scan = this.#takeScan(`${part.id}\n${after}`)
    // One entry beyond the page shows that another page follows.
    if (scan === undefined || (!scan.isComplete && scan.start + limit >= scan.entries.length))
      scan = await inSlices(scanOf(part, after, Math.max(limit, 3 * readSoFar) + 1), this.#clock)
    const names = scan.entries.slice(scan.start, scan.start + limit).map(({ item }) => item)
    const start = scan.start + names.length
    const hasMore = start < scan.entries.length
    if (hasMore && names.length > 0)
      this.#keptScans.set(`${part.id}\n${names.at(-1)}`, { ...scan, start, untilMs: this.#clock.now() + keptMs })
    return { names, total: scan.total, hasMore }
  }

  #takeScan(key: string): Scan | undefined {
    const kept = this.#keptScans
    for (const [old, { untilMs }] of kept) if (untilMs < this.#clock.now() || kept.size > maxKeptScans) kept.delete(old)
    const scan = kept.get(key)
    kept.delete(key)
    return scan
  }
}

function* scanOf(part: SortedPart<unknown>, after: string | undefined, limit: number): Steps<Scan> {
  const selection = new PageSelection<string>({
    limit,
    cursor: after === undefined ? after : [after, ''],
    natural: true,
  })
  let steps = 0
  for (const name of part.names()) {
    if (++steps % itemsPerStep === 0) yield
    if (name === undefined) continue
    selection.total++
    selection.offer(name, '', name)
    if (selection.isOverfull) yield* selection.trim()
  }
  const entries = yield* selection.trim()
  return { entries, start: 0, isComplete: entries.length < limit, total: selection.total }
}

function searchFor(search: string): ((text: string) => boolean) | undefined {
  const part = search.toLowerCase()
  return part === '' ? undefined : (text) => text.toLowerCase().includes(part)
}

function* selected(names: Iterable<string>, where?: (name: string) => boolean): Iterable<string | undefined> {
  for (const name of names) yield where?.(name) === false ? undefined : name
}

function* numbersBelow(count: number): Iterable<number> {
  for (let at = 0; at < count; at++) yield at
}

/** Short enough for a cursor. */
function sortText({ who }: StoredRule): string {
  return [...whoText(who).slice(0, 200)].slice(0, 100).join('')
}

function storedUserItem(name: string, user: StoredUser, isOldValid: boolean): UserItem {
  const { password = '', scram, oldPassword: _, ...rest } = user
  const hash = parseHash(password)
  const summary = userSummary([name, { ...rest, password: typeof hash === 'string' ? undefined : hash }], isOldValid)
  return { ...summary, scram: scram !== undefined, source: 'stored', readOnly: false }
}

function fileRuleItem(statement: Statement, number: number | null): RuleItem {
  const { plain: _, ...clients } = statement.who
  return {
    number,
    ...statementFields(statement),
    who: whoText(statement.who),
    clients,
    ...statement.place,
    readOnly: true,
  }
}

function storedRuleItem(id: string, rule: StoredRule | undefined): RuleItem | undefined {
  return rule && { number: null, id, ...rule, who: whoText(rule.who), clients: rule.who, readOnly: false }
}
