// The sections `declaredQueues`, `exchanges` and `bindings`. A file has them as lists, and they are compared as maps.
import { type DeclaredQueue, queueDeclaration } from '../../../admin/api/declared-queues.ts'
import {
  type BindingDefinition,
  bindingDefinition,
  type ExchangeDefinition,
  exchangeDefinition,
} from '../../../admin/api/exchanges.ts'
import { allOf, api, type ApiCall } from '../../../admin/api/index.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { fieldsText } from '../../support/amqp-fields.ts'
import { CliError, Exit, type Io, warn } from '../../support/io.ts'
import { Progress } from '../../support/progress.ts'
import { countText, escapeControls } from '../../support/text.ts'
import type { DefinitionChange, DefinitionsFile } from './definitions.ts'

/** What is not durable belongs to running applications, and is left out. So is an empty section. */
export async function readExchanges(call: ApiCall): Promise<DefinitionsFile> {
  const all = await allOf((page) => call(api.exchanges.list, page))
  const exchanges = all
    .filter(({ durable, builtIn }) => durable && !builtIn)
    .map(({ builtIn: _, bindings: __, ...exchange }) => exchange)
  const bindings = await durableBindings(call, new Set(all.filter(({ durable }) => !durable).map(exchangeName)))
  const sections = { declaredQueues: await readDeclaredQueues(call), exchanges, bindings }
  return Object.fromEntries(Object.entries(sections).filter(([, entries]) => entries.length > 0))
}

/** The durable queues and streams of AMQP clients. Nobody can declare one that the broker has named. */
async function readDeclaredQueues(call: ApiCall): Promise<DeclaredQueue[]> {
  const queues = await allOf((page) => call(api.queues.list, page))
  const streams = await allOf((page) => call(api.streams.list, page))
  return [...queues, ...streams].flatMap(({ name: nameWithTenant, amqp }) => {
    if (!amqp?.durable || amqp.name.startsWith('amq.')) return []
    const { name, autoDelete, policy = {} } = amqp
    return { tenant: nameWithTenant.split('@')[1], name, autoDelete, arguments: amqp.arguments, policy }
  })
}

async function durableBindings(call: ApiCall, transientExchanges: ReadonlySet<string>): Promise<BindingDefinition[]> {
  const bindings = await allOf((page) => call(api.bindings.list, page))
  if (bindings.length === 0) return []
  const queues = await allOf((page) => call(api.queues.list, page))
  const transientQueues = new Set(
    queues.filter(({ amqp }) => amqp && (!amqp.durable || amqp.exclusive)).map(({ name }) => `$queue/${name}`),
  )
  return bindings.flatMap(({ address, ...binding }) => {
    const isTransient = (name: string): boolean => transientExchanges.has(exchangeName({ ...binding, name }))
    const hasTransientEnd = address === undefined ? isTransient(binding.destination) : transientQueues.has(address)
    return hasTransientEnd || isTransient(binding.exchange) ? [] : [binding]
  })
}

/** The sections of a checked file as maps, with all defaults. */
export function namedExchanges(file: DefinitionsFile): DefinitionsFile {
  const exchanges = exchangeDefinition.array().optional().parse(file.exchanges)
  const bindings = bindingDefinition.array().optional().parse(file.bindings)
  const queues = queueDeclaration.array().optional().parse(file.declaredQueues)
  return definedOnly({
    declaredQueues: queues && Object.fromEntries(queues.map((one) => [exchangeName(one), definedOnly(one)])),
    exchanges: exchanges && Object.fromEntries(exchanges.map((one) => [exchangeName(one), definedOnly(one)])),
    bindings: bindings && Object.fromEntries(bindings.map((one) => [bindingName(one), definedOnly(one)])),
  })
}

function exchangeName({ name, tenant }: Pick<ExchangeDefinition, 'name' | 'tenant'>): string {
  return tenant === undefined ? quoted(name) : `${quoted(name)}@${tenant}`
}

function bindingName(binding: BindingDefinition): string {
  const { tenant, exchange, destinationType, destination, routingKey } = binding
  const sorted = Object.fromEntries(Object.entries(binding.arguments).sort(([a], [b]) => (a < b ? -1 : 1)))
  const ends = `${exchangeName({ name: exchange, tenant })} to ${destinationType} ${quoted(destination)}`
  return `${ends}, key ${quoted(routingKey)} ${fieldsText(sorted)}`.trimEnd()
}

/** Different definitions must get different names. */
function quoted(name: string): string {
  return /^[\w.:*#-]+$/.test(name) ? name : JSON.stringify(name)
}

/**
 * Makes or checks the changes. Removals come last, so that each message has a binding meanwhile.
 * @returns the number of bindings that are left out, because one of their ends does not exist
 */
export async function changeExchanges(
  call: ApiCall,
  changes: readonly DefinitionChange[],
  dryRun: boolean,
  io: Io,
): Promise<number> {
  const own = ['exchanges', 'declaredQueues', 'bindings'].flatMap((section) =>
    changes.filter((one) => one.section === section),
  )
  const removals = dryRun ? [] : own.filter(({ action }) => action === 'remove').reverse()
  const ordered = [...own.filter(({ action }) => action !== 'remove'), ...removals]
  const warnings: string[] = []
  using progress = new Progress(io)
  for (const [at, change] of ordered.entries()) {
    progress.show(() => `exchanges, queues and bindings: ${countText(at)} of ${countText(ordered.length)}`)
    await apply(call, change, dryRun).catch((error: unknown) => {
      if (!(error instanceof CliError)) throw error
      const why = `${change.section}: ${escapeControls(change.name!)}: ${error.message}`
      if (dryRun || error.exit !== Exit.notFound) throw new CliError(error.exit, why)
      // An auto-delete exchange has ended with its last binding.
      if (change.action !== 'remove') warnings.push(why)
    })
  }
  progress.end()
  for (const why of warnings) warn(io, `${why}; create it, and import the file again`)
  return warnings.length
}

/** A test consumer may have started the `x-expires` of these queues since an earlier import. Declaring them again stops it. */
export async function renewQueues(call: ApiCall, queues: readonly DeclaredQueue[]): Promise<void> {
  for (const queue of queues) await call(api.declaredQueues.add, queue)
}

function apply(call: ApiCall, { section, before, after }: DefinitionChange, dryRun: boolean): Promise<unknown> {
  if (section === 'declaredQueues') return call(api.declaredQueues.add, { ...(after as DeclaredQueue), dryRun })
  if (section === 'bindings')
    return after
      ? call(api.bindings.add, { ...(after as BindingDefinition), dryRun })
      : call(api.bindings.delete, before as BindingDefinition)
  if (after) return call(api.exchanges.add, { ...(after as ExchangeDefinition), dryRun })
  const { tenant, name } = before as ExchangeDefinition
  return call(api.exchanges.delete, { tenant, name })
}
