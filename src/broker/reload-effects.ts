import type { CredentialSource, Identity, IdentityReview, UserTraits } from '../clients/access/identity.ts'
import type { Holder } from '../clients/access/rules/permissions.ts'
import { itemsPerStep, type Steps, visitInSteps } from '../base/util/steps.ts'
import type { AccessEffects } from '../clients/access/stored-access.ts'
import { attempt } from '../base/util/attempt.ts'
import type { ListenerRules } from '../mqtt/listener-rules.ts'
import { clientFilter } from '../mqtt/tenant-topic-prefix.ts'
import { parseFilter } from '../base/message/topic.ts'
import { clientIdOf } from '../sessions/client-key.ts'
import type { Rights } from '../sessions/rights.ts'
import type { Session } from '../sessions/session.ts'
import { subscribeDenial } from '../destinations/consumers/subscribe-checks.ts'
import { type PolicySet, SessionPermissions } from '../clients/access/authorization/authorization.ts'
import type { Client } from '../clients/connections/client.ts'
import { limitRefusal, needsLogIn, presentedBy } from './connect/authentication.ts'
import type { ConfiguredTenants } from '../clients/limits/tenants.ts'
import type { BrokerServices } from '../clients/broker-services.ts'

type ReloadEffectParts = Pick<BrokerServices, 'sessions' | 'watchdogs' | 'identities'>

/** Log-ins and permissions that a reload would bring. */
export interface NextAccess {
  /** The log-in methods of a listener; undefined: its clients need not log in. */
  methodsOf(authName: string | undefined): readonly CredentialSource[] | undefined
  /** The next rules of each listener, by its current ones. */
  readonly listeners: ReadonlyMap<ListenerRules, ListenerRules>
  /** Gives the next identity for a current one; undefined: the client must log in again. */
  readonly judge: IdentityReview
  /** Whether the TLS or proxy settings of its listener would reject a client. */
  readonly isRejected?: ((client: Client) => boolean) | undefined
  readonly fileUsers?: ReadonlyMap<string, UserTraits> | undefined
  readonly policySet: PolicySet
  readonly tenants: ConfiguredTenants
}

/** What a reload would do to clients. */
export type ReloadEffects = AccessEffects

const maxListedClients = 20

/** Computes the effects of a reload, and changes nothing. */
export function* reloadEffects(parts: ReloadEffectParts, next: NextAccess): Steps<ReloadEffects> {
  const identities = new Map<Client, Identity>()
  const toDisconnect = new Set<Client>()
  let steps = 0
  for (const client of [...parts.watchdogs.keys()]) {
    // The check of a certificate can take a millisecond.
    if (++steps % itemsPerStep === 0 || next.isRejected) yield
    if (client.state === 'closed') continue
    // A client that cannot be checked is disconnected by the reload, and must not prevent it.
    const outcome = attempt(() => nextIdentity(client, parts, next) ?? 'anonymous')
    if (!outcome) toDisconnect.add(client)
    else if (outcome !== 'anonymous') identities.set(client, outcome)
  }
  const permissions = new SessionPermissions(next.policySet, {
    holderOf: (client): Holder | undefined => identities.get(client) ?? parts.identities.holderOf(client),
  })
  let subscriptions = 0
  const restricted: string[] = []
  for (const session of parts.sessions.values()) {
    if (++steps % itemsPerStep === 0) yield
    // The cluster's own sessions begin with a zero character.
    if (session.clientId.startsWith('\0') || toDisconnect.has(session.connection as Client)) continue
    const refused = yield* refusedSubscriptions(session, permissions)
    subscriptions += refused
    if (refused > 0 && restricted.length < maxListedClients) restricted.push(clientIdOf(session.clientId))
  }
  const clients = [...toDisconnect].slice(0, maxListedClients).map(({ clientId }) => clientId)
  return { disconnected: toDisconnect.size, clients, subscriptions, restricted }
}

/** @returns the next identity; undefined: the client needs none; false: it would be disconnected */
function nextIdentity(client: Client, parts: ReloadEffectParts, next: NextAccess): Identity | undefined | false {
  const rules = next.listeners.get(client.listener) ?? client.listener
  if (next.isRejected?.(client)) return false
  const logIn = parts.identities.get(client)
  if (!logIn) {
    const methods = next.methodsOf(client.listener.authName)
    return methods && client.state === 'connected' && needsLogIn(client, rules, methods) ? false : undefined
  }
  const identity = next.judge(logIn.identity, client.listener.authName, presentedBy(client, logIn))
  if (!identity || limitRefusal(client, rules, identity, next.fileUsers) !== undefined) return false
  const { tenant } = identity
  const { named, others } = next.tenants
  return tenant === undefined || named.has(tenant) || others !== undefined ? identity : false
}

/** A subscription whose check fails counts as refused. */
function* refusedSubscriptions(session: Session, permissions: SessionPermissions): Steps<number> {
  const { subscriptions } = session
  const both = attempt(() => [session.rights, permissions.renewed(session, session.rights)] as const)
  if (both === undefined) return subscriptions.size
  const [current, afterReload] = both
  if (afterReload === undefined) return 0
  let refused = 0
  yield* visitInSteps(subscriptions.keys(), subscriptions.size, (text) => {
    const parsed = parseFilter(text)
    const asSent = { ...parsed, filter: clientFilter(parsed.filter) }
    const isAllowed = (rights: Rights | undefined): boolean =>
      subscribeDenial({ rights, hasTenant: session.tenant !== undefined }, asSent) === undefined
    if (attempt(() => isAllowed(current) && !isAllowed(afterReload)) ?? true) refused++
  })
  return refused
}
