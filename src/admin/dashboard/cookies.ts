import { parseCookie, stringifySetCookie } from 'cookie'
import type { HttpRequest } from '../../base/platform/http/server.ts'
import { AdminProblem } from '../http/problem.ts'
import { isPublicHost } from './public-url.ts'

/** Browsers share cookies between the ports of a host, where each node needs its own. */
function cookieName({ header }: HttpRequest): string {
  return `godwit-${/:([0-9]+)$/.exec(header('host') ?? '')?.[1] ?? 'default'}`
}

export function cookieOf(request: HttpRequest): string | undefined {
  return parseCookie(request.header('cookie') ?? '')[cookieName(request)]
}

/** A value for `Set-Cookie`. With 0 seconds it deletes the cookie. */
export function cookieText(request: HttpRequest, value: string, seconds: number, publicUrl: URL | undefined): string {
  const origin = request.header('origin')
  const path = publicUrl && origin === publicUrl.origin ? publicUrl.pathname : '/'
  return stringifySetCookie({
    name: cookieName(request),
    value,
    maxAge: seconds,
    path: `${path}v1`,
    httpOnly: true,
    sameSite: 'strict',
    secure: origin?.startsWith('https:') ?? false,
  })
}

/**
 * Refuses requests of other web pages. SameSite is not enough: all ports of a host are the same site.
 * @param isRequired browsers send an Origin with all methods but GET
 * @throws AdminProblem
 */
export function checkOrigin({ header }: HttpRequest, isRequired: boolean, publicUrl: URL | undefined): void {
  const origin = header('origin')
  const host = header('host')?.toLowerCase() ?? ''
  const direct = isPublicHost(host, publicUrl) ? [] : [`http://${host}`, `https://${host}`]
  const isOwn = origin === undefined ? !isRequired : origin === publicUrl?.origin || direct.includes(origin)
  if (isOwn && ['same-origin', 'none'].includes(header('sec-fetch-site') ?? 'none')) return
  throw new AdminProblem(
    403,
    'origin',
    'the request must come from the dashboard: its Origin must match its Host, or admin.publicUrl behind a proxy',
  )
}
