import { api, type ApiCall } from '../../api/index.ts'
import type { SessionSummary } from '../../api/sessions.ts'
import type { Accounts } from '../../access/authorization/accounts.ts'
import type { BrokerServices } from '../../broker-services.ts'
import { type Api, localCalls, unlessMissing } from '../http/requests.ts'

const retryMs = 1000
/** The time of a session is in seconds, and by the clock of its node. */
const clockErrorMs = 2000

/**
 * Ends the sessions of deleted users on nodes of an earlier release, by their admin API. Those nodes would keep them, and give them to
 * a new user with the name. A node that does not answer is asked again.
 */
export class DeletedUserSessions {
  /** By node: the users whose sessions it may still have, with the Unix time of their deletion. */
  readonly #due = new Map<string, Map<string, number>>()
  readonly #asked = new Set<string>()
  readonly #accounts: Accounts
  readonly #host: BrokerServices['host']
  readonly #call: ApiCall
  readonly stop: () => void

  constructor({ accounts, host }: Pick<BrokerServices, 'accounts' | 'host'>, server: Api) {
    this.#accounts = accounts
    this.#host = host
    this.#call = localCalls(server)
    accounts.onDeleted((user) => this.#add(user))
    const stopRetries = host.clock.every(retryMs, () => this.#askAll())
    this.stop = () => {
      stopRetries()
      this.#due.clear()
    }
  }

  #add(user: string): void {
    const { clock } = this.#host
    for (const node of this.#accounts.earlierNodes()) {
      if (this.#due.size === 0) clock.endOfTurn(() => this.#askAll())
      this.#due.set(node, (this.#due.get(node) ?? new Map<string, number>()).set(user, clock.wall()))
    }
  }

  #askAll(): void {
    for (const [node, users] of this.#due) {
      if (users.size === 0 || !this.#accounts.earlierNodes().includes(node)) this.#due.delete(node)
      else if (!this.#asked.has(node)) void this.#ask(node, users)
    }
  }

  async #ask(node: string, due: Map<string, number>): Promise<void> {
    // With external users, a session may belong to one of them: it ends only before a new user would inherit it.
    const users = new Map([...due].filter(([user]) => !this.#accounts.hasExternalUsers || this.#accounts.exists(user)))
    if (users.size === 0) return
    this.#asked.add(node)
    try {
      const sessions = await this.#endSessions(node, users)
      if (sessions > 0) this.#host.log.info({ node, sessions }, 'sessions of deleted users were ended on another node')
      for (const [user, atMs] of users) if (due.get(user) === atMs) due.delete(user)
    } catch (err) {
      this.#host.log.debug({ node, err }, 'sessions of deleted users could not be ended; it will be tried again')
    } finally {
      this.#asked.delete(node)
    }
  }

  /** One by one, because the filter for a user is a pattern. */
  async #endSessions(node: string, users: ReadonlyMap<string, number>): Promise<number> {
    const filter = users.size === 1 ? [...users.keys()][0] : '*'
    let ended = 0
    let cursor: string | undefined
    do {
      const page = await this.#call(api.sessions.list, { node, user: filter, limit: 1000, cursor })
      if (page.unreachable?.length) throw new Error('the node did not answer')
      for (const session of page.items) {
        if (!this.#isOfDeleted(session, users)) continue
        const { client: id, user, tenant } = session
        if (await unlessMissing(this.#call(api.sessions.delete, { node, id, user, tenant, will: false }))) ended++
      }
      cursor = page.next
    } while (cursor !== undefined)
    return ended
  }

  /** If the name is in use again, a session that was used since the deletion may have messages of the new user. */
  #isOfDeleted({ user, since }: SessionSummary, users: ReadonlyMap<string, number>): boolean {
    const deletedMs = user === undefined ? undefined : users.get(user)
    if (deletedMs === undefined) return false
    return !this.#accounts.exists(user!) || Date.parse(since) < deletedMs - clockErrorMs
  }
}
