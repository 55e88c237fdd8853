import { CliError, Exit } from '../io.ts'

const exits = new Map<string, Exit>([
  ['ClusterIdentityError', Exit.data],
  ['DataFolderError', Exit.data],
  ['JoinError', Exit.refused],
  ['RotationRefusal', Exit.refused],
])

/** Converts errors of unusable directories and refused requests to a CliError. */
export async function withIdentityFault<T>(use: () => T | Promise<T>): Promise<T> {
  try {
    return await use()
  } catch (fault) {
    const { name, message } = fault as Error
    const exit = exits.get(name)
    throw exit === undefined ? fault : new CliError(exit, message)
  }
}
