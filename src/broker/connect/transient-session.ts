import type { Client, ClientSession } from '../../clients/connections/client.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { assert } from '../../base/message/reason.ts'
import { SessionRights } from '../../sessions/session-rights.ts'
import { sessionSize } from '../../sessions/session-size.ts'
import type { Rights } from '../../sessions/rights.ts'
import type { Tenant } from '../../sessions/tenant.ts'
import { PackedSubscriptions } from '../../store/records/subscriptions.ts'
import { ownerOf } from '../../base/quotas/quotas.ts'
import { namedHolder } from '../../base/quotas/holder-uses.ts'

type TransientParts = Pick<BrokerServices, 'sessions' | 'tenants' | 'permissions' | 'host'>

/** What a connection counts in `limits.sessionBytes`: as much as an MQTT session. */
const sessionBytes = sessionSize('', undefined)

/** The session of a client whose protocol has none. It is not in `Sessions`, so no other client takes it over. */
export class TransientSession extends SessionRights implements ClientSession {
  readonly subscriptions = new PackedSubscriptions()
  readonly owner: string
  readonly holder: string
  readonly sinceSeconds: number
  readonly online = true
  readonly sharesId = true
  readonly outbox = undefined
  readonly queueContents = undefined
  readonly waiting = 0
  connection: Client | undefined
  username: string | undefined = undefined
  account: string | undefined = undefined
  authName: string | undefined = undefined
  tenant: Tenant | undefined = undefined
  published = 0
  refused = 0
  copies = 0
  /** Acknowledgements from the client, which show that it still reads. */
  acks = 0
  /** Its subscriptions to queues and streams. */
  feeds = 0
  readonly #parts: TransientParts

  constructor(
    readonly clientId: string,
    client: Client,
    parts: TransientParts,
  ) {
    super(parts.sessions)
    this.#parts = parts
    this.connection = client
    this.holder = namedHolder('client', client.clientId)
    this.sinceSeconds = Math.floor(parts.host.clock.now() / 1000)
    this.owner = ownerOf(
      client.topicPrefix?.tenant,
      parts.sessions.quotas.verifiesUsers() ? client.username : undefined,
    )
  }

  /** Why there is no room for this session. The refusal is counted. */
  refuse(): string | undefined {
    return this.#parts.sessions.sessionMemory.refuse(this.owner, true, sessionBytes)
  }

  begin(): void {
    this.#parts.sessions.sessionMemory.take(this.owner, true, sessionBytes, this.holder)
    this.tenant = this.#parts.tenants.join(this.clientId)
    if (this.tenant) this.tenant.connections++
    this.#parts.sessions.charges.tenantShares.count(this.tenant, this.owner, 1, 0)
  }

  countFeeds(change: number): void {
    this.feeds += change
    if (this.tenant) this.tenant.subscriptions += change
    this.#parts.sessions.charges.tenantShares.count(this.tenant, this.owner, 0, change)
  }

  end(): void {
    assert(this.connection !== undefined, 'a client is closed once')
    this.connection = undefined
    this.#parts.sessions.sessionMemory.release(this.owner, true, sessionBytes, this.holder)
    if (this.tenant === undefined) return
    this.tenant.connections--
    this.#parts.sessions.charges.tenantShares.count(this.tenant, this.owner, -1, 0)
    this.#parts.tenants.leave(this.tenant)
  }

  protected computeRights(before: Rights | undefined): Rights | undefined {
    return this.#parts.permissions.renewedOrNone(this, before, this.#parts.host.log)
  }
}
