import { type Document, isMap, parseDocument, visit, YAMLMap } from 'yaml'
import { z } from 'zod'
import { isName } from '../../../clients/access/identity.ts'
import { hasCredentials, noCredentials } from '../../../clients/access/login/no-password.ts'
import { oldPasswordFault } from '../../../clients/access/login/old-password.ts'
import { parseHash } from '../../../clients/access/login/password-hash.ts'
import { parseVerifier, verifierText } from '../../../clients/access/login/scram.ts'
import type { FileUser, UserFields, UsersText } from '../../../clients/access/login/users-file.ts'
import { usersFileOf } from '../../../node/config/auth.ts'
import { parseFile } from '../../../node/config/file.ts'
import { isDynamicSecurity, parseDynamicSecurity } from '../../../node/config/mosquitto/dynamic-security/file.ts'
import { pluginDefinitions } from '../../../node/config/mosquitto/dynamic-security/import.ts'
import { checkDenials } from '../../../node/config/permissions.ts'
import { ConfigError, type Problem } from '../../../node/config/problem.ts'
import { didYouMean } from '../../../node/config/suggest.ts'
import { isTenantName, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { changeOwned } from '../../../base/platform/files/owned-file.ts'
import { ArchiveError, decodeText, EncodingError, readText } from '../../../base/platform/files/read-file.ts'
import { type ConfigFile, checkEditable, readConfigFile } from '../config/load.ts'
import { wholeInput } from '../../support/input.ts'
import { CliError, Exit, usageError, type Io, warn } from '../../support/io.ts'
import { importReadError } from '../../support/read-file.ts'
import { escapeControls } from '../../support/text.ts'
import { changeUsers, readUsers } from '../users/file.ts'
import { isRecord, sections, type DefinitionChange, type DefinitionsFile } from './definitions.ts'
import { bindingProblems } from './binding-problems.ts'
import { takesCertificateUsers } from './certificate-users.ts'
import { storedProblems } from './stored.ts'
import { characterFault } from '../../../base/platform/text/typed-text.ts'
import { yamlText } from '../../../base/platform/text/typed-yaml.ts'
import { definitionSections } from '../../../admin/api/configuration.ts'

/** The files of a broker, and the definitions in them. */
export interface Installation {
  readonly config: ConfigFile
  readonly usersFile: string | undefined
  readonly definitions: DefinitionsFile
}

/** @param usersOptional the users file need not exist yet. @throws CliError, ConfigError */
export function readInstallation(given: string | undefined, usersOptional: boolean, io: Io): Installation {
  const file = given ?? io.env['GODWIT_CONFIG']
  if (!file || file === '-') throw usageError('specify the configuration file: --config FILE')
  const config = readConfigFile(file)
  const usersFile = usersFileOf(config)
  const users = usersFile === undefined ? [] : [...readUsers(usersFile, usersOptional)]
  const entries = Object.fromEntries(users.map(([name, user]) => [name, fieldsOf(user)]))
  const written = sectionsOf(config.written as DefinitionsFile)
  // `allow-all` and `stored` are settings of this broker, and no rules to export or to add to.
  const permissions = config.values.permissions && written.permissions
  return { config, usersFile, definitions: { users: entries, ...written, permissions } }
}

export interface JsonFile {
  readonly source: string
  readonly text: string
  readonly json: Record<string, unknown>
}

/** @throws CliError */
export function jsonFileOf(source: string, text: string): JsonFile {
  return { source, text, json: jsonOf(source, text) }
}

/** Checks an exported file, or the file of Mosquitto's plugin. @throws CliError, ConfigError */
export function definitionsIn(
  { source, text, json }: JsonFile,
  target: Installation | undefined,
  io: Io,
): DefinitionsFile {
  if (isDynamicSecurity(json)) return fromDynamicSecurity(source, text, target, io)
  if (Array.isArray(json))
    throw new CliError(
      Exit.config,
      `${source}: is a JSON array, but must be one object, as godwit defs export writes it`,
    )
  const { schemaVersion, ...definitions } = json
  if (schemaVersion !== 1)
    throw new CliError(Exit.config, `${source}: schemaVersion must be 1, as godwit defs export writes it`)
  const problems = [
    ...['users', 'storedUsers'].flatMap((section) => userProblems(source, section, definitions[section] ?? {})),
    ...storedProblems(source, definitions),
    ...bindingProblems(source, definitions),
  ]
  if (typeof definitions['permissions'] === 'string')
    problems.push({ source, key: 'permissions', message: 'must be a list of rules' })
  for (const key of Object.keys(definitions))
    if (!sections.some((section) => section === key))
      problems.push({ source, key, message: `unknown key${didYouMean(key, sections)}` })
  parseFile(source, JSON.stringify(sectionsOf(definitions)), problems)
  if (problems.length > 0) throw errorWithoutLines(problems)
  return definitions
}

/** Replaces only the users and rules of the target. */
function fromDynamicSecurity(source: string, text: string, target: Installation | undefined, io: Io): DefinitionsFile {
  if (!target)
    throw usageError(
      `${source} needs a configuration file: the built-in database does not support priorities, client IDs or disabled users`,
    )
  const { auth, listeners = [] } = target.config.values
  const usesCertificates = [auth, ...listeners.map((listener) => listener.auth)].some((one) => one?.certificate)
  const file = parseDynamicSecurity(source, text)
  const takesCertificates = takesCertificateUsers(target.config)
  const { users, permissions, differences } = pluginDefinitions(file, !usesCertificates, takesCertificates)
  for (const difference of differences) warn(io, `${source}: ${difference}`)
  return { ...target.definitions, users, permissions }
}

/** For problems in a generated text, whose lines the user cannot see. */
export function errorWithoutLines(problems: readonly Problem[]): ConfigError {
  return new ConfigError(
    problems.map(({ source, key, message }) => ({
      source,
      ...(key && { key: escapeControls(key) }),
      message: escapeControls(message),
    })),
  )
}

function sectionsOf(all: DefinitionsFile): DefinitionsFile {
  return Object.fromEntries(definitionSections.map((section) => [section, all[section]]))
}

export async function textOf(file: string, io: Io): Promise<string> {
  try {
    return file === '-' ? decodeText(await wholeInput(io.stdin)) : readText(file)
  } catch (error) {
    const source = file === '-' ? 'stdin' : file
    const hasLine = error instanceof EncodingError && !(error instanceof ArchiveError)
    throw importReadError(hasLine ? `${source}:${error.line}` : source, error)
  }
}

function jsonOf(source: string, text: string): Record<string, unknown> {
  try {
    return Object(JSON.parse(text)) as Record<string, unknown>
  } catch (error) {
    // The message may quote a password hash.
    const position = /at position (\d+)/.exec((error as Error).message)?.[1]
    const line = position === undefined ? '' : `:${text.slice(0, Number(position)).split('\n').length}`
    const cause = characterFault(text)
    throw new CliError(Exit.config, `${source}${line}: not valid JSON${cause ? `; ${cause}` : ''}`)
  }
}

function secret(parse: (text: string) => object | string): z.ZodType<string | undefined> {
  return z
    .string('must be a string')
    .superRefine((text, context) => {
      const result = parse(text)
      if (typeof result === 'string') context.addIssue(result)
    })
    .optional()
}

const userSchema = z
  .strictObject({
    password: secret(parseHash),
    scram: secret(parseVerifier),
    certificate: z.boolean('must be true or false').optional(),
    oldPassword: secret(parseHash),
    oldPasswordUntil: z.string('must be a string').optional(),
    tenant: z.custom(isTenantName, `must be ${tenantNameRule}`).optional(),
    groups: z.array(z.custom(isName, 'must be a name'), 'must be a list of names').optional(),
    clientId: z.custom(isName, 'must be a string of 1 to 256 characters').optional(),
    disabled: z.boolean('must be true or false').optional(),
  })
  .refine(hasCredentials, noCredentials)
  .superRefine((user, context) => {
    const fault = oldPasswordFault(user)
    if (fault !== undefined) context.addIssue(fault)
  })

function userProblems(source: string, section: string, users: unknown): Problem[] {
  if (!isRecord(users)) return [{ source, key: section, message: 'must be a map of users' }]
  return Object.entries(users).flatMap(([name, user]) => {
    const issues = isName(name)
      ? userSchema.safeParse(user).error?.issues
      : [{ path: [], message: 'is not a valid user name' }]
    return (issues ?? []).map(({ path, message }) => ({ source, key: [section, name, ...path].join('.'), message }))
  })
}

function fieldsOf({ password, scram, oldPassword, ...rest }: FileUser): UserFields {
  const secrets = { ...(password && { password: password.text }), ...(scram && { scram: verifierText(scram) }) }
  return { ...secrets, ...(oldPassword && { oldPassword: oldPassword.text }), ...rest }
}

/** Checks that the changes can be made. @returns a function that makes them. @throws CliError, ConfigError */
export function prepareChanges(installation: Installation, changes: readonly DefinitionChange[]): () => Promise<void> {
  const { config, usersFile } = installation
  checkEditable(config)
  const { text } = config
  const ofUsers = changes.filter(({ section }) => section === 'users')
  if (ofUsers.length > 0 && usersFile === undefined)
    throw new CliError(Exit.config, `${config.source} does not specify a users file: add auth: { users: FILE }`)
  if (changes.some(({ section, action }) => section === 'permissions' && action === 'remove'))
    throw new CliError(
      Exit.refused,
      `without permissions everything is allowed; if you want that, replace them in ${config.source} with "permissions: allow-all"`,
    )
  const writeUsers = async (): Promise<void> => {
    if (ofUsers.length > 0) await changeUsers(usersFile!, (users) => editUsers(users, ofUsers))
  }
  if (ofUsers.length === changes.length) return writeUsers
  const edited = editConfig(config.source, text, changes)
  // The users are written while the configuration is locked, so that neither changes if one of them is read-only.
  const change = async (current: string | undefined): Promise<string> => {
    if (current !== text)
      throw new CliError(Exit.failure, `${config.source} was changed during the import: import again`)
    await writeUsers()
    return edited
  }
  return () => changeOwned(config.source, change, { isSecret: false })
}

function editUsers(users: UsersText, changes: readonly DefinitionChange[]): void {
  for (const { name, before, after } of changes) {
    // `set` keeps comments, but also fields that the new entry does not have.
    const losesField = Object.keys(before ?? {}).some((field) => !Object.hasOwn(after ?? {}, field))
    if (losesField) users.remove(name!)
    if (after !== undefined) users.set(name!, after as UserFields)
  }
}

/** Keeps the comments outside of the changed values. */
function editConfig(source: string, text: string, changes: readonly DefinitionChange[]): string {
  const document: Document = parseDocument(text, { stringKeys: true, uniqueKeys: false })
  if (!isMap(document.contents)) document.contents = new YAMLMap()
  for (const section of definitionSections) {
    const own = changes.filter((change) => change.section === section)
    if (own.length === 0) continue
    if (usesAnchors(document.get(section, true) as YAMLMap | undefined))
      throw new CliError(
        Exit.config,
        `${source}: ${section} shares values through YAML anchors (& and *): expand them first`,
      )
    const value = own[0]!.name === undefined ? own[0]!.after : editMap(document, section, own)
    if (value === undefined) document.delete(section)
    else document.set(section, value)
  }
  const edited = yamlText(document, { lineWidth: 0 })
  const problems: Problem[] = []
  const parsed = parseFile(`${source} after the import`, edited, problems)
  checkDenials(parsed, problems)
  if (!parsed || problems.length > 0) throw errorWithoutLines(problems)
  return edited
}

/** @returns undefined when no entry is left */
function editMap(document: Document, section: string, changes: readonly DefinitionChange[]): YAMLMap | undefined {
  const existing = document.get(section, true)
  const map = isMap(existing) ? existing : new YAMLMap()
  // `YAMLMap.set` searches all entries at each call.
  const pairs = new Map(map.items.map((pair) => [String(pair.key), pair]))
  for (const { name, after } of changes)
    if (after === undefined) pairs.delete(name!)
    else pairs.set(name!, document.createPair(pairs.get(name!)?.key ?? name, after))
  map.items = [...pairs.values()]
  return pairs.size === 0 ? undefined : map
}

/** A change of a shared value would also change, or break, its other uses. */
function usesAnchors(section: YAMLMap | undefined): boolean {
  let found = false
  visit(section ?? null, {
    Alias: () => void (found = true),
    Value: (_, node) => void (found ||= node.anchor !== undefined),
  })
  return found
}
