import type { Log } from '../../base/host.ts'
import { removeAdminUrl, writeAdminUrl } from '../../base/platform/files/admin-files.ts'
import { type OpenHttp, openHttp } from '../../base/platform/http/server.ts'
import { AdminApi, type ApiOptions } from './api.ts'
import { paths } from '../api/paths.ts'
import { openTokens, type TokenFiles } from '../callers/tokens.ts'
import { localTarget } from '../dashboard/public-url.ts'
import { gated } from './gate.ts'
import { listenerNames } from './hosts.ts'
import { type AdminResponse, errorAnswer } from './responses.ts'
import type { RequestWaits } from './waits.ts'

export interface AdminOptions extends Omit<ApiOptions, 'tokens'>, TokenFiles {
  readonly port: number
  /** Only clients of the local network are served. */
  readonly lan?: boolean
  /** The port is configured. Otherwise a free one is used when it is taken. */
  readonly chosen: boolean
  readonly waits?: RequestWaits
  /** `memory.limitBytes`. Default: no limit. */
  readonly memoryBytes?: number
  /** How many more sockets the limit of open files allows for clients. Default: no limit. */
  readonly freeSockets?: () => number
}

export interface OpenAdmin {
  readonly url: string
  readonly api: AdminApi
  /** Its sockets beyond the reserve of `maxSockets`. */
  readonly extraSockets: () => number
  /** Stops listening, and completes requests in progress. */
  close(): Promise<void>
}

/**
 * Opens the admin listener, and writes its URL to the data directory.
 * @throws AdminTokenError, or the system's error, with `code`, when it cannot listen
 */
export async function openAdmin(options: AdminOptions): Promise<OpenAdmin> {
  const { host, data, routes, loadRoutes, nodes, audited, hasAuditLog, dashboard, ways, log } = options
  const tokens = openTokens(options)
  const names = listenerNames(host)
  const publicUrl = dashboard?.publicUrl
  const api = new AdminApi({ routes, loadRoutes, nodes, tokens, ...names, audited, hasAuditLog, dashboard, ways, log })
  const { memoryBytes = Infinity, freeSockets = () => Infinity } = options
  const byMemory = Math.min(maxConnections, Math.floor(memoryBytes / memoryPerConnection))
  let waiting = 0
  let rejected = 0
  const connections = (): number =>
    Math.max(minConnections, Math.min(byMemory, Math.floor(freeSockets() / 2))) + waiting
  const overloaded = (): AdminResponse => {
    // Logs the 1st, 2nd, 4th, 8th … request, so that clients cannot fill the log.
    if (Number.isInteger(Math.log2(++rejected)))
      log.warn({ times: rejected, connections: connections() }, 'the REST API is overloaded, and responded with 503')
    const detail = 'too many requests are in progress, so this one had no effect; try again, with fewer in parallel'
    return errorAnswer(503, 'overloaded', detail, { 'retry-after': '1' })
  }
  const listen = (port: number): Promise<OpenHttp> =>
    openHttp({
      host,
      port,
      requestSeconds: 10,
      connections,
      bodiesBytes: memoryBytes / 16,
      isHealthCheck: ({ target }) => healthPaths.has(localTarget(target, publicUrl).split('?', 1)[0]!),
      overloaded,
      log,
      open: gated({ ...names, lan: options.lan === true, publicUrl, audited }, async (given) => {
        const request = publicUrl ? { ...given, target: localTarget(given.target, publicUrl) } : given
        // The addresses in the page are relative, so its own must end with a slash.
        const lacksSlash = publicUrl && `${given.target}/` === publicUrl.pathname
        const file = lacksSlash
          ? { status: 307, headers: { location: publicUrl.pathname }, body: '' }
          : api.file(request)
        return file ? { bodyBytes: 0, answer: () => Promise.resolve(file) } : api.loadAndOpen(request)
      }),
      malformed: (status, reason) => errorAnswer(status, 'malformed', reason),
    })
  const server = await listen(options.port).catch((error: unknown) => {
    if (options.chosen || (error as { code?: string }).code !== 'EADDRINUSE') throw error
    return listen(0)
  })
  if (options.waits) options.waits.onChange = (count) => void (waiting = count)
  const url = `http://${host.includes(':') ? `[${host}]` : host}:${server.port}`
  const isFound = data !== undefined && writeUrl(data, url, log)
  return {
    url,
    api,
    extraSockets: () => Math.max(0, server.sockets - minConnections),
    close() {
      if (isFound) removeAdminUrl(data)
      return server.close(graceMs)
    },
  }
}

/** An error here, such as a full disk, is only logged: commands cannot find the node by its data directory then. */
function writeUrl(data: string, url: string, log: Log): boolean {
  try {
    writeAdminUrl(data, url)
    return true
  } catch (err) {
    log.warn(
      { err, url },
      'cannot write the REST API address to the data directory, so godwit commands require --admin and --token-file',
    )
    return false
  }
}

/** Without those of requests that wait. The minimum is a part of the reserve of `maxSockets`. */
const minConnections = 64
const maxConnections = 1000
/** Of `memory.limitBytes`. A connection with a small body takes up to about an eighth of it. */
const memoryPerConnection = 512 * 1024

const healthPaths = new Set(Object.values(paths.health).map(({ path }) => path))

/** Time for requests in progress when the node stops. */
const graceMs = 1000
