import { mkdirSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import type { Log } from '../../host.ts'
import { writeDataPath } from '../files/data-location.ts'
import { connectError, listening } from '../net/sockets.ts'

interface AnnouncedNode {
  readonly data: string | undefined
  /** As in the response to `/ready`. */
  readonly state: string
}

/**
 * Lets other processes of a container find the broker without knowing its flags or configuration:
 *
 *   data-path   the data directory, for commands
 *   health      a Unix socket that sends the state of the node, for the image's health check
 *
 * The socket works without an admin listener, and a broker that has crashed or hangs cannot respond on it.
 * A failure is logged, because the broker works without the directory.
 * @param directory the variable GODWIT_RUNTIME_DIRECTORY; without it nothing is created
 * @returns a function that closes the socket
 */
export async function announceNode(directory: string | undefined, node: AnnouncedNode, log: Log): Promise<() => void> {
  if (!directory) return () => {}
  const path = join(directory, 'health')
  const server = createServer((socket) => socket.on('error', () => {}).end(node.state, () => socket.destroy())).unref()
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    if ((await connectError(path)) === undefined) throw new Error('another broker is using it')
    // A broker that was killed leaves its socket behind.
    rmSync(path, { force: true })
    await listening(server, { path })
    // A failed accept, as with EMFILE, only fails one health check.
    server.on('error', () => {})
    if (node.data !== undefined) writeDataPath(directory, node.data)
  } catch (error) {
    log.warn(
      { directory, err: (error as Error).message },
      'cannot use the runtime directory, so the health check and commands may not find this broker; set GODWIT_RUNTIME_DIRECTORY to another directory',
    )
  }
  return () => void server.close()
}
