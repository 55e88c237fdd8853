import { z } from 'zod'
import { type ConfigurationControl, reloadSchema, settingSchema } from '../configuration.ts'
import { logComponents, logLevels } from '../log-level.ts'
import type { LogLevels } from '../log-levels.ts'
import { route, type Route } from '../route.ts'

const levels = z.object({
  levels: z.array(
    z.object({
      component: z.enum(['all', ...logComponents]),
      level: z.enum(logLevels),
      until: z.string().optional().describe('When the configured level returns.'),
    }),
  ),
})

const maxSeconds = 7 * 86_400

/** The configuration of a node. */
export function configurationRoutes(configuration: ConfigurationControl): readonly Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/config',
      summary: 'All settings in use, and where each comes from; secrets are hidden',
      scope: 'admin',
      answer: z.object({ settings: z.array(settingSchema) }),
      handle: () => ({ settings: [...configuration.settings()] }),
    }),
    route({
      method: 'POST',
      path: '/v1/config/reload',
      summary: 'Reads the configuration again, as SIGHUP does; an invalid one changes nothing',
      scope: 'admin',
      slow: true,
      body: z.strictObject({
        dryRun: z.boolean().default(false).describe('Only tell what would change, also for connected clients.'),
      }),
      answer: reloadSchema,
      handle: ({ body }) => configuration.reload(body.dryRun),
    }),
  ]
}

/** The log levels of a node. */
export function logRoutes(logs: LogLevels): readonly Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/log-level',
      summary: 'Log levels of the node and its components',
      scope: 'read',
      nodes: 'all',
      answer: levels,
      handle: () => ({ levels: [...logs.report()] }),
    }),
    route({
      method: 'PUT',
      path: '/v1/log-level',
      summary: 'Changes the log level of the node or of a component, until a restart or for some time',
      scope: 'admin',
      nodes: 'all',
      body: z.strictObject({
        level: z.enum([...logLevels, 'configured']).describe('`configured` returns to the level of the configuration.'),
        component: z.enum(['all', ...logComponents]).default('all'),
        seconds: z.int().min(1).max(maxSeconds).optional().describe('Time after which the configured level returns.'),
      }),
      answer: levels,
      handle: ({ body: { level, component, seconds } }) => {
        logs.set(component, level === 'configured' ? undefined : level, seconds)
        return { levels: [...logs.report()] }
      },
    }),
  ]
}
