// The changes that bring RabbitMQ's definitions into a running broker.
//
//   virtual hosts ─▶ tenants ───────────────┐
//   users, permissions ─▶ users, rules ─────┴▶ the files
//   queues, exchanges, bindings, policies ───▶ the store
import type { DeclaredQueue } from '../../../../admin/api/declared-queues.ts'
import type { ApiCall } from '../../../../admin/api/index.ts'
import { encodeName, mqttExchange } from '../../../../base/message/amqp/names.ts'
import { usageError } from '../../../support/io.ts'
import { bindingProblems } from '../binding-problems.ts'
import { changesBetween, type DefinitionChange } from '../definitions.ts'
import { namedExchanges, readExchanges } from '../exchanges.ts'
import { errorWithoutLines, type Installation } from '../files.ts'
import { type RabbitmqFile, subjectOf, type Warn } from './file.ts'
import { exchangeFilter } from './grants.ts'
import { Policies } from './policies.ts'
import { readTarget, type Target } from './target.ts'
import { planTenants } from './tenants.ts'
import { expires, type Topology, topologyOf } from './topology.ts'
import { type Place, planUsers } from './users.ts'

interface Plan {
  readonly ofFiles: readonly DefinitionChange[]
  readonly ofStore: readonly DefinitionChange[]
  readonly expiring: readonly DeclaredQueue[]
  /** What does not fit, with user text. */
  readonly warnings: readonly string[]
}

export async function planImport(file: RabbitmqFile, files: Installation | undefined, call: ApiCall): Promise<Plan> {
  const target = await readTarget(files, call)
  if (target.hasLogIns && !files)
    throw usageError(
      "RabbitMQ's virtual hosts and permissions go into the configuration file: specify it with --config, and omit --stored, --admin and --context",
    )
  const warnings = new Set<string>()
  const warn: Warn = (subject, text) => void warnings.add(`${subject}: ${text}`)
  const { tenants, changes: ofTenants } = planTenants(file, target)
  const context = { file, target, warn, policies: new Policies(file, warn) }
  const topologies = new Map(file.vhosts.map((host) => [host.name, topologyOf(host, tenants.get(host.name), context)]))
  const places = new Map(Array.from(topologies, ([name, topology]) => [name, placeOf(topology, file, target)]))
  const ofUsers = await planUsers({ file, target, places }, warn)
  warnOfParameters(file, warn)
  const all = [...topologies.values()]
  const wanted = {
    declaredQueues: all.flatMap(({ declaredQueues }) => declaredQueues),
    exchanges: all.flatMap(({ exchanges }) => exchanges),
    bindings: all.flatMap(({ bindings }) => bindings),
  }
  const problems = bindingProblems('the imported definitions', wanted)
  if (problems.length > 0) throw errorWithoutLines(problems)
  const ofStore = changesBetween(namedExchanges(await readExchanges(call)), namedExchanges(wanted)).filter(
    ({ action }) => action !== 'remove',
  )
  const expiring = wanted.declaredQueues.filter(expires)
  return { ofFiles: [...ofTenants, ...ofUsers], ofStore, expiring, warnings: [...warnings] }
}

function placeOf(topology: Topology, file: RabbitmqFile, target: Target): Place {
  const { tenant } = topology
  const queues = new Map(
    topology.declaredQueues.map(({ name, arguments: given }) => [
      name,
      `$${given['x-queue-type'] === 'stream' ? 'stream' : 'queue'}/${encodeName(name)}`,
    ]),
  )
  const exchanges = topology.exchanges.map(({ name }) => name)
  const isShared = hasOtherClients(tenant, file, target)
  const isHere = (entry: { readonly tenant?: string | undefined }): boolean => entry.tenant === tenant
  const used = [
    ...target.queues.filter(isHere).map(({ topic }) => topic),
    ...target.exchanges.filter((one) => isHere(one) && !one.builtIn).map(({ name }) => exchangeFilter(name)),
    ...target.bindings
      .filter((one) => isHere(one) && one.exchange !== mqttExchange)
      .map(({ exchange }) => exchangeFilter(exchange)),
  ]
  const own = new Set([
    ...queues.values(),
    ...[...exchanges, ...topology.bindings.map(({ exchange }) => exchange)].map(exchangeFilter),
  ])
  const foreignTopics = isShared ? [...new Set(used)].filter((topic) => !own.has(topic)) : []
  const links = topology.bindings.filter(({ destinationType }) => destinationType === 'exchange')
  return { tenant, queues, exchanges, links, isShared, foreignTopics }
}

/** Outside of tenants, a user such as `admin` may be in the file by chance. */
function hasOtherClients(tenant: string | undefined, file: RabbitmqFile, target: Target): boolean {
  const users = [...target.users].filter(([, own]) => own === tenant).map(([name]) => name)
  const hasUnlisted = target.unlistedLogIns.length > 0
  if (tenant === undefined) return users.length > 0 || hasUnlisted || target.hasOtherClients
  const { named, others } = target.files?.config.values.tenants ?? {}
  const imported = new Set(file.users.map(({ name }) => name))
  return users.some((name) => !imported.has(name)) || (hasUnlisted && (named?.get(tenant) ?? others) !== undefined)
}

const noFederation = 'godwit has no federation, so use a shovel on the other broker to move the messages'
const adviceByComponent = new Map([
  ['shovel', 'keep it on a RabbitMQ broker and point it at godwit, or replace it with a binding'],
  ['federation-upstream', noFederation],
  ['federation-upstream-set', noFederation],
  ['vhost-limits', 'set connections and queues for the tenant in the configuration'],
])
const aboutCluster = new Set(['cluster_name', 'cluster_tags', 'internal_cluster_id', 'imported_definition_hash_value'])

/** Their values can have passwords, and are never shown. */
function warnOfParameters(file: RabbitmqFile, warn: Warn): void {
  const otherwise = 'check that your applications work without it'
  for (const parameter of file.parameters.filter(({ policy }) => policy === undefined))
    warn(
      subjectOf(parameter.component, parameter),
      `is skipped; ${adviceByComponent.get(parameter.component) ?? otherwise}`,
    )
  for (const { name } of file.global_parameters)
    if (!aboutCluster.has(name)) warn(`global parameter "${name}"`, `is skipped; ${otherwise}`)
}
