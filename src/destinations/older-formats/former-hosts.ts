import type { Table } from '../../store/tables/table.ts'

/**
 * Up to format 10, the addresses that a node has deleted are rows of `early-messages`: those whose key names no node.
 * After a crash between the two writes, the next start moves the row again.
 */
export function convertFormerHosts(earlyMessages: Table<number>, formerHosts: Table<number>): void {
  for (const key of [...earlyMessages.keys()]) {
    if (key.includes('\0')) continue
    formerHosts.set(key, 1)
    earlyMessages.delete(key)
  }
}
