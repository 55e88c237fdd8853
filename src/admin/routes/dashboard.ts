import type { z } from 'zod'
import { liveContract, logInContract, type credentials, type logIn } from '../../api/dashboard.ts'
import { includes, type Scope } from '../../api/scopes.ts'
import type { Clock } from '../../host.ts'
import { timeText } from '../../platform/host.ts'
import { checkOrigin, cookieText } from '../dashboard/log-ins.ts'
import type { Dashboard } from '../dashboard/dashboard.ts'
import { webSocketUrls } from '../dashboard/files.ts'
import { maxViewers } from '../dashboard/live-feed.ts'
import { AdminProblem } from '../http/problem.ts'
import { bind, type Caller, type Exchange, type Route } from '../http/route.ts'

interface LogInParts extends Pick<Dashboard, 'logIns' | 'feed' | 'listeners' | 'publicUrl'> {
  readonly clock: Clock
  readonly name: string
  readonly version: string
}

/** Log-in to the dashboard. */
export function logInRoutes(parts: LogInParts): readonly Route[] {
  return bind(logInContract, {
    create: ({ body, exchange }) => shown(parts, exchange!, begin(parts, exchange!, body)),
    show: ({ exchange }) => shown(parts, exchange!, exchange!.caller),
    delete: ({ exchange }) => end(parts, exchange!),
    code: ({ exchange }) => {
      const { scope, cookie } = exchange!.caller
      // Otherwise a log-in could be renewed for ever.
      if (cookie) throw new AdminProblem(403, 'scope', 'this request needs a token, not a cookie')
      const { secret, expiresMs } = parts.logIns.codes.create(scope)
      return {
        code: secret,
        expiresAt: timeText(expiresMs),
        ...(parts.publicUrl && { publicUrl: parts.publicUrl.href }),
      }
    },
  })
}

function begin(
  { logIns, clock, publicUrl }: LogInParts,
  exchange: Exchange,
  body: z.output<typeof credentials>,
): Caller {
  checkOrigin(exchange.head, false, publicUrl)
  const scope = 'code' in body ? logIns.redeem(body.code) : exchange.scopeOfToken(body.token.trim())
  if (scope === undefined) throw exchange.unauthorized('code' in body ? invalidCode : undefined)
  if (!includes(scope, 'read'))
    throw new AdminProblem(403, 'scope', `this token has the scope ${scope}, and the dashboard needs read`)
  const cookie = logIns.cookies.create(scope)
  const seconds = Math.round((cookie.expiresMs - clock.wall()) / 1000)
  exchange.headers['set-cookie'] = cookieText(exchange.head, cookie.secret, seconds, publicUrl)
  exchange.audited(`dashboard log-in with the scope ${scope}`)
  return { scope, cookie }
}

const invalidCode = 'this link was already used or has expired; godwit dashboard prints a new one'

function end({ logIns, feed, publicUrl }: LogInParts, { caller, head, headers }: Exchange): Record<string, never> {
  if (caller.cookie) logIns.cookies.revoke(caller.cookie)
  feed.endLoggedOut()
  headers['set-cookie'] = cookieText(head, '', 0, publicUrl)
  return {}
}

function shown(parts: LogInParts, { head }: Exchange, { scope, cookie }: Caller): z.input<typeof logIn> {
  return {
    // No token or cookie has the scope `public`.
    scope: scope as Exclude<Scope, 'public'>,
    ...(cookie && { expiresAt: timeText(cookie.expiresMs) }),
    node: parts.name,
    version: parts.version,
    webSockets: webSocketUrls(parts.listeners(), head.header('host')),
  }
}

/** Figures of each second. */
export function liveRoutes({ feed, sampler, logIns }: Dashboard): readonly Route[] {
  return bind(liveContract, {
    feed: ({ exchange }) => {
      if (feed.isFull) throw new AdminProblem(503, 'too-many-viewers', `a node serves up to ${maxViewers} viewers`)
      const { cookie } = exchange!.caller
      exchange!.events = (stream) => feed.add(stream, () => !cookie || logIns.cookies.isValid(cookie))
      return 'retry: 2000\n\n'
    },
    sample: () => sampler.read(),
  })
}
