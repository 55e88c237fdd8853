import { hostOf, networkOf } from '../../clients/connections/address.ts'
import {
  type Ban,
  banIn,
  BanIndex,
  banKey,
  type BanTarget,
  banTargetText,
  isActiveBan,
  maxBannedName,
  storedBan,
  type StoredBan,
} from '../../clients/access/bans/bans.ts'
import type { Chain } from '../../clients/access/login/chain.ts'
import { setLatest } from '../../clients/access/login/counts.ts'
import { ReconnectLoops } from '../../clients/access/bans/reconnect-loops.ts'
import { inSlices, type Steps } from '../../base/util/steps.ts'
import { ClosedByBroker, type CloseOptions } from '../../mqtt/closed-by-broker.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import { Reason } from '../../base/message/reason.ts'
import { checkClient, type Client } from '../../clients/connections/client.ts'
import { certificateOf, twinFingerprintOf } from '../../clients/connections/certificate-facts.ts'
import type { Collection } from '../../coordination/collections/collections.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { remedies } from '../../base/message/remedies.ts'

type BanParts = Pick<
  BrokerServices,
  'host' | 'clock' | 'store' | 'hooks' | 'collections' | 'watchdogs' | 'identities' | 'audit' | 'ledger' | 'pastBans'
> & { readonly access: { readonly logIns?: { readonly chain: Partial<Pick<Chain, 'sameUsers'>> } | undefined } }

/** Clients cause these, so they have a limit of their own. */
const maxAutomatic = 10_000
const maxRefusals = 1000
const cleanUpMs = 60_000

/**
 * Applies the bans of the cluster to the clients of this node.
 *
 *   CONNECT ─▶ refusesBeforeLogIn ─▶ log-in ─▶ refuses ─▶ connected ─▶ closed: counted for loops
 *   new ban, from any node ─▶ index ─▶ connected clients are checked in slices
 */
export class ClientBans {
  readonly index = new BanIndex()
  readonly loops = new ReconnectLoops()
  readonly stored: Collection<StoredBan>
  /** Since the start. */
  readonly counts = { refused: 0, disconnected: 0, automatic: 0 }
  /** Called before a banned client is disconnected. */
  readonly #beforeDisconnect: (client: Client) => void
  /** Bans whose withdrawal has not ended. They apply until then, even if they expire or are removed. */
  #withdrawing = new BanIndex()
  readonly #parts: BanParts
  readonly #log: LogThrottle
  /** The latest refused clients by client id, for `why`. */
  readonly #refusals = new Map<string, BanTarget>()
  /** The banned names that a database has taken for the users of the latest disconnected clients. */
  readonly #sameUsers = new Map<string, readonly string[]>()
  /** Bans that were not yet applied to connected clients. */
  #added: Ban[] = []
  #isSweeping = false
  #cleanUpDueMs = 0

  constructor(parts: BanParts, beforeDisconnect: (client: Client) => void) {
    this.#beforeDisconnect = beforeDisconnect
    this.#parts = parts
    this.#log = new LogThrottle(parts.clock)
    this.stored = parts.collections.of('bans')
    for (const [key, ban] of this.stored.entries()) this.index.set(key, banIn(ban))
    this.stored.onChange((key, stored, storedBefore) => {
      const [ban, before] = [stored && banIn(stored), storedBefore && banIn(storedBefore)]
      this.index.set(key, ban)
      // A ban from before format 7 is not recorded yet.
      for (const one of [before, ban]) if (one) parts.pastBans.note(one)
      if (!ban) return
      if (!ban.automatic && isActiveBan(ban, parts.clock.wall()))
        this.#withdrawing.set(key, { ...ban, expiresMs: undefined })
      this.#sweepFor(ban)
    })
    parts.pastBans.stored.onChange((_key, ban) => ban && this.#sweepFor(banIn(ban)))
  }

  get isEmpty(): boolean {
    return this.index.byKey.size + this.#withdrawing.byKey.size === 0
  }

  get withdrawsNothing(): boolean {
    return this.isEmpty && this.#parts.pastBans.isEmpty
  }

  /** Adds the ban of an operator. */
  add(ban: Ban): void {
    // First, so that the other nodes need not record it themselves.
    this.#parts.pastBans.begin(ban)
    this.stored.set(banKey(ban), storedBan(ban))
  }

  /** All that the clients of the bans so far have left is withdrawn. */
  withdrawn(): void {
    this.#withdrawing = new BanIndex()
  }

  /** Bans that have not expired. */
  get active(): number {
    const wallMs = this.#parts.clock.wall()
    let count = 0
    for (const ban of this.index.byKey.values()) if (isActiveBan(ban, wallMs)) count++
    return count
  }

  /**
   * By what CONNECT claims, so that a banned client costs no password hash.
   * @param tenant undefined: not known yet
   * @param spelling another name of the same user
   */
  refusesBeforeLogIn(client: Client, tenant?: string, spelling?: string): boolean {
    if (this.isEmpty) return false
    const user = spelling ?? (client.username || undefined)
    const id = client.listener.userNameAsClientId ? user : client.clientId
    return this.#refuses(client, { ...this.#factsOf(client), client: id, user, tenant })
  }

  /** After the log-in, which gives the real user and tenant. */
  refuses(client: Client): boolean {
    if (!this.isEmpty && this.#refuses(client, this.#factsOf(client))) return true
    this.#refusals.delete(client.clientId)
    return false
  }

  /** The ban that withdraws what a client has left. One for a reconnect loop does not: nobody has asked for a loss. */
  withdrawing(facts: BanTarget, leftMs: number | undefined): Ban | undefined {
    let ban = this.#withdrawingExactly(facts, leftMs)
    for (const user of this.#sameUsers.get(facts.user ?? '') ?? [])
      ban ??= this.#withdrawingExactly({ ...facts, user }, leftMs)
    return ban
  }

  #withdrawingExactly(facts: BanTarget, leftMs: number | undefined): Ban | undefined {
    const { clock, pastBans } = this.#parts
    return (
      this.index.find(facts, clock.wall(), (ban) => !ban.automatic) ??
      this.#withdrawing.find(facts, 0) ??
      pastBans.since(facts, leftMs)
    )
  }

  /** The ban of a client that is not connected: by what is known, or by its last refused CONNECT. */
  of(facts: BanTarget & { readonly client: string }): Ban | undefined {
    const wallMs = this.#parts.clock.wall()
    const refused = this.#refusals.get(facts.client)
    const isSame = refused && (refused.tenant ?? facts.tenant) === (facts.tenant ?? refused.tenant)
    return this.index.find(facts, wallMs) ?? (isSame ? this.index.find(refused, wallMs) : undefined)
  }

  /**
   * An accepted connection has ended. Call it while its identity is known. Refused ones do not count: anybody can claim a
   * name. For the same reason a client that has not logged in counts together with its address.
   */
  closed(client: Client, error: Error | undefined): void {
    const { clock, identities, hooks } = this.#parts
    const { clientId, username = '', remote } = client
    if (clientId.length > maxBannedName || username.length > maxBannedName) return
    const isVerified = identities.get(client) !== undefined || (hooks.authenticate !== undefined && username !== '')
    const facts = namesOf(client)
    const target = isVerified ? { ...facts, address: undefined } : facts
    // Anybody can take over the session of a client that has not logged in, and so make it connect again.
    const isOwn = !(error instanceof ClosedByBroker) || (isVerified && error.reason === Reason.sessionTakenOver)
    const isLoop = this.loops.ended(target, { remote, reason: error?.message ?? 'disconnected', isOwn }, clock.now())
    if (isLoop) this.#banLoop(target)
  }

  /** Each node forgets expired bans itself: a deletion by a node whose clock is ahead would end the ban on all nodes. */
  tick(nowMs: number): void {
    if (nowMs < this.#cleanUpDueMs) return
    this.#cleanUpDueMs = nowMs + cleanUpMs
    const wallMs = this.#parts.clock.wall()
    this.#parts.pastBans.trim()
    let left = 5000
    for (const [key, ban] of this.index.byKey) {
      if (isActiveBan(ban, wallMs - cleanUpMs)) continue
      this.stored.forget(key)
      if (--left === 0) return void (this.#cleanUpDueMs = nowMs)
    }
  }

  #factsOf(client: Client): BanTarget {
    const facts = { ...namesOf(client), fingerprint: twinFingerprintOf(client.transport) }
    // Otherwise a thief could avoid the ban of a certificate by using the other form of its signature.
    const isTwinBanned =
      facts.fingerprint !== undefined &&
      this.index.find(facts, this.#parts.clock.wall(), (ban) => ban.fingerprint !== undefined) !== undefined
    if (!isTwinBanned) facts.fingerprint = certificateOf(client.transport)?.fingerprint
    return facts
  }

  #refuses(client: Client, facts: BanTarget): boolean {
    const { clock, audit, ledger } = this.#parts
    const active = this.index.find(facts, clock.wall())
    const ban = active ?? this.#withdrawing.find(facts, 0)
    if (!ban) return false
    this.counts.refused++
    ledger.refusal(Reason.banned)
    audit.refused(client, 'connect', '', `banned: ${banTargetText(ban)}`)
    this.#remember(client, facts)
    client.close(
      Reason.banned,
      undefined,
      reportedBan('connection rejected: the client is banned', ban, active === undefined),
    )
    return true
  }

  #remember({ clientId: client }: Client, facts: BanTarget): void {
    if ((facts.user ?? '').length <= maxBannedName) this.#refusals.set(client, facts)
    if (this.#refusals.size > maxRefusals) this.#refusals.delete(this.#refusals.keys().next().value!)
  }

  #banLoop(facts: BanTarget): void {
    const { clock, store, host } = this.#parts
    const { connections, seconds, banSeconds } = this.loops.settings
    const createdMs = clock.wall()
    if (banSeconds === undefined || store.full || this.index.automatic >= maxAutomatic) return
    const target = { ...facts, address: facts.address && networkOf(facts.address) }
    const hasNoAddress = facts.address !== undefined && !target.address
    // It must not replace the ban of an operator.
    if (hasNoAddress || this.index.find(facts, createdMs)) return
    const reason = `reconnect loop: ${connections} connections within ${seconds} s`
    const expiresMs = createdMs + banSeconds * 1000
    // An expired ban that is replaced would leave a deletion behind for ever.
    this.stored.forget(banKey(target))
    this.stored.set(banKey(target), { ...target, reason, createdMs, expiresMs, automatic: true })
    this.counts.automatic++
    this.#log.log(banKey(target), (more) =>
      host.log.warn(
        { ban: banTargetText(target), banSeconds, ...more },
        'client banned for reconnecting in a loop (flapping)',
      ),
    )
  }

  #sweepFor(ban: Ban): void {
    const { clock } = this.#parts
    this.#added.push(ban)
    if (this.#isSweeping) return
    this.#isSweeping = true
    clock.endOfTurn(() => void inSlices(this.#sweep(), clock))
  }

  *#sweep(): Steps<void> {
    const { watchdogs } = this.#parts
    while (this.#added.length > 0) {
      // Most bans name a client id. Then the other clients need no lookup.
      const ids = new Set(this.#added.splice(0).map(({ client }) => client))
      let steps = 0
      for (const client of watchdogs.keys()) {
        if (++steps % 64 === 0) yield
        const isNamed = ids.has(undefined) || ids.has(client.clientId)
        if (!client.session || client.state === 'closed' || !isNamed || client.listener.isProgram) continue
        checkClient(client, () => {
          this.#disconnectIfBanned(client)
          if (this.#parts.identities.get(client)?.identity.source === 'sql') this.#checkSpellings(client)
        })
      }
    }
    this.#isSweeping = false
  }

  /** A database may take the client's user for a banned one with another spelling. */
  #checkSpellings(client: Client): void {
    const { clientId, username = '' } = client
    const others = this.index.spellings.othersOf(username)
    if (others.length === 0) return
    const disconnect = (users: readonly string[]): void => {
      for (const user of users)
        if (client.state !== 'closed') this.#disconnectIfBanned(client, { ...this.#factsOf(client), user })
    }
    void this.#parts.access.logIns?.chain.sameUsers?.('sql', username, clientId, others).then(
      (same) => {
        setLatest(this.#sameUsers, username, same, maxRefusals)
        checkClient(client, () => disconnect(same))
      },
      // The client must log in again, which needs the same answer.
      () => checkClient(client, () => disconnect(others)),
    )
  }

  #disconnectIfBanned(client: Client, facts = this.#factsOf(client)): void {
    const { clock, pastBans } = this.#parts
    const active = this.index.find(facts, clock.wall())
    // A client whose will is withdrawn by an ended ban must connect again. Otherwise it would rely on a will that it does not have.
    const ban = active ?? pastBans.since(facts, client.session!.will?.left?.atMs ?? Infinity)
    if (!ban) return
    this.counts.disconnected++
    this.#remember(client, facts)
    this.#beforeDisconnect(client)
    // 0x8A is not allowed in DISCONNECT.
    const reason = client.state === 'connected' ? Reason.administrativeAction : Reason.banned
    client.close(reason, 'banned', reportedBan('client disconnected because it is banned', ban, active === undefined))
  }
}

/** The reason of a ban is for operators, so the client is not told. */
function reportedBan(what: string, ban: Ban, hasEnded: boolean): CloseOptions {
  const why = ban.reason ? ` (${ban.reason})` : ''
  const isTemporary = hasEnded || ban.expiresMs !== undefined
  const remedy = ban.fingerprint === undefined ? remedies.banned : remedies.bannedCertificate
  return { detail: `${what}: ${banTargetText(ban)}${why}`, remedy, isTemporary }
}

function namesOf(client: Client): BanTarget {
  const { clientId, username = '', topicPrefix } = client
  return { client: clientId, user: username, address: hostOf(client.remote), tenant: topicPrefix?.tenant ?? '' }
}
