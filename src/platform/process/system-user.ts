import { userInfo } from 'node:os'

/**
 * Makes a process of root continue as a user, with the groups of that user. Other processes stay as they are.
 * @throws when there is no such user, or the system refuses
 */
export function dropPrivileges(name: string): void {
  if (process.geteuid?.() !== 0) return
  // Node.js tells the primary group of the effective user only.
  process.seteuid!(name)
  const { uid, gid } = userInfo()
  process.seteuid!(0)
  // The types of Node.js lack `initgroups`.
  ;(process as unknown as { initgroups(user: string, group: number): void }).initgroups(name, gid)
  process.setgid!(gid)
  process.setuid!(uid)
}
