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
   * @throws AdminProblem with 409 when it is invalid, and the previous one remains in use; with 500 when a bug has failed a step
   */
  reload(dryRun: boolean): Promise<ReloadReport>
  /** The same without a report. An error is only logged. */
  reloadBySignal(): Promise<void>
  /** Reads only these parts again. @throws AdminProblem, like `reload` */
  apply(changes: readonly FileChange[]): Promise<AppliedChanges>
  /** Deletes users who have disappeared from the files. */
  deleteMissingUsers(which: MissingSelection, dryRun: boolean): Promise<RemovedUsers>
}
