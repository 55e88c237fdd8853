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

type GeneralAccess = Pick<Config, 'allowsAll' | 'auth'>

/**
 * Whether a listener with its own `auth` ignores the rule sources in the general one, as with Mosquitto's `per_listener_settings`.
 * It does if it has its own `acl_file`, or with `permissions: allow-all`.
 */
function isIndependent({ allowsAll, auth }: GeneralAccess, own: AuthConfig | undefined): boolean {
  return own !== auth && (allowsAll === true || own?.acl !== undefined)
}

/** The `acl_file` of the listeners with this `auth`. */
export function aclAt(config: GeneralAccess, own: AuthConfig | undefined): AuthConfig['acl'] {
  return (isIndependent(config, own) ? own : config.auth)?.acl
}

/** As `externalRuleSources`, for a listener. An independent one still uses the database for certificates and pre-shared keys. */
export function externalRuleSourcesAt(config: GeneralAccess, own: AuthConfig | undefined): string[] {
  if (!isIndependent(config, own)) return externalRuleSources(config.auth)
  return (own?.certificate ?? own?.psk) ? externalRuleSources({ sql: config.auth?.sql }) : []
}

type RuleSources = Pick<Config, 'permissions' | 'allowsAll' | 'auth' | 'listenerAuth'>
type AccessConfig = RuleSources & Pick<Config, 'listeners'>

/** Whether the configuration has a source of rules for the listeners with this `authName`. */
export function hasRulesAt(config: RuleSources, authName: string | undefined): boolean {
  const own = authName === undefined ? config.auth : config.listenerAuth?.get(authName)
  return (config.permissions ?? aclAt(config, own)) !== undefined || externalRuleSourcesAt(config, own).length > 0
}

/** Whether the configuration has a source of rules for any listener. */
export function configuresRules({ permissions, auth, listenerAuth }: RuleSources): boolean {
  const hasAclFile = [auth, ...(listenerAuth?.values() ?? [])].some((one) => one?.acl)
  return permissions !== undefined || hasAclFile || externalRuleSources(auth).length > 0
}

/** Warns of clients that can connect, but for which the configuration has no source of rules. */
export function uncoveredWarnings(config: AccessConfig): Problem[] {
  const { permissions, auth, listenerAuth, listeners } = config
  const [source] = externalRuleSources(auth)
  if (!auth || source === undefined || permissions) return []
  const hasSqlRules = externalRuleSources({ sql: auth.sql }).length > 0
  const uncovered = new Set(
    listeners.flatMap(({ url, authName, allowAnonymous }) => {
      const own = authName === undefined ? auth : listenerAuth?.get(authName)
      if (!own || aclAt(config, own) || externalRuleSourcesAt(config, own).length === 0) return []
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
