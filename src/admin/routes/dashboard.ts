import type { z } from 'zod'
import { liveContract, logInContract, type credentials, type logIn } from '../api/dashboard.ts'
import { includes } from '../api/scopes.ts'
import type { Clock } from '../../base/host.ts'
import { timeText } from '../../base/platform/host.ts'
import { type Grant, unauthorized } from '../callers/caller.ts'
import { checkOrigin, cookieText } from '../dashboard/cookies.ts'
import type { Dashboard } from '../dashboard/dashboard.ts'
import { webSocketUrls } from '../dashboard/files.ts'
import { maxViewers } from '../dashboard/live-feed.ts'
import { lanAddress } from '../http/lan.ts'
import { AdminProblem } from '../http/problem.ts'
import { bind, type Exchange, type Route } from '../http/route.ts'

type Credentials = z.output<typeof credentials>

interface LogInParts extends Pick<Dashboard, 'logIns' | 'people' | 'feed' | 'listeners' | 'publicUrl' | 'lan'> {
  readonly clock: Clock
  readonly name: string
  readonly version: string
}

/** Log-in to the dashboard. */
export function logInRoutes(parts: LogInParts): readonly Route[] {
  return bind(logInContract, {
    create: ({ body, exchange }) => begin(parts, exchange!, body),
    methods: () => ({ password: parts.people.acceptsPasswords }),
    show: ({ exchange }) => shown(parts, exchange!, exchange!.caller, exchange!.caller.cookie?.expiresMs),
    delete: ({ exchange }) => end(parts, exchange!),
    code: ({ exchange }) => {
      const { caller } = exchange!
      // Otherwise a log-in could be renewed for ever.
      if (caller.cookie || caller.person)
        throw new AdminProblem(403, 'scope', 'this request requires an API token, not a cookie or a password')
      const { secret, expiresMs } = parts.logIns.createCode(caller)
      return {
        code: secret,
        expiresAt: timeText(expiresMs),
        ...(parts.publicUrl && { publicUrl: parts.publicUrl.href }),
        ...(parts.lan && { lanAddress: lanAddress() }),
      }
    },
  })
}

async function begin(parts: LogInParts, exchange: Exchange, body: Credentials): Promise<z.input<typeof logIn>> {
  const { logIns, clock, publicUrl } = parts
  checkOrigin(exchange.head, false, publicUrl)
  const grant = await grantOf(parts, exchange, body)
  const { scope, person } = grant
  exchange.audit.sentBy(grant)
  if (!includes(scope, 'read')) {
    const detail = `this ${person ? 'user' : 'token'} has the ${scope} scope, but the dashboard requires read`
    throw new AdminProblem(403, 'scope', detail)
  }
  const { secret, expiresMs } = logIns.create(grant)
  const seconds = Math.round((expiresMs - clock.wall()) / 1000)
  exchange.headers['set-cookie'] = cookieText(exchange.head, secret, seconds, publicUrl)
  exchange.audit.describe(`dashboard log-in with the scope ${scope}`)
  return shown(parts, exchange, grant, expiresMs)
}

/** @throws AdminProblem */
async function grantOf({ people }: LogInParts, { callers, head }: Exchange, body: Credentials): Promise<Grant> {
  if ('user' in body)
    return people.logIn({ user: body.user, password: Buffer.from(body.password), remote: callers.remoteOf(head) })
  const grant = 'code' in body ? callers.ofCode(body.code) : callers.ofToken(body.token.trim())
  if (grant === undefined) throw unauthorized('code' in body ? invalidCode : undefined)
  return grant
}

const invalidCode = 'this link was already used or has expired; run godwit dashboard for a new one'

function end({ logIns, feed, publicUrl }: LogInParts, { caller, head, headers }: Exchange): Record<string, never> {
  if (caller.cookie) logIns.end(caller.cookie.key)
  feed.endLoggedOut()
  headers['set-cookie'] = cookieText(head, '', 0, publicUrl)
  return {}
}

function shown(parts: LogInParts, { head }: Exchange, grant: Grant, expiresMs?: number): z.input<typeof logIn> {
  return {
    // A login has at least the scope `read`.
    scope: grant.scope as z.input<typeof logIn>['scope'],
    ...(grant.limit && { limit: grant.limit }),
    ...(grant.person && { user: grant.person.user }),
    ...(expiresMs !== undefined && { expiresAt: timeText(expiresMs) }),
    node: parts.name,
    version: parts.version,
    webSockets: webSocketUrls(parts.listeners(), head.header('host')),
  }
}

/** Figures of each second. */
export function liveRoutes({ feed, sampler }: Dashboard): readonly Route[] {
  return bind(liveContract, {
    feed: ({ exchange }) => {
      if (feed.isFull) throw new AdminProblem(503, 'too-many-viewers', `a node serves up to ${maxViewers} viewers`)
      exchange!.events = (stream) => feed.add(stream, () => exchange!.isStillAllowed())
      return 'retry: 2000\n\n'
    },
    sample: () => sampler.read(),
  })
}
