import type { AuthConfig } from './auth.ts'
import type { Config } from './config.ts'
import type { Problem } from './problem.ts'

/** The parts of `auth`, as written or as loaded, that give a client ACL rules when it authenticates. */
interface ExternalRules {
  readonly sql?:
    { readonly rulesQuery?: unknown; readonly goAuth?: { readonly aclQuery?: unknown } | undefined } | undefined
  readonly jwt?: { readonly claims?: { readonly permissions?: unknown } | undefined } | undefined
}

/**
 * The keys of the configured sources whose rules are known only after authentication. The HTTP service is not among them, because
 * the configuration does not say whether its responses contain rules.
 */
export function externalRuleSources(auth: ExternalRules | undefined): string[] {
  return [
    ...(auth?.sql?.rulesQuery === undefined ? [] : ['auth.sql.rulesQuery']),
    ...(auth?.sql?.goAuth?.aclQuery === undefined ? [] : ['auth.sql.goAuth.aclQuery']),
    ...(auth?.jwt?.claims?.permissions === undefined ? [] : ['auth.jwt.claims.permissions']),
  ]
}

/**
 * As `externalRuleSources`, for a listener. One with its own `auth` accepts no tokens, and uses the database only for certificates and
 * pre-shared keys. Otherwise it is independent of these sources, as with Mosquitto's `per_listener_settings`.
 */
export function externalRuleSourcesAt(auth: AuthConfig | undefined, own: AuthConfig | undefined): string[] {
  if (own === auth) return externalRuleSources(auth)
  return (own?.certificate ?? own?.psk) ? externalRuleSources({ sql: auth?.sql }) : []
}

type AccessConfig = Pick<Config, 'permissions' | 'auth' | 'listenerAuth' | 'listeners'>

/** Whether the configuration has a source of rules for any listener. */
export function configuresRules({ permissions, auth, listenerAuth }: AccessConfig): boolean {
  const hasAclFile = [auth, ...(listenerAuth?.values() ?? [])].some((one) => one?.acl)
  return permissions !== undefined || hasAclFile || externalRuleSources(auth).length > 0
}

/** Warns of clients that can connect, but for which the configuration has no source of rules. */
export function uncoveredWarnings({ permissions, auth, listenerAuth, listeners }: AccessConfig): Problem[] {
  const [source] = externalRuleSources(auth)
  if (!auth || source === undefined || permissions) return []
  const hasSqlRules = externalRuleSources({ sql: auth.sql }).length > 0
  const uncovered = new Set(
    listeners.flatMap(({ url, authName, allowAnonymous }) => {
      const own = authName === undefined ? auth : listenerAuth?.get(authName)
      if (!own || own.acl || externalRuleSourcesAt(auth, own).length === 0) return []
      return [...(allowAnonymous ? [`anonymous clients of ${url}`] : []), ...clientsWithoutRules(own, hasSqlRules)]
    }),
  )
  if (uncovered.size === 0) return []
  const message =
    `clients may do only what a rule allows, and the configuration has no rules for ${[...uncovered].join(', ')}. ` +
    'Unless stored rules cover them, they can neither publish nor subscribe. Add rules with godwit acl set'
  return [{ source, message }]
}

function clientsWithoutRules(auth: AuthConfig, hasSqlRules: boolean): string[] {
  const { users, stored, mosquitto, certificate, psk, sql, jwt, http } = auth
  const { permissions: claim, optional } = jwt?.claims ?? {}
  return [
    users && 'users in auth.users',
    stored && 'stored users',
    mosquitto && 'users in a password_file',
    // A certificate or a pre-shared key gets the rules of its row in the database.
    certificate && !hasSqlRules && 'clients with a certificate',
    psk && !hasSqlRules && 'clients with a pre-shared key',
    sql && !hasSqlRules && !sql.goAuth && 'users in auth.sql',
    jwt && claim === undefined && 'clients with a token',
    optional?.includes('permissions') && `tokens without the claim "${claim}"`,
    http && 'clients for which auth.http returns no permissions',
  ].filter((clients) => typeof clients === 'string')
}
