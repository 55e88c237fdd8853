import { CliError, Exit } from './io.ts'

/** Runs `work`, and converts errors of files to a CliError. @param action completes "cannot …" */
export async function withFileFaults<T>(action: string, work: () => T | Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (fault) {
    const { name, message, syscall } = fault as NodeJS.ErrnoException
    if (name === 'DataFolderError') throw new CliError(Exit.data, message)
    if (name === 'OwnedFileError') throw new CliError(Exit.config, message)
    throw syscall === undefined ? fault : new CliError(Exit.failure, `cannot ${action}: ${message}`)
  }
}
