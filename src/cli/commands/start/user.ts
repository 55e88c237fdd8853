import { dropPrivileges } from '../../../platform/system-user.ts'
import { CliError, Exit } from '../../support/io.ts'
import { escapeControls } from '../../support/terminal.ts'

/** Applies the key `user`. Call it before anything is created, so that the files belong to that user. @throws CliError */
export function continueAs(user: string | undefined): void {
  if (user === undefined) return
  try {
    dropPrivileges(user)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const why = code === 'ERR_UNKNOWN_CREDENTIAL' ? 'this system has no such user' : message
    throw new CliError(Exit.config, escapeControls(`cannot run as user ${user}: ${why}`))
  }
}
