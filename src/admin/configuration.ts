import { z } from 'zod'

export const settingSchema = z.object({
  key: z.string().describe('Its key in the configuration file; entries of lists have numbers.'),
  value: z.unknown(),
  source: z.string().describe('`default`, a line of a file, a variable or a flag.'),
})
/** A setting, and where its value comes from. */
export type Setting = Readonly<z.output<typeof settingSchema>>

export const changeSchema = z.object({
  key: z.string(),
  before: z.unknown().optional(),
  after: z.unknown().optional(),
})
/** A setting that differs between two configurations. */
export type ConfigChange = Readonly<z.output<typeof changeSchema>>

export const reloadSchema = z.object({
  changes: z.array(changeSchema).describe('Settings that the reload changes.'),
  restart: z.array(changeSchema).describe('Settings that differ from those at the start, and need a restart.'),
  disconnected: z.int().describe('Connected clients that must log in again.'),
  clients: z.array(z.string()).describe('The client ids of some of them.'),
  subscriptions: z.int().describe('Subscriptions that are no longer allowed.'),
})
/** What a reload of the configuration changes. */
export type ReloadReport = Readonly<z.output<typeof reloadSchema>>

/** The configuration of a running node. */
export interface ConfigurationControl {
  settings(): readonly Setting[]
  /**
   * Reads the configuration again.
   * @param dryRun compares it with the current one, and changes nothing
   * @throws AdminProblem when it is invalid; the previous one remains in use
   */
  reload(dryRun: boolean): Promise<ReloadReport>
  /** The same without a report. An error is only logged. */
  reloadBySignal(): Promise<void>
}
