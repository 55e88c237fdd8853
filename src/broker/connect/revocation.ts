import { banTargetText } from '../../clients/access/bans/bans.ts'
import { inSlices, itemsPerStep, type Steps } from '../../base/util/steps.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { checkClient } from '../../clients/connections/client.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { banFactsOf, type LeftBy, userDeleted } from '../../clients/access/authorization/stored-publisher.ts'
import { tenantOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { Access } from './authentication.ts'
import type { ClientBans } from './client-bans.ts'
import type { Wills } from './wills.ts'
import type { PublishPort } from '../publish/publish-port.ts'
import { TransientSession } from './transient-session.ts'
import { remedies } from '../../base/message/remedies.ts'

type RevocationParts = Pick<
  BrokerServices,
  'host' | 'clock' | 'sessions' | 'accounts' | 'collections' | 'pastBans' | 'watchdogs'
> & { readonly access: Access }

interface RevocationSteps {
  readonly publishing: PublishPort
  readonly bans: ClientBans
  readonly wills: Wills
}

/**
 * Withdraws what deleted users and banned clients have left on this node.
 *
 *   deletion or ban, on any node; a start ─▶ sweep: sessions and wills ─▶ transactions ─▶ delayed messages
 *
 * A sweep takes time, so each of these is also checked when it is used.
 */
export class Revocation {
  readonly #parts: RevocationParts
  readonly #steps: RevocationSteps
  #isDue = false
  #isSweeping = false
  #isInStep = false
  #isStopped = false
  /** The first sweep finds the users who were removed from a file while this node was stopped, and whose hash it does not know. */
  #isFirst = false

  constructor(parts: RevocationParts, steps: RevocationSteps) {
    this.#parts = parts
    this.#steps = steps
    parts.accounts.onEnd(() => this.#sweepSoon())
    steps.bans.stored.onChange((_key, ban) => ban && !ban.automatic && this.#sweepSoon())
    parts.pastBans.stored.onChange((_key, ban) => ban && this.#sweepSoon())
  }

  /** Call it when the node has the users and bans of the other nodes. */
  start(): void {
    if (!this.#parts.sessions.quotas.verifiesUsers() && this.#steps.bans.withdrawsNothing) return
    this.#isFirst = !this.#parts.accounts.areFilesEmpty
    this.#sweepSoon()
  }

  #sweepSoon(): void {
    this.#isDue = true
    if (this.#isSweeping || !this.#parts.collections.isCurrent) return
    this.#isSweeping = true
    this.#parts.clock.endOfTurn(() => void inSlices(this.#sweep(), this.#parts.clock))
  }

  stop(): void {
    this.#isStopped = true
  }

  *#sweep(): Steps<void> {
    const { delayed, transactional } = this.#steps.publishing
    while (this.#isDue) {
      this.#isDue = false
      for (const steps of [this.#sweepSessions(), delayed.withdraw(), transactional.withdraw()])
        while (!this.#isStopped && !this.#step(steps)) yield
    }
    this.#isSweeping = this.#isFirst = false
    this.#steps.bans.withdrawn()
  }

  /** @returns whether the steps have ended */
  #step(steps: Steps<void>): boolean {
    this.#isInStep = true
    try {
      return steps.next().done === true
    } catch (err) {
      this.#parts.host.log.error(
        { err },
        'some messages left by a revoked client could not be removed; they will not be published',
      )
      return true
    } finally {
      this.#isInStep = false
    }
  }

  *#sweepSessions(): Steps<void> {
    const { sessions, watchdogs, host } = this.#parts
    let [steps, ended] = [0, 0]
    for (const session of sessions.values()) {
      if (this.#hasEnded(session) || this.#endsUnknownUser(session)) {
        this.#end(session)
        ended++
      } else if (session.will && !session.connection) this.#steps.wills.review(session)
      if (++steps % itemsPerStep === 0) yield
    }
    for (const client of watchdogs.keys()) {
      if (client.session instanceof TransientSession && this.#hasEnded(client.session))
        checkClient(client, () =>
          client.close(Reason.notAuthorized, 'reconnect to authenticate again', { remedy: remedies.logInAgain }),
        )
      if (++steps % itemsPerStep === 0) yield
    }
    if (ended > 0) host.log.info({ sessions: ended }, 'removed the sessions of deleted users')
  }

  /** Ends a session if its user was deleted. @param claimant the account of the client that wants it */
  review(session: Session | undefined, claimant: string | undefined): void {
    if (session && this.#parts.accounts.hasEnded(session.username, session.account, claimant)) this.#end(session)
  }

  #end(session: Session): void {
    const { sessions } = this.#parts
    const client = session.connection
    if (client)
      checkClient(client, () =>
        client.close(Reason.notAuthorized, 'reconnect to authenticate again', { remedy: remedies.logInAgain }),
      )
    // One that is not persistent has ended with its connection.
    if (sessions.get(session.clientId) === session) sessions.end(session)
  }

  #hasEnded({ username, account }: Pick<LeftBy, 'username' | 'account'>): boolean {
    const { accounts } = this.#parts
    if (accounts.hasEnded(username, account)) return true
    if (!this.#isFirst || !accounts.isMissing(username, account) || accounts.mayReturn(username)) return false
    accounts.remove(username)
    return true
  }

  /** A session from before format 7 does not say that its user has logged in by a file. */
  #endsUnknownUser({ username, account }: Session): boolean {
    const { accounts } = this.#parts
    if (!this.#isFirst || account !== undefined || username === undefined || !accounts.isUnknown(username)) return false
    if (accounts.mayReturn(username)) return false
    accounts.remove(username)
    return true
  }

  /** A user who is missing in the files counts as disabled. Another tenant may have a user with the same name. */
  #isDisabled({ username, client, account }: LeftBy): boolean {
    const entry = this.#parts.access.logIns?.fileUsers?.get(username ?? '')
    if (this.#parts.accounts.isMissing(username, account)) return true
    return entry?.disabled === true && (tenantOf(client) ?? entry.tenant) === entry.tenant
  }

  /** Why nothing is published for a client any more. */
  withdrawal(by: LeftBy): MqttError | undefined {
    if (this.#hasEnded(by)) return userDeleted
    // A sweep removes nothing for this, as the user may be enabled again.
    if (!this.#isInStep && this.#isDisabled(by))
      return new MqttError(Reason.notAuthorized, 'godwit', 'its user is disabled', { remedy: remedies.userSettings })
    const { bans } = this.#steps
    const ban = bans.withdrawsNothing ? undefined : bans.withdrawing(banFactsOf(by), by.leftMs)
    return (
      ban && new MqttError(Reason.notAuthorized, 'godwit', `banned: ${banTargetText(ban)}`, { remedy: remedies.banned })
    )
  }
}
