import type { Steps } from '../../base/util/steps.ts'
import { type FileChange, sectionsText } from '../../admin/api/configuration.ts'
import { noTenants } from '../../clients/limits/tenants.ts'
import { type AuthConfig, authOf } from './auth.ts'
import type { Config, ConfigSources } from './config.ts'
import { type ParsedFile, parseFile } from './file.ts'
import { tryRead } from './files.ts'
import { authorizationOf } from './permissions.ts'
import { ConfigError, type Problem } from './problem.ts'
import { checkReload, type Running } from './reload.ts'

interface PartSources extends Pick<ConfigSources, 'readFile' | 'readPieces'> {
  readonly running: Running
  /** Whether two paths lead to the same file. */
  readonly isSameFile: (a: string, b: string) => boolean
  /** SHA-256 in hex. */
  readonly digest: (text: string) => string
}

/**
 * The running configuration with one change that a command has made to a file. Other edits are left for a reload, because they may be
 * unfinished.
 * @throws ConfigError, also when the node does not use that file
 */
export function* readChange(change: FileChange, sources: PartSources): Steps<Config> {
  const { config } = sources.running
  const auths = [config.auth, ...(config.listenerAuth?.values() ?? [])]
  const files = change.part === 'users' ? auths.map((auth) => auth?.users?.file) : [config.file?.name]
  const own = files.find((file) => file !== undefined && sources.isSameFile(file, change.file))
  if (own === undefined) throw new ConfigError([{ source: change.file, message: 'the node does not use this file' }])
  const problems: Problem[] = []
  const next =
    change.part === 'users'
      ? yield* withUsers(own, change.names, sources, problems)
      : withDefinitions(own, change, sources, problems)
  if (!next || problems.length > 0) throw new ConfigError(problems)
  return next
}

function* withUsers(
  name: string,
  names: readonly string[] | undefined,
  { running: { config }, readFile, readPieces, isSameFile }: PartSources,
  problems: Problem[],
): Steps<Config | undefined> {
  // The path is already resolved, so this source has no directory.
  const file = parseFile('configuration', JSON.stringify({ auth: { users: name } }), problems)
  const read = (yield* authOf({ file, readFile, readPieces, asksForCertificates: false }, problems))?.users?.users
  if (!read) return undefined
  const changed = (auth: AuthConfig): AuthConfig => {
    if (!auth.users || !isSameFile(auth.users.file, name)) return auth
    const users = new Map(names ? auth.users.users : read)
    for (const one of names ?? []) {
      const user = read.get(one)
      if (user) users.set(one, user)
      else users.delete(one)
    }
    return { ...auth, users: { ...auth.users, users } }
  }
  const listenerAuth =
    config.listenerAuth && new Map([...config.listenerAuth].map(([key, auth]) => [key, changed(auth)]))
  return { ...config, auth: config.auth && changed(config.auth), ...(listenerAuth && { listenerAuth }) }
}

function withDefinitions(
  name: string,
  { sections, before }: Extract<FileChange, { readonly part: 'definitions' }>,
  { running, readFile, digest }: PartSources,
  problems: Problem[],
): Config | undefined {
  const { config } = running
  if (digest(sectionsText(config.file!.written, sections)) !== before) {
    problems.push({ source: name, message: `${sections.join(', ')}: there are other changes that are not applied yet` })
    return undefined
  }
  const text = tryRead(readFile, name, false, (message) => problems.push({ source: name, message }))
  const file = text === undefined ? undefined : parseFile(name, text, problems)
  if (text === undefined || !file) return undefined
  const changed = sections.map((section) => [section, (file.written as Record<string, unknown>)[section]] as const)
  const entries = Object.entries({ ...(config.file!.written as object), ...Object.fromEntries(changed) })
  const written = Object.fromEntries(entries.filter(([, value]) => value !== undefined))
  const next = sections.reduce((sum, section): Config => ({ ...sum, ...valuesOf(section, file, config) }), {
    ...config,
    file: { ...config.file!, text, written },
  } as Config)
  checkReload(running, { ...next, file }, problems)
  return next
}

function valuesOf(section: string, file: ParsedFile, config: Config): Partial<Config> {
  const { tenants = noTenants, queues = [], streams = [] } = file.values
  if (section === 'permissions')
    return { ...authorizationOf(file, undefined, config), emqxAuthorization: config.emqxAuthorization }
  if (section === 'emqxAuthorization') return { emqxAuthorization: file.values.emqxAuthorization }
  if (section === 'tenants') return { tenants }
  const destinations = new Map([...queues, ...streams])
  return { destinations: destinations.size > 0 ? destinations : undefined }
}
