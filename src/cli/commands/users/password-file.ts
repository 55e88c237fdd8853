import { existsSync, lstatSync, rmSync, writeFileSync } from 'node:fs'
import { EOL } from 'node:os'
import { passwordsCsv, type UserWithPassword } from '../../../admin/api/csv-text.ts'
import { changeOwned } from '../../../base/platform/files/owned-file.ts'
import { isGeneratedPassword } from '../../../clients/access/login/generated-password.ts'
import { parseCsvUsers } from '../../../fleet/devices/csv/reader.ts'
import { faultText } from '../../../node/config/files.ts'
import { CliError, Exit } from '../../support/io.ts'
import { readFile } from '../../support/read-file.ts'

/**
 * The file of `users import --generate`. It is written before any user is stored, so that no user has an unknown password.
 *
 * A marker beside it exists until the import has finished. Only then are its passwords used again, because those of a finished import
 * may have been replaced or leaked since.
 */
export class PasswordFile {
  readonly path: string
  /** The rows that an interrupted import has written, by user name. */
  readonly saved = new Map<string, UserWithPassword>()
  readonly #marker: string

  /** @throws CliError */
  constructor(path: string) {
    this.path = path
    this.#marker = `${path}.unfinished`
    if (!existsSync(this.#marker) || !existsSync(path)) return
    const { users, faults } = parseCsvUsers(readFile(path), false)
    if (faults.length > 0 || !users.every(({ password }) => isGeneratedPassword(password)))
      throw new CliError(Exit.config, `${path} was changed after its import was interrupted: import that file first`)
    for (const user of users) this.saved.set(user.name, { ...user, password: user.password! })
  }

  /** @throws CliError if the file exists, and is not that of an interrupted import */
  checkWritable(): void {
    if (this.saved.size > 0 || !lstatSync(this.path, { throwIfNoEntry: false })) return
    throw new CliError(
      Exit.config,
      `${this.path} already exists and is never overwritten: keep it, and specify a new file to generate further passwords`,
    )
  }

  /** Adds users to the saved rows. @throws CliError */
  async write(users: readonly UserWithPassword[]): Promise<void> {
    this.checkWritable()
    const rows = new Map([...this.saved, ...users.map((user) => [user.name, user] as const)])
    try {
      writeFileSync(this.#marker, `Repeat the import with --generate ${this.path} to finish it.${EOL}`, { flush: true })
      await changeOwned(this.path, () => {
        this.checkWritable()
        return passwordsCsv([...rows.values()], EOL)
      })
    } catch (error) {
      if (this.saved.size === 0) this.finish()
      if (error instanceof CliError) throw error
      const why = faultText((error as Error).cause ?? error)
      throw new CliError(Exit.config, `nothing was imported because ${this.path} cannot be written: ${why}`)
    }
  }

  finish(): void {
    if (existsSync(this.#marker)) rmSync(this.#marker)
  }
}
