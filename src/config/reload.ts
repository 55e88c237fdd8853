import type { AuthConfig } from './auth.ts'
import type { Config } from './config.ts'
import type { ParsedFile } from './file.ts'
import { isLoopback, type Listener } from './listener.ts'
import type { Problem } from './problem.ts'

/** State before a reload. */
export interface Running {
  /** The current configuration. */
  readonly config: Config
  /** Listeners since the start. A reload does not close them. */
  readonly open: readonly Listener[]
}

interface Next {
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
  const { allowPublic, listeners = [] } = file.values
  const isIntended = ({ host, port }: Listener): boolean =>
    allowPublic === true ||
    (isLoopback(host) && listeners.some((now) => now.allowAnonymous && now.url.host === host && now.url.port === port))
  const opened = config.auth && !next.auth ? open.filter((listener) => !isIntended(listener)) : []
  for (const { url, host } of opened)
    problems.push({
      ...file.where([]),
      message:
        `auth is missing: clients could connect to ${url} without a log-in. If this is intended, ` +
        (isLoopback(host) ? 'list it with allowAnonymous: true' : 'add: allowPublic: true'),
    })
  if (opened.length > 0 || !hasRules(config) || hasRules(next)) return
  problems.push({
    ...file.where([]),
    message:
      'permissions are missing: every client could do everything. If this is intended, add a rule: ' +
      "{ effect: allow, who: everybody, actions: [publish, retain, will, subscribe, shared, receive], topics: ['#'] }",
  })
}

function hasRules({ permissions, auth }: Pick<Next, 'permissions' | 'auth'>): boolean {
  return permissions !== undefined || auth?.acl !== undefined
}
