import { chmodSync, lstatSync, statSync, unlinkSync } from 'node:fs'
import type { Server } from 'node:net'
import { dirname } from 'node:path'
import type { PeerAddress } from './proxy-header.ts'
import { connectError, listening } from './sockets.ts'

/** Clients of a Unix socket are on this machine, so limits, logs and hooks treat them as clients on loopback. */
export const unixPeer: PeerAddress = { address: '127.0.0.1', port: 0 }

/** Why no socket can be created at `path`; undefined if it is free, or has only the socket of a process that has ended. */
export async function socketPathFault(path: string): Promise<string | undefined> {
  if (!statSync(dirname(path), { throwIfNoEntry: false })) return `the directory ${dirname(path)} does not exist`
  const found = lstatSync(path, { throwIfNoEntry: false })
  if (!found) return undefined
  if (!found.isSocket()) return `${path} exists and is not a socket`
  const error = await connectError(path)
  if (!error) return 'another process is listening on this socket'
  return error.code === 'ECONNREFUSED' ? undefined : error.message
}

/**
 * Replaces a stale socket file. Closing the server removes the new one.
 * @throws an error that names the cause, without `code`: the advice for the codes of ports does not apply
 */
export async function listenOnPath(
  server: Server,
  path: string,
  mode: number | undefined,
  backlog: number,
): Promise<void> {
  try {
    const fault = await socketPathFault(path)
    if (fault !== undefined) throw new Error(fault)
    if (lstatSync(path, { throwIfNoEntry: false })) unlinkSync(path)
    await listening(server, { path, backlog })
    if (mode !== undefined) chmodSync(path, mode)
  } catch (error) {
    server.close()
    throw new Error((error as Error).message, { cause: error })
  }
}
