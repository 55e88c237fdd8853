import type { StoredUser } from '../clients/access/stored-access.ts'
import { BasicLogIns } from '../admin/callers/basic.ts'
import type { Callers, LogInWays } from '../admin/callers/callers.ts'
import { People } from '../admin/callers/people.ts'
import { StoredTokens } from '../admin/callers/stored-tokens.ts'
import { openTokens } from '../admin/callers/tokens.ts'
import { DashboardLogIns } from '../admin/dashboard/log-ins.ts'
import { type GroupAccess, reportedFault } from '../admin/api/device-limit.ts'
import type { NodeAssembly } from './assembly.ts'
import type { Config } from './config/config.ts'
import { firstUserGroup } from './config/first-user.ts'
import { ConfigError } from './config/problem.ts'
import type { NodeParts } from './parts.ts'

type CallerParts = Pick<NodeParts, 'data' | 'collections'>

/** Applies the tokens, groups and proxy of the configuration to the admin listener. */
export class NodeCallers {
  readonly ways: LogInWays
  /** The configuration of the start. */
  readonly #config: Config
  readonly #parts: CallerParts
  /** Undefined: the node has no admin listener. It still stores the log-ins of the other nodes. */
  #callers: Callers | undefined

  constructor(config: Config, { broker, access }: NodeAssembly, parts: CallerParts, node: string) {
    const { host, replicatedTables, collections, store } = broker.parts
    const people = new People({
      clock: host.clock,
      requests: broker.clients.authentication.requests,
      bans: broker.bans.index,
      sources: () => access.logIns,
      replacedBy: (hash) => access.replacedBy(hash),
    })
    const logIns = new DashboardLogIns(host, replicatedTables, node)
    const isReported = (attribute: string): boolean => broker.devices.isReported(attribute)
    const tokens = new StoredTokens(collections, store, host)
    this.ways = { tokens, people, basic: new BasicLogIns(people, host), logIns, isReported }
    this.#config = config
    this.#parts = parts
  }

  start(callers: Callers): void {
    this.#callers = callers
    this.ways.people.groups = this.#groupsOf(this.#config)
    callers.configure(this.#config.people?.proxy)
    this.review()
  }

  /** Reads the files of the tokens. @returns applies the new settings @throws AdminTokenError, ConfigError */
  prepareReload(next: Config): () => void {
    this.#checkLimits(next)
    const callers = this.#callers
    if (!callers) return () => {}
    const { tokenFile } = this.#config.admin!
    const tokens = openTokens({ tokenFile, tokens: next.admin?.tokens, data: this.#parts.data })
    return () => {
      this.ways.people.groups = this.#groupsOf(next)
      callers.configure(next.people?.proxy, tokens)
    }
  }

  /** Call it when the users may have changed. */
  review(): void {
    this.#callers?.reviewLogIns()
  }

  /** A weak hash is about to be replaced with this one, which is no change of the password. */
  rehashed(hash: string): void {
    this.ways.logIns.rehashed(this.ways.people.fingerprintsOf(hash))
  }

  /** Otherwise the reload would lock these tokens out. One that is locked out already does not prevent it. */
  #checkLimits({ devices, file }: Config): void {
    const { tokens, isReported } = this.ways
    const becomesReported = (attribute: string): boolean =>
      !isReported(attribute) && devices?.attributes.some(({ name }) => name === attribute) === true
    const problems = [...tokens.all()].flatMap(([, token]) => {
      const { limit } = token.rights
      const fault = limit && !tokens.hasExpired(token) ? reportedFault(limit, becomesReported) : undefined
      const message = `the token ${token.name} would stop working: ${fault}`
      return fault === undefined ? [] : [{ source: file?.name ?? 'configuration', key: 'devices.attributes', message }]
    })
    if (problems.length > 0) throw new ConfigError(problems)
  }

  /** The first user's group has full access only while the configured first user is a member. */
  #groupsOf({ people }: Config): ReadonlyMap<string, GroupAccess> {
    const { firstUser } = this.#config
    const stored = firstUser && this.#parts.collections.of<StoredUser>('stored-users').get(firstUser.name)
    const groups = new Map(people?.groups)
    if (stored?.groups?.includes(firstUserGroup) && !groups.has(firstUserGroup))
      groups.set(firstUserGroup, { scope: 'admin' })
    return groups
  }
}
