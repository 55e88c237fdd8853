import { userInfo } from 'node:os'
import { attempt } from '../../util/attempt.ts'

/** The functions that exist where a process can be root's. The types of Node.js lack `initgroups`. */
type Credentials = Required<NodeJS.Process> & { initgroups(user: string, group: number): void }

/**
 * Makes a process of root continue as a user, with the groups of that user. Other processes stay as they are.
 * @throws when there is no such user, or the system refuses
 */
export function dropPrivileges(name: string): void {
  if (process.geteuid?.() !== 0) return
  const { uid, gid } = idsOfUser(name)
  ;(process as unknown as Credentials).initgroups(name, gid)
  process.setgid!(gid)
  process.setuid!(uid)
}

/**
 * Calls a function with the file access of another user, so that the kernel applies groups and access control lists. The change
 * affects all threads, so a running broker must not use it.
 * @param fallbackGid the group of a user that the system has no entry for, as is usual in containers
 * @throws when this process is not root's, or the system refuses
 */
export function asUser<T>(uid: number, fallbackGid: number, action: () => T): T {
  const system = process as unknown as Credentials
  const [ownGid, ownGroups] = [system.getegid(), system.getgroups()]
  system.seteuid(uid)
  const account = attempt(() => userInfo())
  system.seteuid(0)
  const gid = account?.gid ?? fallbackGid
  try {
    if (account) system.initgroups(account.username, gid)
    // In a container, all processes get the same additional groups, such as the fsGroup of Kubernetes.
    system.setgroups([...(account ? system.getgroups() : []), ...ownGroups].filter((group) => group !== 0))
    system.setegid(gid)
    system.seteuid(uid)
    return action()
  } finally {
    system.seteuid(0)
    system.setegid(ownGid)
    system.setgroups(ownGroups)
  }
}

/** The ids of a user, for a process of root. @throws when there is no such user, or the system refuses */
export function idsOfUser(name: string): { readonly uid: number; readonly gid: number } {
  // Node.js tells the primary group of the effective user only.
  process.seteuid!(name)
  try {
    return userInfo()
  } finally {
    process.seteuid!(0)
  }
}
