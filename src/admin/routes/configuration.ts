import { configContract, logLevelContract } from '../api/configuration.ts'
import type { ConfigurationControl } from '../configuration.ts'
import { prepareRevocation, type RemovalParts } from '../devices/removed-user.ts'
import type { LogLevels } from '../log-levels.ts'
import { malformed } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'

/** The configuration of a node. */
export function configurationRoutes(configuration: ConfigurationControl, parts: RemovalParts): readonly Route[] {
  return bind(configContract, {
    show: ({ query }) => ({ settings: configuration.settings(query.descriptions) }),
    reload: ({ body }) => configuration.reload(body.dryRun),
    apply: ({ body }) => configuration.apply(body.changes),
    async deleteMissingUsers({ body: { name, replacedBy, dryRun }, call }) {
      if (name !== undefined && replacedBy) throw malformed('replacedBy: cannot be combined with name')
      // Without a users file, a missing user may have lost only its password, see `ignoresPasswordFiles`.
      const revokes = name !== undefined && !dryRun && parts.access().users !== undefined
      const revoke = revokes ? await prepareRevocation(parts, name, call) : undefined
      const deleted = await configuration.deleteMissingUsers(name ?? replacedBy, dryRun)
      if (deleted.users > 0) await revoke?.()
      return deleted
    },
  })
}

/** The log levels of a node. */
export function logRoutes(logs: LogLevels): readonly Route[] {
  return bind(logLevelContract, {
    show: () => ({ levels: logs.report() }),
    set: ({ body: { level, component, seconds } }) => {
      logs.set(component, level === 'configured' ? undefined : level, seconds)
      return { levels: logs.report() }
    },
  })
}
