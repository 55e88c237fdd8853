import {
  type Ban,
  banFields,
  BanIndex,
  banKey,
  type BanTarget,
  banTargetText,
  isActiveBan,
  parseFingerprint,
} from '../../clients/access/bans/bans.ts'
import { hostOf } from '../../clients/connections/address.ts'
import { banContract, type BanItem } from '../api/bans.ts'
import type { Broker } from '../../broker/broker.ts'
import { attempt } from '../../base/util/attempt.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { timeText } from '../../base/platform/host.ts'
import type { ApiCall } from '../api/index.ts'
import { delayedOfBan } from '../stored/delayed-count.ts'
import { pageSteps, selectPage, shortKey, wholePage } from '../pages.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'
import { inSlices } from '../../base/util/steps.ts'
import { refuseFull, refuseStalled, untilStored } from '../full-disk.ts'

const maxBans = 100_000
const note =
  'wills and open transactions are withdrawn, and delayed messages become dead letters; sessions, queued messages and retained messages remain'
const addressNote = `${note}, and so do wills that were stored without an address`

/** Each node has all bans, and its own loops. @param node the name of this one */
export function banRoutes({ bans, parts }: Broker, node: string): readonly Route[] {
  const { clock, store, collections, host } = parts
  const { index, stored, loops } = bans
  return bind(banContract, {
    list: async ({ query }) => {
      const [wallMs, search] = [clock.wall(), query.search.toLowerCase()]
      const digits = attempt(() => parseFingerprint(search)) ?? search.replaceAll(':', '')
      const isWanted = (ban: Ban): boolean =>
        isActiveBan(ban, wallMs) &&
        (search === '' ||
          `${banTargetText(ban)} ${ban.reason}`.toLowerCase().includes(search) ||
          (digits !== '' && ban.fingerprint?.includes(digits) === true))
      const order = { value: (ban: Ban) => ban.createdMs, id: idOf, descending: true, where: isWanted }
      const page = await inSlices(pageSteps(index.byKey.values(), query, order, itemOf), clock)
      return wholePage(page, query.limit)
    },
    add: async ({
      body: { reason, seconds, expiresAt, literal: _, force, dryRun, ...target },
      call,
      sender,
      remote,
    }) => {
      const delayedMessages = await delayedOf(call, target)
      const [key, createdMs] = [keyOf(target), clock.wall()]
      if (seconds !== undefined && expiresAt !== undefined)
        throw malformed('seconds: cannot be combined with expiresAt')
      const expiresMs = expiresAt === undefined ? seconds && createdMs + seconds * 1000 : Date.parse(expiresAt)
      const known = index.byKey.get(key)
      const before = known && !known.automatic && isActiveBan(known, createdMs) ? known : undefined
      const ban = { ...target, reason: reason ?? before?.reason ?? '', createdMs, expiresMs }
      if (!isActiveBan(ban, createdMs)) throw malformed('expiresAt: must be in the future')
      refuseFull(store)
      if (index.byKey.size - index.automatic >= maxBans && !index.byKey.has(key))
        throw new AdminProblem(
          409,
          'too-many-bans',
          `the limit of ${maxBans} bans has been reached: remove some, or use address ranges`,
        )
      const warnings = [shorteningOf(before, ban), lockOutOf(ban, sender?.user, remote)].filter(
        (one) => one !== undefined,
      )
      const item = itemOf(ban)
      if (!dryRun) {
        if (warnings.length > 0 && !force)
          throw new AdminProblem(
            409,
            'needs-force',
            `nothing was changed. ${warnings.join(' ')} Confirm that with force (--force)`,
          )
        bans.add(ban)
        host.log.info({ ban: banTargetText(ban), why: ban.reason, until: item.expiresAt }, 'a ban was added')
        await untilStored(parts, (done) => collections.whenConfirmed(done))
      }
      return {
        ...item,
        note: target.address === undefined ? note : addressNote,
        ...(warnings.length > 0 && { warnings }),
        ...(delayedMessages > 0 && { delayedMessages }),
      }
    },
    delete: async ({ body: { exact, dryRun, ...target } }) => {
      const [key, wallMs] = [keyOf(target), clock.wall()]
      const given = banFields.filter((field) => target[field] !== undefined)
      const found = (exact ? [index.byKey.get(key) ?? []].flat() : [...index.byKey.values()]).filter(
        (ban) => given.every((field) => ban[field] === target[field]) && isActiveBan(ban, wallMs),
      )
      if (found.length === 0) throw new AdminProblem(404, 'no-such-ban', `there is no ban on ${banTargetText(target)}`)
      if (dryRun) return { removed: found.length }
      refuseStalled(store)
      for (const ban of found) stored.delete(banKey(ban))
      host.log.info({ ban: banTargetText(target), count: found.length }, 'bans were removed')
      await untilStored(parts, (done) => collections.whenConfirmed(done))
      return { removed: found.length }
    },
    loops: ({ query }) => {
      const [nowMs, wallMs] = [clock.now(), clock.wall()]
      return selectPage(
        loops.list(nowMs),
        query,
        { value: ({ connections }) => connections, id: ({ target }) => `${node} ${idOf(target)}`, descending: true },
        ({ target, lastMs, ...loop }) => ({
          ...definedOnly(target),
          ...loop,
          node,
          lastAt: timeText(wallMs - (nowMs - lastMs)),
          banned: index.find({ ...target, address: loop.remote.replace(/:\d*$/, '') }, wallMs) !== undefined,
        }),
      )
    },
  })
}

/** @throws AdminProblem for a target that names nobody */
function keyOf(target: BanTarget): string {
  if (!target.client && !target.user && !target.address && !target.fingerprint)
    throw malformed('specify client, user, address or fingerprint')
  return banKey(target)
}

function shorteningOf(before: Ban | undefined, { expiresMs = Infinity }: Ban): string | undefined {
  if (!before || (before.expiresMs ?? Infinity) <= expiresMs) return undefined
  const end = before.expiresMs === undefined ? 'it is removed' : timeText(before.expiresMs)
  return `This shortens the existing ban on ${banTargetText(before)}, which lasts until ${end}.`
}

/** Bans apply to people, but not to API tokens. @param user undefined for a token */
function lockOutOf(ban: Ban, user: string | undefined, remote = ''): string | undefined {
  const index = new BanIndex()
  index.set(banKey(ban), ban)
  if (user === undefined || !index.find({ user, address: hostOf(remote), tenant: '' }, ban.createdMs)) return undefined
  return `This ban locks you out, because you are logged in as ${user} from ${hostOf(remote)}. You would need an API token or another login to remove it.`
}

function idOf(target: BanTarget): string {
  return shortKey(banKey(target))
}

function itemOf({ client, user, address, tenant, fingerprint, reason, createdMs, expiresMs, automatic }: Ban): BanItem {
  const expiresAt = expiresMs === undefined ? undefined : timeText(expiresMs)
  const optional = definedOnly({ client, user, address, tenant, fingerprint, expiresAt })
  return { ...optional, reason, createdAt: timeText(createdMs), automatic: automatic === true }
}

/** The delayed messages that a ban is about to withdraw. A failure to count them must not prevent the ban. */
async function delayedOf(call: ApiCall, { client, user, tenant, address, fingerprint }: BanTarget): Promise<number> {
  if ((address ?? fingerprint) !== undefined) return 0
  const found = await delayedOfBan(call, { client, user, tenant }).catch(() => undefined)
  return found?.messages ?? 0
}
