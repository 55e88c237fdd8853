import { generatePassword, isGeneratedPassword } from '../../clients/access/login/generated-password.ts'
import { type LineError, parseMosquittoPasswords } from '../../clients/access/login/mosquitto-passwords.ts'
import { fromStored, hasCredentials, toStored } from '../../clients/access/login/no-password.ts'
import { keepOldFault, keptPassword, untilAfter, withoutOldPassword } from '../../clients/access/login/old-password.ts'
import { type SliceClock, Slices, serial } from '../../base/util/steps.ts'
import {
  AccessChangeError,
  type AccessChanges,
  ruleId,
  type StoredAccess,
  type StoredRule,
  type StoredUser,
} from '../../clients/access/stored-access.ts'
import { batchLength, maxListedClients, sumOfPreviews } from '../api/access-changes.ts'
import { type accessContract, type AccessPreview, type EntryChanges, userSources } from '../api/access.ts'
import { api, type ApiCall } from '../api/index.ts'
import { keepOldSeconds } from '../api/keep-old.ts'
import type { Clock, PasswordHasher, Random } from '../../base/host.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { isPasswordOf } from '../../fleet/devices/csv/plan.ts'
import { AdminProblem, malformed, missing, notPossible } from '../http/problem.ts'
import type { RouteHandling } from '../http/route.ts'
import type { AccessInUse } from '../routes/access.ts'
import { messagesOfMissing } from './missing-users.ts'
import { unknownNames } from './unknown-names.ts'

type Contract = typeof accessContract
type Request<Name extends keyof Contract> = Parameters<RouteHandling<Contract[Name]>['handle']>[0]
type UserChange = readonly [name: string, user: StoredUser | undefined]

interface ChangeRequest {
  readonly body: { readonly dryRun: boolean }
  readonly call: ApiCall
}

interface Changed {
  readonly changed: number
  readonly deletedMessages?: number
  readonly preview?: AccessPreview
}

export interface PasswordTools {
  readonly random: Random
  readonly hasher: PasswordHasher
}

const passwordIsMissing = 'password: is required unless the user has certificate: true'

/**
 * Turns requests into changes of stored users and rules, and makes or previews them. Requests read and change users one
 * after the other, so that they do not undo each other.
 */
export class AccessAdmin {
  readonly #access: () => AccessInUse
  readonly #clock: SliceClock & Pick<Clock, 'wall'>
  readonly #random: Random
  readonly #hasher: PasswordHasher
  readonly #inTurn = serial()

  constructor(access: () => AccessInUse, clock: SliceClock & Pick<Clock, 'wall'>, { random, hasher }: PasswordTools) {
    this.#hasher = hasher
    this.#access = access
    this.#clock = clock
    this.#random = random
  }

  async addUser({ body, call }: Request<'addUser'>): Promise<{ name: string; password?: string }> {
    const { name, certificate, tenant, groups } = body
    const generates = body.generatePassword ?? (body.password === undefined && !certificate)
    if (generates && body.password !== undefined) throw malformed('password: cannot be combined with generatePassword')
    const generated = generates ? generatePassword(this.#random) : undefined
    const password = body.password ?? generated
    this.#checkWritable(name)
    const secrets = password === undefined ? {} : await this.#secretsOf(password, generated !== undefined)
    const users: UserChange[] = [[name, { ...secrets, ...flagged(certificate), ...affiliation(tenant, groups) }]]
    await this.#inTurn(async () => {
      if (this.#stored.users.has(name)) throw exists(name)
      await this.#checkNoneMissing(users, call)
      await this.#change({ users })
    })
    return { name, ...(generated !== undefined && { password: generated }) }
  }

  async updateUser(request: Request<'updateUser'>): Promise<Changed & { password?: string }> {
    const { name, generatePassword: generates, generated, keepOld, endOld, dryRun, ...given } = request.body
    const { addGroups = [], removeGroups = [] } = given
    const regroups = addGroups.length + removeGroups.length > 0
    if (regroups && given.groups) throw malformed('groups: cannot be combined with addGroups or removeGroups')
    if (generates && given.password !== undefined) throw malformed('password: cannot be combined with generatePassword')
    if (generated && !isGeneratedPassword(given.password ?? undefined))
      throw malformed('generated: requires a password in the format of a generated one')
    const password = generates ? generatePassword(this.#random) : given.password
    if (keepOld !== undefined && typeof password !== 'string')
      throw malformed('keepOld: requires password or generatePassword')
    const secrets =
      typeof password === 'string' ? await this.#secretsOf(password, generates || generated === true) : undefined
    const isRepeated = keepOld !== undefined && !endOld && (await this.#hasRotatedTo(name, password!))
    const result = await this.#run(request, () => {
      const user: StoredUser = endOld ? withoutOldPassword(this.#user(name)) : this.#user(name)
      const { tenant, groups = [], certificate, ...oldSecrets } = user
      const logIns = {
        ...(password === null ? {} : isRepeated ? oldSecrets : (secrets ?? oldSecrets)),
        ...flagged(given.certificate ?? certificate),
      }
      const nextGroups = given.groups ?? [...groups, ...addGroups].filter((group) => !removeGroups.includes(group))
      const next = affiliation(given.tenant === null ? undefined : (given.tenant ?? tenant), nextGroups)
      const after = { ...logIns, ...(!isRepeated && this.#kept(name, user, keepOld)), ...next }
      const changesMore =
        regroups || [given.certificate, given.tenant, given.groups].some((field) => field !== undefined)
      return { users: isRepeated && !changesMore ? [] : [[name, after]] }
    })
    return { ...result, ...(generates && !dryRun && { password: password! }) }
  }

  deleteUser(request: Request<'deleteUser'>): Promise<Changed> {
    const { name } = request.body
    // A stored user can be removed although a file has got the same name.
    if (!this.#stored.users.has(name)) this.#user(name)
    return this.#run(request, () => ({ users: [[name, undefined]] }))
  }

  async importUsers(request: Request<'importUsers'>): Promise<Changed> {
    // The checks of a host program wait for no I/O, so clients would not be served between them.
    await new Slices(this.#clock).next()
    const { lines, firstLine, replace, keepOld } = request.body
    const faults: LineError[] = []
    const broken = lines.findIndex((line) => line.includes('\n'))
    if (broken >= 0) throw malformed(`lines.${broken}: must be one line`)
    const found = parseMosquittoPasswords(lines.join('\n'), faults)
    if (faults[0]) throw malformed(`line ${faults[0].line + firstLine - 1}: ${faults[0].message}`)
    const users = () =>
      [...found].flatMap(([name, { password }]): UserChange[] => {
        this.#checkWritable(name)
        const old = fromStored(this.#stored.users.get(name))
        if (old?.password === password.text) return []
        if (old && !replace) throw exists(name, ' with a different password; use the replace option to change it')
        const kept = old && this.#kept(name, old, keepOld)
        return [
          [
            name,
            {
              password: password.text,
              ...kept,
              ...flagged(old?.certificate),
              ...affiliation(old?.tenant, old?.groups),
            },
          ],
        ]
      })
    return this.#run(request, () => ({ users: users() }))
  }

  updateGroup(request: Request<'updateGroup'>): Promise<Changed> {
    const { name: group, add, remove } = request.body
    if (add.length + remove.length > batchLength) throw malformed(`add and remove: at most ${batchLength} users`)
    const users = () =>
      [...new Set([...add, ...remove])].flatMap((name) =>
        membership(name, this.#user(name), group, !remove.includes(name)),
      )
    return this.#run(request, () => ({ users: users() }))
  }

  async deleteGroup({ body: { name, dryRun }, call }: Request<'deleteGroup'>): Promise<Changed> {
    const members = await this.#without(name)
    if (members.length === 0)
      throw new AdminProblem(404, 'no-such-group', `no stored user is in the group ${JSON.stringify(name)}`)
    const changed = members.length
    if (dryRun) return { changed, preview: await call(api.access.preview, { withoutGroup: name }) }
    for (let at = 0; at < changed; at += batchLength) {
      const batch = members.slice(at, at + batchLength)
      const users = () => batch.flatMap(([user]) => membership(user, this.#stored.users.get(user), name, false))
      await this.#inTurn(() => this.#change({ users: users() }))
    }
    return { changed }
  }

  async addRule(request: Request<'addRule'>): Promise<Changed & { id: string; warnings?: string[] }> {
    const { replaces, dryRun, ...given } = request.body
    const rule = given as StoredRule
    const id = ruleId(rule)
    const plan = (): AccessChanges => {
      if (replaces !== undefined) this.#checkRule(replaces)
      const added = this.#stored.rules.has(id) ? [] : [[id, rule] as const]
      if (replaces === undefined || replaces === id) return { rules: added }
      // A new denial is kept, whatever happens to the rule that it was made from.
      const successors = new Map(added.length > 0 && rule.effect === 'allow' ? [[replaces, id]] : [])
      return { rules: [...added, [replaces, undefined]], successors }
    }
    const warnings = dryRun ? await unknownNames(this.#access(), given.who, this.#clock) : []
    return { id, ...(await this.#run(request, plan)), ...(warnings.length > 0 && { warnings }) }
  }

  deleteRule(request: Request<'deleteRule'>): Promise<Changed> {
    return this.#run(request, () => {
      this.#checkRule(request.body.id)
      return { rules: [[request.body.id, undefined]] }
    })
  }

  apply(request: Request<'apply'>): Promise<Changed> {
    return this.#run(request, () => changesOf(request.body))
  }

  /** For the clients of this node. */
  async preview({ body, sender }: Request<'preview'>) {
    const { users, rules } = changesOf(body)
    const members = body.withoutGroup === undefined ? [] : await this.#without(body.withoutGroup)
    const changed = users.concat(members)
    const effects = await this.#stored.preview(inStoredForm({ users: changed, rules })).catch(refusal)
    const endsLogin = changed.some(([name, user]) => name === sender?.user && this.#endsLogin(name, user))
    return { ...effects, ...(endsLogin && { endsLogin }) }
  }

  /** A login lasts only while its user has the same password, tenant and groups. */
  #endsLogin(name: string, after: StoredUser | undefined): boolean {
    const before = this.#stored.users.get(name)
    const basis = (user: StoredUser | undefined): string =>
      JSON.stringify([user?.password, user?.tenant, user?.groups?.toSorted() ?? []])
    return before !== undefined && basis(before) !== basis(after)
  }

  get #stored(): StoredAccess {
    return this.#access().stored
  }

  #run(request: ChangeRequest, plan: () => AccessChanges): Promise<Changed> {
    return request.body.dryRun ? this.#runNow(request, plan) : this.#inTurn(() => this.#runNow(request, plan))
  }

  async #runNow(request: ChangeRequest, plan: () => AccessChanges): Promise<Changed> {
    const changes = plan()
    const { users = [], rules = [] } = changes
    const changed = users.length + rules.length
    this.#check(changes)
    await this.#checkNoneMissing(users, request.call)
    if (!request.body.dryRun) {
      const removed = users.flatMap(([name, user]) => (user === undefined ? { name } : []))
      const { queuedMessages } = removed.length > 0 ? await request.call(api.access.preview, { users: removed }) : {}
      await this.#change(changes)
      return { changed, ...definedOnly({ deletedMessages: queuedMessages }) }
    }
    // A new user has no clients.
    const known = users.filter(([name]) => this.#stored.users.has(name))
    const returning = this.#returningAmong(users)
    if (known.length + rules.length === 0) return { changed, preview: { ...sumOfPreviews([]), ...returning } }
    const entries = {
      users: known.map(([name, user]) => ({ name, user: user && toStored(user) })),
      rules: rules.map(([id, rule]) => ({ id, rule })),
    }
    return { changed, preview: { ...(await request.call(api.access.preview, entries)), ...returning } }
  }

  /** An old list of users would otherwise readmit a stolen device unnoticed. */
  #returningAmong(users: readonly UserChange[]): Pick<AccessPreview, 'returningUsers' | 'returning'> {
    const names = users.flatMap(([name, user]) => (user && this.#stored.wasRemoved(name) ? name : []))
    return names.length === 0 ? {} : { returningUsers: names.length, returning: names.slice(0, maxListedClients) }
  }

  /** So that a dry run is refused as the change would be. */
  #check(changes: AccessChanges): void {
    for (const kind of ['users', 'rules'] as const) {
      const why = changes[kind]?.some(([, value]) => value !== undefined) ? this.#stored.unused(kind) : undefined
      if (why !== undefined) throw notPossible(why)
    }
    for (const [name, user] of changes.users ?? []) {
      if (!user) continue
      const fault = hasCredentials(user) ? this.#stored.userFault(name, toStored(user)) : passwordIsMissing
      if (fault !== undefined) throw malformed(`user ${JSON.stringify(name)}: ${fault}`)
    }
  }

  async #checkNoneMissing(users: readonly UserChange[], call: ApiCall): Promise<void> {
    const added = users.flatMap(([name, user]) =>
      user && !this.#stored.users.has(name) ? [[name, user] as const] : [],
    )
    const fault = await messagesOfMissing(call, added)
    if (fault !== undefined) throw new AdminProblem(409, 'deletes-messages', fault)
  }

  #change(changes: AccessChanges): Promise<void> {
    return this.#stored.change(inStoredForm(changes)).catch(refusal)
  }

  /** The fields that keep the present password of a user after a change. */
  #kept(name: string, user: StoredUser, keepOld: string | undefined): StoredUser {
    if (keepOld === undefined) return {}
    const isRotating = this.#stored.oldPasswords.validRotation(name, user) !== undefined
    const fault = keepOldFault(name, isRotating ? user : withoutOldPassword(user))
    if (fault !== undefined) throw new AdminProblem(409, isRotating ? 'has-old-password' : 'not-possible', fault)
    return keptPassword(user, untilAfter(keepOldSeconds(keepOld), this.#clock.wall()))
  }

  /** A repeated rotation must not replace the old password with the new one. */
  async #hasRotatedTo(name: string, password: string): Promise<boolean> {
    const user = this.#user(name)
    return user.oldPassword !== undefined && isPasswordOf(this.#hasher, password, user.password).catch(refusal)
  }

  #secretsOf(password: string, isGenerated: boolean): ReturnType<StoredAccess['secretsOf']> {
    return this.#stored.secretsOf(password, isGenerated).catch(refusal)
  }

  /** The stored members of a group, as they would be without it. */
  async #without(group: string): Promise<UserChange[]> {
    const slices = new Slices(this.#clock)
    const changes: UserChange[] = []
    for (const [name, user] of this.#stored.users.entries()) {
      changes.push(...membership(name, user, group, false))
      if (slices.isOver()) await slices.next()
    }
    return changes
  }

  #user(name: string): StoredUser {
    this.#checkWritable(name)
    const user = fromStored(this.#stored.users.get(name))
    if (user) return user
    const problem = missing('user', name)
    if (this.#access().methods.includes('sql'))
      problem.message += ' in the built-in database; change users of auth.sql in their own database'
    throw problem
  }

  #checkWritable(name: string): void {
    if (userSources.some((source) => this.#access()[source]?.has(name)))
      throw new AdminProblem(409, 'read-only', `the user ${JSON.stringify(name)} is defined in a file: change it there`)
  }

  #checkRule(id: string): void {
    if (!this.#stored.rules.has(id)) throw missing('rule', id)
  }
}

function changesOf({ users, rules }: EntryChanges) {
  return {
    users: users.map(({ name, user }): UserChange => [name, user && definedOnly(user)]),
    rules: rules.map(({ id, rule }) => [id, rule as StoredRule | undefined] as const),
  }
}

function inStoredForm(changes: AccessChanges): AccessChanges {
  return { ...changes, users: (changes.users ?? []).map(([name, user]) => [name, user && toStored(user)]) }
}

function flagged(certificate: boolean | undefined): StoredUser {
  return certificate ? { certificate } : {}
}

function affiliation(tenant: string | undefined, groups: readonly string[] = []): StoredUser {
  return { ...(tenant !== undefined && { tenant }), ...(groups.length > 0 && { groups: [...new Set(groups)] }) }
}

/** The change that makes a user a member or not, if one is needed. */
function membership(name: string, user: StoredUser | undefined, group: string, isMember: boolean): UserChange[] {
  if (!user || (user.groups?.includes(group) ?? false) === isMember) return []
  const { tenant, groups = [], ...secrets } = user
  const next = isMember ? [...groups, group] : groups.filter((one) => one !== group)
  return [[name, { ...secrets, ...affiliation(tenant, next) }]]
}

function exists(name: string, more = ''): AdminProblem {
  return new AdminProblem(409, 'exists', `the user ${JSON.stringify(name)} already exists${more}`)
}

/** Throws the problem for an error of the password hasher or the built-in database. */
export function refusal(error: Error): never {
  if (error.name === 'BusyError')
    throw new AdminProblem(503, 'busy', 'too many passwords are being hashed; try again later')
  if (!(error instanceof AccessChangeError)) throw error
  throw error.kind === 'invalid' ? malformed(error.message) : notPossible(error.message)
}
