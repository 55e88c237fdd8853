import { type BigIntStats, fstatSync } from 'node:fs'

export type FileId = Pick<BigIntStats, 'dev' | 'ino'>

export function fileIdOf(descriptor: number): FileId {
  return fstatSync(descriptor, { bigint: true })
}

/**
 * Whether an open log file has been moved or deleted. Its inode cannot be reused while it is open.
 * @param atPath the file that its path leads to now, if any
 */
export function isRotated(open: FileId, atPath: FileId | undefined): boolean {
  return atPath?.ino !== open.ino || atPath.dev !== open.dev
}
