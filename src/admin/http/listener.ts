import type { Log } from '../../base/host.ts'
import { removeAdminUrl, writeAdminUrl } from '../../base/platform/files/admin-files.ts'
import { type OpenHttp, openHttp, sameSecret } from '../../base/platform/http/server.ts'
import { AdminApi, type ApiOptions } from './api.ts'
import { openTokens, type TokenFiles } from '../callers/tokens.ts'
import { localTarget } from '../dashboard/public-url.ts'
import { gated } from './gate.ts'
import { listenerNames } from './hosts.ts'
import { errorAnswer } from './responses.ts'
import type { RequestWaits } from './waits.ts'

export interface AdminOptions extends Omit<ApiOptions, 'tokens' | 'sameSecret'>, TokenFiles {
  readonly port: number
  /** Only clients of the local network are served. */
  readonly lan?: boolean
  /** The port is configured. Otherwise a free one is used when it is taken. */
  readonly chosen: boolean
  readonly waits?: RequestWaits
}

export interface OpenAdmin {
  readonly url: string
  readonly api: AdminApi
  /** Stops listening, and completes requests in progress. */
  close(): Promise<void>
}

/**
 * Opens the admin listener, and writes its URL to the data directory.
 * @throws AdminTokenError, or the system's error, with `code`, when it cannot listen
 */
export async function openAdmin(options: AdminOptions): Promise<OpenAdmin> {
  const { host, data, routes, loadRoutes, nodes, audited, dashboard, ways, log } = options
  const tokens = openTokens(options)
  const names = listenerNames(host)
  const publicUrl = dashboard?.publicUrl
  const api = new AdminApi({ routes, loadRoutes, nodes, tokens, sameSecret, ...names, audited, dashboard, ways, log })
  const listen = (port: number): Promise<OpenHttp> =>
    openHttp({
      host,
      port,
      requestSeconds: 10,
      connections,
      log,
      open: gated({ ...names, lan: options.lan === true, publicUrl, audited }, async (given) => {
        const request = { ...given, target: localTarget(given.target, publicUrl) }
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
  if (options.waits) options.waits.onChange = (count) => server.limitConnections(connections + count)
  const url = `http://${host.includes(':') ? `[${host}]` : host}:${server.port}`
  const isFound = data !== undefined && writeUrl(data, url, log)
  return {
    url,
    api,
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

/** Without those of requests that wait. */
const connections = 64

/** Time for requests in progress when the node stops. */
const graceMs = 1000
