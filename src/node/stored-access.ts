import { maxBannedName } from '../clients/access/bans/bans.ts'
import { type Identity, isName, maxNameChars } from '../clients/access/identity.ts'
import { oldPasswordFault } from '../clients/access/login/old-password.ts'
import type { OldPasswords } from '../clients/access/login/old-passwords.ts'
import { hashGeneratedPassword, hashPassword, parseHash } from '../clients/access/login/password-hash.ts'
import { makeVerifier, parseVerifier } from '../clients/access/login/scram.ts'
import { Slices } from '../base/util/steps.ts'
import {
  AccessChangeError,
  type AccessChanges,
  type AccessEffects,
  type StoredAccess,
  type StoredRule,
  type StoredUser,
} from '../clients/access/stored-access.ts'
import { StoredRuleIndex } from '../clients/access/rules/stored-rules.ts'
import type { Config } from './config/config.ts'
import { conditionKeys } from '../clients/access/rules/conditions.ts'
import { withDeniedMessages } from '../clients/access/rules/rules.ts'
import { permissionsSchema } from './config/permissions.ts'
import { denialMistakes } from './config/rule-review/denials.ts'
import { configuresRules } from './config/rule-sources.ts'
import type { Host, PasswordHasher } from '../base/host.ts'
import { isTenantName, tenantNameRule } from '../base/message/tenant-name.ts'
import { digests } from '../base/platform/passwords/digests.ts'
import type { Collection, Collections } from '../coordination/collections/collections.ts'
import { whyFull } from '../store/port.ts'
import { BucketMap } from '../base/util/bucket-map.ts'
import { reviewListed, scopeOf } from './listed-users.ts'
import { hasOnlyStoredRules, type StoredView } from './policy-set.ts'
import { isInFile, reviewStored } from './stored-users.ts'
import { untilStored } from '../admin/full-disk.ts'
import type { NodeAssembly } from './assembly.ts'

/** The longest list of a user or rule, as JSON. */
const maxListChars = 65_536
const maxSecretChars = 1024
const maxTopicChars = 4096
const nameRule = `1 to ${maxNameChars} characters without control characters`

interface AccessParts {
  readonly collections: Collections
  readonly hasher: PasswordHasher
  readonly oldPasswords: OldPasswords
}

/** Checks and writes changes, and applies those of all nodes to the clients of this one. */
export class NodeStoredAccess implements StoredAccess {
  readonly users: Collection<StoredUser>
  readonly rules: Collection<StoredRule>
  readonly oldPasswords: OldPasswords
  /** Always shows the current entries. */
  readonly view: StoredView & { hasHadRules: boolean }
  readonly #collections: Collections
  readonly #index: StoredRuleIndex
  readonly #node: NodeAssembly
  readonly #host: Host & { readonly hasher: PasswordHasher }
  #config: Config
  /** Users that were changed in this turn. Undefined: no client is affected by a change. */
  #changed: Set<string> | undefined = undefined

  constructor(node: NodeAssembly, { collections, hasher, oldPasswords }: AccessParts, config: Config, host: Host) {
    this.oldPasswords = oldPasswords
    this.#node = node
    this.#collections = collections
    this.#config = config
    this.#host = { ...host, hasher }
    this.users = collections.of('stored-users')
    this.rules = collections.of('stored-rules')
    this.#index = new StoredRuleIndex(this.rules)
    this.view = { users: this.users, policies: [this.#index.policy], hasHadRules: this.rules.rows.size > 0 }
    // Only a certificate can have logged in with the name of a user that is new.
    this.users.onChange((name, _user, before) => {
      if (before || node.access.listedUsers.hasAcceptedOthers) this.#applyLater().add(name)
    })
    this.rules.onChange((id, rule, before) => {
      this.#index.replace(id, rule, before)
      this.#applyLater()
    })
  }

  /** Call it after the start and after each reload. */
  configure(config: Config): void {
    const isStart = config === this.#config
    this.#config = config
    const { log } = this.#host
    const why = this.users.size > 0 ? this.unused('users') : undefined
    if (why !== undefined)
      log.warn({ users: this.users.size, why }, 'users in the built-in database have no effect on this node')
    // Releases up to 0.9.0 accepted such rules.
    for (const [rule, value] of isStart ? this.rules.entries() : []) {
      const fault = denialFault(value)
      if (fault !== undefined) log.warn({ rule, why: fault }, 'a stored deny rule leaves its topics open; replace it')
    }
    if (hasOnlyStoredRules(config, this.view))
      // A container with a first user has no configuration file, and keeps all its rules here.
      log[config.firstUser && this.rules.size > 0 ? 'info' : 'warn'](
        { rules: this.rules.size },
        'the configuration has no permissions, so clients may do only what a stored rule allows; godwit acl ls lists the rules',
      )
  }

  unused(kind: 'users' | 'rules'): string | undefined {
    const { auth, listeners } = this.#config
    if (kind === 'rules')
      return this.view.hasHadRules || configuresRules(this.#config)
        ? undefined
        : 'the configuration has no rules, so every client may do everything: add "permissions" with a rule ' +
            'for your existing clients'
    if (!auth)
      return (
        'authentication is disabled: set "auth: { stored: true }" in the configuration. Every client must ' +
        'then authenticate'
      )
    if (!auth.stored)
      return 'users in the built-in database cannot authenticate: set "auth.stored: true" in the configuration'
    return listeners.length > 0 && listeners.every(({ authName }) => authName !== undefined)
      ? 'each listener has its own "auth", and users in the built-in database can authenticate only on ' +
          'listeners without one'
      : undefined
  }

  wasRemoved(name: string): boolean {
    if (this.users.has(name) || isInFile(this.#config.auth, name)) return false
    // A user that is only missing from the files may be on its way to the store.
    const isMissing = this.#node.broker.parts.accounts.mayReturn(name)
    return this.users.wasDeleted(name) || (this.#collections.of('removed-users').has(name) && !isMissing)
  }

  userFault(name: string, user: StoredUser | undefined): string | undefined {
    if (!isName(name)) return `name: must be ${nameRule}`
    if (this.#isReadOnly(name, user)) return `name: "${name}" is defined in a file, and can be changed only there`
    if (!user) return undefined
    const { password, scram, tenant, groups } = user
    if (password === undefined && scram === undefined) return 'password: is missing'
    const fault =
      secretFault('password', password, parseHash) ??
      secretFault('scram', scram, parseVerifier) ??
      secretFault('oldPassword', user.oldPassword, parseHash) ??
      oldPasswordFault(user)
    if (fault !== undefined) return fault
    if (groups && !groups.every(isName)) return `groups: each must be ${nameRule}`
    if (groups && JSON.stringify(groups).length > maxListChars) return listTooLong('groups')
    if (tenant === undefined) return undefined
    if (!isTenantName(tenant)) return `tenant: must be ${tenantNameRule}`
    const { named, others } = this.#config.tenants
    return named.has(tenant) || others
      ? undefined
      : `tenant: "${tenant}" is not listed under "tenants" in the configuration`
  }

  async secretsOf(password: string, isGenerated = false): Promise<Pick<StoredUser, 'password' | 'scram'>> {
    const { hasher, random } = this.#host
    const hash = await (isGenerated ? hashGeneratedPassword : hashPassword)(hasher, random, Buffer.from(password))
    const scram = this.#config.auth?.scram ? await makeVerifier(hasher, digests, random, password) : undefined
    return { password: hash, ...(scram !== undefined && { scram }) }
  }

  async change(changes: AccessChanges): Promise<void> {
    const { users = [], rules = [] } = changes
    const slices = new Slices(this.#host.clock)
    // Changes of other nodes can arrive between two slices, and must not be overwritten.
    const [userRows, ruleRows] = [rowsOf(this.users, users), rowsOf(this.rules, rules)]
    await this.#check(changes, slices)
    const { store, memory, accounts } = this.#node.broker.parts
    if (store.stalled || ((store.full || memory.refusesNew) && [...users, ...rules].some(([, value]) => value)))
      throw new AccessChangeError('full', store.full ? whyFull(store) : 'the memory limit has been reached')
    await write(this.users, users, userRows, slices, (name) =>
      isInFile(this.#config.auth, name) ? accounts.moveToFile(name) : this.users.delete(name),
    )
    await write(this.rules, rules, ruleRows, slices, (id) => this.rules.retire(id, changes.successors?.get(id)))
    this.settle()
    await untilStored(this.#node.broker.parts, (done) => this.#collections.whenConfirmed(done))
  }

  async preview(changes: AccessChanges): Promise<AccessEffects> {
    const slices = new Slices(this.#host.clock)
    await this.#check(changes, slices)
    const changed = new BucketMap<StoredUser | undefined>()
    for (const [name, user] of changes.users ?? []) {
      changed.set(name, user)
      if (slices.isOver()) await slices.next()
    }
    const users = { get: (name: string) => (changed.has(name) ? changed.get(name) : this.users.get(name)) }
    const policies = this.#index.after(changes.rules ?? [])
    const effects = await this.#node.effectsOf(this.#config, { ...this.view, users, policies })
    const queuedMessages = await this.#queuedFor(changes, slices)
    return { ...effects, ...(queuedMessages > 0 && { queuedMessages }) }
  }

  async #queuedFor({ users = [] }: AccessChanges, slices: Slices): Promise<number> {
    // The sessions of a name that a file has too belong to the user in the file.
    const { auth } = this.#config
    const isOwn = (name: string): boolean =>
      this.users.has(name) && !auth?.users?.users.has(name) && !auth?.mosquitto?.has(name)
    const removed = new Set(users.flatMap(([name, user]) => (user === undefined && isOwn(name) ? name : [])))
    let messages = 0
    for (const { username = '', pending } of removed.size === 0 ? [] : this.#node.broker.parts.sessions.values()) {
      if (removed.has(username)) messages += pending
      if (slices.isOver()) await slices.next()
    }
    return messages
  }

  async #check({ users = [], rules = [] }: AccessChanges, slices: Slices): Promise<void> {
    for (const [kind, entries] of [['users', users] as const, ['rules', rules] as const]) {
      const why = entries.some(([, value]) => value) ? this.unused(kind) : undefined
      if (why !== undefined) throw new AccessChangeError('conflict', why)
    }
    for (const [name, user] of users) {
      const fault = this.userFault(name, user)
      if (fault !== undefined) throw new AccessChangeError(this.#isReadOnly(name, user) ? 'conflict' : 'invalid', fault)
      if (slices.isOver()) await slices.next()
    }
    for (const [id, rule] of rules) {
      const fault = isName(id) ? rule && (ruleFault(rule) ?? denialFault(rule)) : `id: must be ${nameRule}`
      if (fault !== undefined) throw new AccessChangeError('invalid', fault)
      if (slices.isOver()) await slices.next()
    }
  }

  /** A stored user that a file hides can still be deleted. */
  #isReadOnly(name: string, user: StoredUser | undefined): boolean {
    return isInFile(this.#config.auth, name) && (user !== undefined || !this.users.has(name))
  }

  #applyLater(): Set<string> {
    if (!this.#changed) this.#host.clock.endOfTurn(() => this.settle())
    return (this.#changed ??= new Set())
  }

  /** Applies what has arrived in this turn at once, as a reload does it. */
  settle(): void {
    const changed = this.#changed
    if (!changed) return
    this.#changed = undefined
    const { broker } = this.#node
    const { auth } = this.#config
    const judge = (identity: Identity, authName?: string): Identity | undefined => {
      if (!auth || !changed.has(identity.user)) return identity
      if (identity.listedIn) return reviewListed(scopeOf(this.#config, authName), this.users, identity)
      if (identity.storedSecret === undefined) return identity
      return this.oldPasswords.watch(reviewStored(auth, this.users, identity))
    }
    const disconnect = changed.size > 0 ? broker.reviewLogIns(judge) : undefined
    if (!this.view.hasHadRules && this.rules.rows.size > 0) {
      this.view.hasHadRules = true
      this.#node.renewPolicies(this.#config)
    }
    broker.renewPermissions()
    disconnect?.()
  }
}

type Changes<T> = readonly (readonly [key: string, value: T | undefined])[]

function rowsOf<T extends object>({ rows }: Collection<T>, changes: Changes<T>): Map<string, string> {
  return new Map(changes.map(([key]) => [key, rows.get(key) ?? '']))
}

/** @param bases the rows from which the changes were derived */
async function write<T extends object>(
  collection: Collection<T>,
  changes: Changes<T>,
  bases: Map<string, string>,
  slices: Slices,
  remove: (key: string) => void,
): Promise<void> {
  for (const [key, value] of changes) {
    if (value) collection.set(key, value, bases.get(key))
    else remove(key)
    bases.delete(key)
    if (slices.isOver()) await slices.next()
  }
}

function denialFault(rule: StoredRule): string | undefined {
  return denialMistakes(withDeniedMessages(rule), () => [])[0]?.join(': ')
}

function ruleFault(rule: StoredRule): string | undefined {
  const { data, error } = permissionsSchema.element.safeParse(rule)
  if (error) return `${error.issues[0]!.path.join('.')}: ${error.issues[0]!.message}`
  const { who, actions, topics, priority, filters } = data
  if ((priority ?? filters) !== undefined)
    return 'priority and filters are only allowed in rules in a configuration file'
  const condition = conditionKeys.find((key) => who[key] !== undefined)
  if (condition) return `who.${condition} is only allowed in rules in a configuration file`
  const lists = [
    ['who.users', who.users, maxNameChars],
    ['who.groups', who.groups, maxNameChars],
    ['who.clientIds', who.clientIds, maxBannedName],
    ['actions', actions, maxNameChars],
    ['topics', topics, maxTopicChars],
  ] as const
  for (const [field, texts = [], most] of lists) {
    const at = texts.findIndex((text) => text.length > most)
    if (at >= 0) return lengthFault(`${field}.${at}`, texts[at], most)
    if (JSON.stringify(texts).length > maxListChars) return listTooLong(field)
  }
  return undefined
}

function secretFault(
  field: string,
  text: string | undefined,
  parse: (text: string) => object | string,
): string | undefined {
  if (text === undefined || text.length > maxSecretChars) return lengthFault(field, text, maxSecretChars)
  const parsed = parse(text)
  return typeof parsed === 'string' ? `${field}: ${parsed}` : undefined
}

function lengthFault(field: string, text: string | undefined, most: number): string | undefined {
  return text !== undefined && text.length > most ? `${field}: has more than ${most} characters` : undefined
}

function listTooLong(field: string): string {
  return `${field}: have more than ${maxListChars} characters together`
}
