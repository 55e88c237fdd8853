import { type Document, isMap, parseDocument, visit, YAMLMap } from 'yaml'
import type { UserFields, UsersText } from '../../access/users-file.ts'
import { parseFile } from '../../config/file.ts'
import type { Problem } from '../../config/problem.ts'
import { changeOwned } from '../../platform/files/owned-file.ts'
import { CliError, Exit } from '../io.ts'
import { changeUsers } from '../users/file.ts'
import { configSections, type DefinitionChange } from './definitions.ts'
import { errorWithoutLines, type Installation } from './read.ts'

/** Checks that the changes can be made. @returns a function that makes them. @throws CliError, ConfigError */
export function prepareChanges(installation: Installation, changes: readonly DefinitionChange[]): () => Promise<void> {
  const { config, usersFile } = installation
  const { text } = config
  const ofUsers = changes.filter(({ section }) => section === 'users')
  if (ofUsers.length > 0 && usersFile === undefined)
    throw new CliError(Exit.config, `${config.source} names no users file: auth: { users: FILE }`)
  if (changes.some(({ section, action }) => section === 'permissions' && action === 'remove'))
    throw new CliError(
      Exit.refused,
      `without permissions everything is allowed; if you want that, remove them from ${config.source}`,
    )
  const writeUsers = async (): Promise<void> => {
    if (ofUsers.length > 0) await changeUsers(usersFile!, (users) => editUsers(users, ofUsers))
  }
  if (ofUsers.length === changes.length) return writeUsers
  const edited = editConfig(config.source, text, changes)
  // The users are written while the configuration is locked, so that neither changes if one of them is read-only.
  const change = async (current: string | undefined): Promise<string> => {
    if (current !== text) throw new CliError(Exit.failure, `${config.source} was changed meanwhile: import again`)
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
  for (const section of configSections) {
    const own = changes.filter((change) => change.section === section)
    if (own.length === 0) continue
    if (usesAnchors(document.get(section, true) as YAMLMap | undefined))
      throw new CliError(
        Exit.config,
        `${source}: ${section} shares values by YAML anchors (& and *): write them out first`,
      )
    const value = own[0]!.name === undefined ? own[0]!.after : editMap(document, section, own)
    if (value === undefined) document.delete(section)
    else document.set(section, value)
  }
  const edited = document.toString({ lineWidth: 0 })
  const problems: Problem[] = []
  if (!parseFile(`${source} after the import`, edited, problems)) throw errorWithoutLines(problems)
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
