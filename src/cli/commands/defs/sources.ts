import { existsSync } from 'node:fs'
import type { DeclaredQueue } from '../../../admin/api/declared-queues.ts'
import type { ApiCall } from '../../../admin/api/index.ts'
import { namesStore } from '../../support/access/flags.ts'
import { configOf, findsBroker, located, storeCalls, usesStore } from '../../support/access/store.ts'
import type { DefsFlags } from '../defs.ts'
import { CliError, Exit, type Io, note, usageError } from '../../support/io.ts'
import { changesBetween, type DefinitionChange, type DefinitionsFile, storedSections } from './definitions.ts'
import { importAcl, isEmqxAcl } from './emqx/acl.ts'
import { namedExchanges } from './exchanges.ts'
import { definitionsIn, type Installation, type JsonFile, jsonFileOf, readInstallation, textOf } from './files.ts'
import { isOfRabbitmq, parseRabbitmq } from './rabbitmq/file.ts'
import { planImport } from './rabbitmq/plan.ts'
import { readStored, storedIn } from './stored.ts'

// The definitions of a broker are in its files, and in its store.

/** Undefined: the command uses only the store. */
export async function filesOf(flags: DefsFlags, usersOptional: boolean, io: Io): Promise<Installation | undefined> {
  const isStoreOnly = await usesStore(flags, () => configOf(flags, io.env) !== undefined, io.env)
  return isStoreOnly ? undefined : readInstallation(flags.config, usersOptional, io)
}

/** What an export of files includes of the store. The files can also be exported without access to the broker. */
export async function storedBesideFiles(flags: DefsFlags, io: Io): Promise<DefinitionsFile> {
  const leftOut = (why: string): DefinitionsFile => {
    note(io, `exchanges, bindings and stored users, rules and bans are not included: ${why}`)
    return {}
  }
  if (!(await findsBroker(flags, io.env))) {
    const { data = '' } = await located(flags, io.env)
    return existsSync(data) ? leftOut(`no broker with the REST API enabled is running on ${data}`) : {}
  }
  try {
    const stored = await readStored(await storeCalls(flags, io))
    return Object.values(stored).some((section) => Object.keys(section as object).length > 0) ? stored : {}
  } catch (error) {
    if (error instanceof CliError) return leftOut(error.message)
    throw error
  }
}

interface Comparison {
  readonly files: Installation | undefined
  readonly ofFiles: readonly DefinitionChange[]
  /** Undefined: the file has nothing for the store. */
  readonly call: ApiCall | undefined
  readonly ofStore: readonly DefinitionChange[]
  /** RabbitMQ's queues with `x-expires`, which an import declares even if they are unchanged. */
  readonly expiring?: readonly DeclaredQueue[]
  /** What the changes leave out, with user text. */
  readonly warnings?: readonly string[]
}

/** The changes from a broker to an exported file. An export of only files, or of only a store, leaves the other part alone. */
export async function compare(file: string, flags: DefsFlags, io: Io): Promise<Comparison> {
  const files = await filesOf(flags, true, io)
  const source = file === '-' ? 'stdin' : file
  const text = await textOf(file, io)
  const read = isEmqxAcl(source, text) ? undefined : jsonFileOf(source, text)
  if (read && isOfRabbitmq(read.json)) return compareRabbitmq(read, files, flags, io)
  if (flags.virtualHost !== undefined) throw usageError('--virtual-host is only for RabbitMQ definitions')
  if (!read) return compareEmqx(source, text, files)
  const given = definitionsIn(read, files, io)
  const forFiles = Object.fromEntries(
    Object.entries(given).filter(([key]) => !storedSections.some((one) => one === key)),
  )
  const forStore = storedIn(given, !files)
  const sections = storedSections.filter((section) => forStore[section] !== undefined)
  const isStoreOnly = sections.length > 0 && Object.keys(forFiles).length === 0
  const ofFiles = files && !isStoreOnly ? changesBetween(files.definitions, forFiles) : []
  if (!files && (given.tenants ?? given.queues ?? given.streams) !== undefined)
    note(io, 'tenants, queues and streams are skipped: they need a configuration file')
  if (sections.length === 0) return { files, ofFiles, call: undefined, ofStore: [] }
  const fault = `${sections.join(', ')}: these sections need a running broker with the REST API enabled`
  const call = await requireBroker(fault, flags, io)
  // An export of a store without outputs lacks their section.
  const isWhole = [given.storedUsers, given.storedRules, given.bans].every(Boolean)
  const stored = await readStored(call)
  const current = { ...stored, ...namedExchanges(stored) }
  return {
    files,
    ofFiles,
    call,
    ofStore: changesBetween(current, { ...current, ...(isWhole && { storedOutputs: {} }), ...forStore }),
  }
}

/** Replaces only the `permissions` of the configuration, and makes the broker apply them as EMQX does. */
function compareEmqx(source: string, text: string, files: Installation | undefined): Comparison {
  if (!files)
    throw usageError(`${source} needs a configuration file, because stored rules have no order: use --config FILE`)
  const { permissions, warnings } = importAcl(source, text)
  // Objects that rules share would be written as YAML anchors.
  const written: unknown = JSON.parse(JSON.stringify(permissions))
  const imported = { ...files.definitions, permissions: written, emqxAuthorization: true }
  const ofFiles = changesBetween(files.definitions, imported)
  const replaced = ofFiles.some(({ section, action }) => section === 'permissions' && action === 'change')
    ? [`the rules of ${source} replace all permissions in ${files.config.source}`]
    : []
  return { files, ofFiles, call: undefined, ofStore: [], warnings: [...warnings, ...replaced] }
}

async function compareRabbitmq(
  { source, json }: JsonFile,
  files: Installation | undefined,
  flags: DefsFlags,
  io: Io,
): Promise<Comparison> {
  if (flags.prune)
    throw usageError('--prune cannot be used with RabbitMQ definitions, because that import never removes anything')
  const file = parseRabbitmq(source, json, flags.virtualHost)
  const fault =
    'RabbitMQ definitions need a running broker with an AMQP listener and the REST API: run godwit start first'
  const call = await requireBroker(fault, flags, io)
  return { files, call, ...(await planImport(file, files, call)) }
}

/** @throws CliError with `fault` if none is found */
async function requireBroker(fault: string, flags: DefsFlags, io: Io): Promise<ApiCall> {
  if (!namesStore(flags) && !(await findsBroker(flags, io.env))) throw new CliError(Exit.failure, fault)
  return storeCalls(flags, io)
}
