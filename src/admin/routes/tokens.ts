import { timeText } from '../../base/platform/host.ts'
import { type NewToken, tokenContract, type TokenItem } from '../api/tokens.ts'
import type { LogInWays } from '../callers/callers.ts'
import type { StoredToken, StoredTokens } from '../callers/stored-tokens.ts'
import { rightsOf } from '../callers/token-rights.ts'
import { refuseFull, untilStored } from '../full-disk.ts'
import { AdminProblem, malformed, missing, requireRelease } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'
import { selectPage, wholePage } from '../pages.ts'
import type { AdminServices } from '../services.ts'

type TokenServices = Pick<AdminServices, 'clock' | 'store' | 'collections' | 'releases'>

export interface TokenParts {
  readonly ways: Pick<LogInWays, 'tokens' | 'people' | 'isReported'>
  /** Whether a token file of this node has the name, under which it appears in the audit log. */
  readonly isTokenFile: (name: string) => boolean
}

const maxTokens = 10_000

/** Each node has all stored tokens. */
export function tokenRoutes(services: TokenServices, parts: TokenParts): readonly Route[] {
  const { tokens } = parts.ways
  return bind(tokenContract, {
    list: ({ query }) => {
      type Entry = readonly [key: string, token: StoredToken]
      // The cursor must not contain the key.
      const order = { value: ([, { name }]: Entry) => name, id: ([, { createdMs }]: Entry) => String(createdMs) }
      const page = selectPage<Entry, TokenItem>(tokens.all(), query, order, ([, token]) => itemOf(token, tokens))
      return wholePage(page, query.limit)
    },
    add: ({ body }) => add(services, parts, body),
    delete: ({ body }) => revoke(services, tokens, body.name),
  })
}

async function add(
  services: TokenServices,
  { ways, isTokenFile }: TokenParts,
  request: NewToken,
): Promise<TokenItem & { token: string }> {
  const { clock, store, collections, releases } = services
  const [{ tokens }, { name }, createdMs] = [ways, request, clock.wall()]
  const token = { name, rights: rightsOf(request, ways), createdMs, expiresMs: expiryOf(request, createdMs) }
  requireRelease(releases, 'stored tokens')
  if (isTokenFile(name)) throw new AdminProblem(409, 'exists', `a token file is named ${name}: choose another name`)
  if (tokens.keysOf(name).length > 0)
    throw new AdminProblem(409, 'exists', `the token ${name} already exists: choose another name, or remove it first`)
  refuseFull(store)
  if (tokens.size >= maxTokens)
    throw new AdminProblem(409, 'full', `the limit of ${maxTokens} tokens has been reached: remove some`)
  const secret = tokens.add(token)
  await untilStored(services, (done) => collections.whenConfirmed(done)).catch((error: unknown) => {
    // Nobody gets the secret, so the token would only occupy its name.
    for (const key of tokens.keysOf(name)) tokens.delete(key)
    throw error
  })
  return { ...itemOf(token, tokens), token: secret }
}

/** It is also applied in memory while the disk is full. A repeated request tells whether all nodes have the revocation by now. */
async function revoke(services: TokenServices, tokens: StoredTokens, name: string): Promise<{ removed: number }> {
  const { collections } = services
  const keys = tokens.keysOf(name)
  for (const key of keys) tokens.delete(key)
  await untilStored(services, (done) => collections.whenConfirmed(done))
  const { sync } = collections
  const unconfirmed = sync ? await new Promise<string[]>((resolve) => sync.whenCopied(resolve)) : []
  if (unconfirmed.length > 0) {
    const here = keys.length > 0 ? `the token ${name} is revoked` : `this node has no token ${name}`
    const detail =
      `${here}, but ${unconfirmed.join(', ')} did not confirm it and may still accept the token. ` +
      'A node receives the revocation when it reconnects; repeat the request to verify that'
    throw new AdminProblem(503, 'not-confirmed', detail)
  }
  if (keys.length === 0) throw missing('token', name)
  return { removed: keys.length }
}

function expiryOf({ seconds, expiresAt }: NewToken, nowMs: number): number | undefined {
  if (expiresAt === undefined) return seconds && nowMs + seconds * 1000
  if (seconds !== undefined) throw malformed('seconds: cannot be combined with expiresAt')
  if (Date.parse(expiresAt) <= nowMs) throw malformed('expiresAt: must be in the future')
  return Date.parse(expiresAt)
}

function itemOf(token: StoredToken, tokens: StoredTokens): TokenItem {
  const { name, rights, createdMs, expiresMs, lastUsedMs } = token
  return {
    name,
    scope: rights.scope as TokenItem['scope'],
    ...rights.limit,
    ...rights.bounds,
    createdAt: timeText(createdMs),
    ...(expiresMs !== undefined && { expiresAt: timeText(expiresMs) }),
    expired: tokens.hasExpired(token),
    ...(lastUsedMs !== undefined && { lastUsedAt: timeText(lastUsedMs) }),
  }
}
