import type { SourceSummary } from '../../../../admin/api/destinations.ts'
import type { BindingItem, ExchangeItem } from '../../../../admin/api/exchanges.ts'
import { allOf, api, type ApiCall } from '../../../../admin/api/index.ts'
import { permissionsOf } from '../../../../node/config/permissions.ts'
import type { Action, Rule, Who } from '../../../../clients/access/rules/rules.ts'
import { CliError, Exit } from '../../../support/io.ts'
import type { Installation } from '../files.ts'

/** What the broker has before an import. */
export interface Target {
  readonly files: Installation | undefined
  readonly hasLogIns: boolean
  /** Log-in methods whose users the broker cannot list. */
  readonly unlistedLogIns: readonly string[]
  /** Anonymous clients or bridges use the topics outside of tenants. */
  readonly hasOtherClients: boolean
  /** The tenant of each user. */
  readonly users: ReadonlyMap<string, string | undefined>
  readonly fileRules: readonly Rule[]
  readonly storedRules: readonly Rule[]
  readonly hasAclFile: boolean
  readonly queues: readonly {
    readonly tenant: string | undefined
    readonly topic: string
    readonly amqp: SourceSummary['amqp']
  }[]
  readonly exchanges: readonly ExchangeItem[]
  readonly bindings: readonly BindingItem[]
}

export async function readTarget(files: Installation | undefined, call: ApiCall): Promise<Target> {
  const { auth, listeners = [], bridges } = files?.config.values ?? {}
  const { methods } = await call(api.access.users, { limit: 1 })
  const running = await allOf((page) => call(api.access.users, page))
  const saved = Object.entries({ ...(files?.definitions.users as Record<string, { tenant?: string }>) })
  const rules = await allOf((page) => call(api.access.rules, page))
  const hasListenerAuth = listeners.some((listener) => listener.auth)
  const unlisted = (['certificate', 'psk', 'jwt', 'http', 'sql'] as const).filter((method) => auth?.[method])
  return {
    files,
    hasLogIns: methods.length > 0 || auth !== undefined || hasListenerAuth,
    unlistedLogIns: [
      ...unlisted.map((method) => `auth.${method}`),
      ...(hasListenerAuth ? ['the auth of a listener'] : []),
    ],
    hasOtherClients: bridges !== undefined || listeners.some(({ allowAnonymous }) => allowAnonymous),
    users: new Map([
      ...running.map(({ name, tenant }) => [name, tenant ?? undefined] as const),
      ...saved.map(([name, { tenant }]) => [name, tenant] as const),
    ]),
    fileRules: permissionsOf(files?.config) ?? [],
    storedRules: rules
      .filter(({ readOnly }) => !readOnly)
      .map(({ effect, clients, actions, topics }) => ({
        effect,
        who: clients as Who,
        actions: actions as Action[],
        topics,
      })),
    hasAclFile: auth?.mosquitto?.acl_file !== undefined,
    queues: [...(await queuesOf('queue', call)), ...(await queuesOf('stream', call))],
    exchanges: await allOf((page) => call(api.exchanges.list, page)),
    bindings: await allOf((page) => call(api.bindings.list, page)),
  }
}

async function queuesOf(kind: 'queue' | 'stream', call: ApiCall): Promise<Target['queues']> {
  const items = await allOf(async (range) => {
    const page = await call(api[`${kind}s`].list, range)
    if (page.unreachable === undefined || page.unreachable.length === 0) return page
    throw new CliError(
      Exit.failure,
      `the import needs the queues of all nodes, but received no response from ${page.unreachable.join(', ')}`,
    )
  })
  return items
    .filter(({ amqp }) => !amqp?.exclusive)
    .map((item) => {
      const [name, tenant] = item.name.split('@')
      return { tenant, topic: `$${kind}/${name}`, amqp: item.amqp }
    })
}
