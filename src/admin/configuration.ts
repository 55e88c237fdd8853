import type {
  AppliedChanges,
  FileChange,
  ReloadReport,
  MissingSelection,
  RemovedUsers,
  Setting,
} from './api/configuration.ts'

/** The configuration of a running node. */
export interface ConfigurationControl {
  settings(withDescriptions?: boolean): readonly Setting[]
  /**
   * Reads the configuration again.
   * @param dryRun compares it with the current one, and changes nothing
   * @throws AdminProblem when it is invalid; the previous one remains in use
   */
  reload(dryRun: boolean): Promise<ReloadReport>
  /** The same without a report. An error is only logged. */
  reloadBySignal(): Promise<void>
  /** Reads only these parts again. @throws AdminProblem; nothing has changed then */
  apply(changes: readonly FileChange[]): Promise<AppliedChanges>
  /** Deletes users who have disappeared from the files. */
  deleteMissingUsers(which: MissingSelection, dryRun: boolean): Promise<RemovedUsers>
}
