import type { AuthConfig } from './auth.ts'
import type { Config } from './config.ts'
import type { ParsedFile } from './file.ts'
import { isOpenToOthers, type Listener } from './listener.ts'
import { howToAllowAll } from './open-access.ts'
import { permissionsModeOf } from './permissions.ts'
import type { Problem } from './problem.ts'
import { externalRuleSources, externalRuleSourcesAt, hasRulesAt } from './rule-sources.ts'

/** State before a reload. */
export interface Running {
  /** The current configuration. */
  readonly config: Config
  /** Listeners since the start. A reload does not close them. */
  readonly open: readonly Listener[]
}

interface Next extends Pick<Config, 'listeners' | 'listenerAuth' | 'allowsAll'> {
  /** `allowPublic` is needed to open the REST API, so it says nothing about clients. */
  readonly isOnlyForAdmin?: boolean
  readonly file: ParsedFile | undefined
  readonly auth: AuthConfig | undefined
  readonly permissions: Config['permissions']
}

/**
 * Refuses a reload that removes log-ins or permissions, as with an empty or commented-out file. Only the file can confirm that
 * this is intended, because flags and variables cannot change at a reload.
 */
export function checkReload({ config, open }: Running, { file, ...next }: Next, problems: Problem[]): void {
  if (!file) return
  // A mosquitto.conf says nothing about a listener that is left out, which would keep running with the rules of the others.
  const gone = file.notes && open.find(({ url }) => !next.listeners.some((now) => now.url === url))
  if (gone) {
    const message = `${gone.url} is open, but has been removed or omitted; closing it requires a restart`
    return void problems.push({ ...file.where([]), message })
  }
  const faults = open.flatMap(
    (listener) => ownAuthFault(listener, config, next, file) ?? pskFault(listener, next) ?? [],
  )
  for (const message of faults) problems.push({ ...file.where(['listeners']), message })
  if (faults.length > 0 || open.every(({ authName }) => authName !== undefined)) return
  const allowPublic = file.values.allowPublic === true && !next.isOnlyForAdmin
  const isIntended = ({ host, port, proxy }: Listener): boolean =>
    allowPublic ||
    (!isOpenToOthers({ host, proxy }) &&
      next.listeners.some((now) => now.allowAnonymous && now.host === host && now.port === port))
  const opened =
    config.auth && !next.auth ? open.filter((listener) => listener.authName === undefined && !isIntended(listener)) : []
  for (const listener of opened)
    problems.push({
      ...file.where([]),
      message:
        `auth is missing: clients could connect to ${listener.url} without authentication. If this is intended, ` +
        (isOpenToOthers(listener)
          ? `add: ${next.isOnlyForAdmin ? 'admin: { allowPublic: true }' : 'allowPublic: true'}`
          : 'list it with allowAnonymous: true'),
    })
  if (opened.length > 0 || !losesRules(config, next, file, undefined)) return
  const [external] = externalRuleSources(config.auth)
  problems.push({
    ...file.where([]),
    message: `${external ? `${external} is` : 'permissions are'} missing: every client could do everything. ${howToConfirm(file)}`,
  })
}

/** Why the new configuration does not say which log-ins and rules an open listener has. */
function ownAuthFault(
  { url, authName }: Listener,
  config: Config,
  next: Omit<Next, 'file'>,
  file: ParsedFile,
): string | undefined {
  if (!config.listenerAuth && !next.listenerAuth) return undefined
  if (!next.listeners.some((now) => now.url === url && now.authName === authName))
    return `${url} is open: removing or renaming it, or adding or removing its auth, requires a restart`
  if (authName === undefined || !losesRules(config, next, file, authName)) return undefined
  const [source = 'acl_file'] = externalRuleSourcesAt(config, config.listenerAuth?.get(authName))
  return `the ${source} of ${url} is missing: its clients could do everything. ${howToConfirm(file)}`
}

/** Only a new `permissions: allow-all` confirms it: one that was there before is meant for other listeners. */
function losesRules(config: Config, next: Omit<Next, 'file'>, file: ParsedFile, authName: string | undefined): boolean {
  const isConfirmed =
    next.allowsAll === true && !config.allowsAll && permissionsModeOf(file) === 'allow-all' && !file.notes
  return hasRulesAt(config, authName) && !hasRulesAt(next, authName) && !isConfirmed
}

function howToConfirm(file: ParsedFile): string {
  return file.notes || permissionsModeOf(file) ? 'If this is intended, restart the broker' : howToAllowAll(file.source)
}

/** Pre-shared keys decide which engine serves a listener. */
function pskFault({ url, tls }: Listener, { listeners }: Pick<Next, 'listeners'>): string | undefined {
  const entries = listeners.filter((now) => now.url === url)
  if (entries.length === 0 || entries.some((now) => !now.tls?.psk === !tls?.psk)) return undefined
  return `${url} is open: adding or removing its pre-shared keys (tls.psk) requires a restart`
}
