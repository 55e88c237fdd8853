import { userSummary, type UserSummary } from '../../access/user-summary.ts'
import { type Column, printRecord, rowsText, type ShowFlags } from '../output.ts'
import type { Io } from '../io.ts'
import type { FileFlags } from '../users.ts'
import { fileOf, readUsers } from './file.ts'

/** `godwit users ls`. */
export function list(flags: FileFlags & ShowFlags, io: Io): void {
  const users = [...readUsers(fileOf(flags, io))].map(userSummary)
  if (flags.json) return printRecord(io, { users })
  io.stdout.write(rowsText(users, columns, flags, io))
}

const columns: readonly Column<UserSummary>[] = [
  { head: 'USER', plain: ({ name }) => name },
  { head: 'PASSWORD', plain: ({ password }) => password ?? '-' },
  { head: 'SCRAM', plain: ({ scram }) => scram, shown: ({ scram }) => (scram ? 'yes' : 'no') },
  { head: 'TENANT', plain: ({ tenant }) => tenant ?? '-' },
  { head: 'GROUPS', plain: ({ groups }) => groups.join(' ') || '-' },
]
