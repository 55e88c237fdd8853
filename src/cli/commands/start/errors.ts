import { isSystemdService, serviceRemedy } from '../../../base/platform/files/remedy.ts'
import type { Config } from '../../../node/config/config.ts'
import { addressUrl } from '../../../node/config/listener.ts'
import { dataFault } from '../../support/errors.ts'
import { CliError, Exit } from '../../support/io.ts'
import { escapeControls } from '../../support/text.ts'
import type { StartWith } from './command-line.ts'

/** Converts an error of `startNode` to a message that says what to do. Other errors are returned unchanged. */
export function startFault(error: unknown, config: Config, startWith: StartWith): unknown {
  return (
    sandboxFault(error) ??
    dataFault(config.data, error) ??
    replicaFault(error, config) ??
    listenFault(error, config, startWith)
  )
}

/** A token or an audit log in a directory that the systemd unit makes read-only. */
function sandboxFault(error: unknown): CliError | undefined {
  const { name, message, cause } = error as Error
  const { path } = Object(cause) as NodeJS.ErrnoException
  if (path === undefined || !['AdminTokenError', 'AuditError'].includes(name)) return undefined
  const remedy = serviceRemedy(path, cause)
  return remedy === '' ? undefined : new CliError(Exit.data, message + remedy)
}

/** Not `Exit.data`: a service manager should try again, because the database may return. */
function replicaFault(error: unknown, { replica }: Config): CliError | undefined {
  const { name, message } = error as Error
  return name === 'ReplicaError' ? new CliError(Exit.failure, escapeControls(`${replica!.url}: ${message}`)) : undefined
}

const listenCauses = new Map([
  ['EADDRNOTAVAIL', 'this machine has no such address'],
  ['ENOTFOUND', 'no such host'],
  ['EAI_AGAIN', 'the DNS server is not responding'],
])

/** The shipped unit has an empty bounding set, so the ambient capability alone is not enough. */
const lowPortAsService =
  'ports below 1024 need a capability. Run "systemctl edit godwit", and add AmbientCapabilities=CAP_NET_BIND_SERVICE and CapabilityBoundingSet=CAP_NET_BIND_SERVICE under [Service]'

function listenCause(url: string, code: string | undefined, cause: Error): string | undefined {
  if (url.startsWith('unix://')) return cause.message + serviceRemedy(url.slice('unix://'.length), cause.cause)
  if (code !== 'EACCES') return listenCauses.get(code ?? '')
  return isSystemdService() ? lowPortAsService : 'ports below 1024 require privileges: choose a higher port'
}

function listenFault(error: unknown, config: Config, startWith: StartWith): unknown {
  const { url, code, cause } = error as { url?: string; code?: string; cause?: unknown }
  if (url === undefined) return error
  const known = listenCause(url, code, cause as Error)
  const flag = url.startsWith('http:') ? '--admin' : url.startsWith('cluster:') ? '--cluster-listen' : undefined
  if (code === 'EADDRINUSE' && flag !== undefined)
    return new CliError(
      Exit.failure,
      `cannot listen on ${url}: another process is using this port; choose another with ${flag} HOST:PORT`,
    )
  const why = code === 'EADDRINUSE' ? portTaken(url, config, startWith) : (known ?? (cause as Error).message)
  const isFile = (cause as Error).name === 'TlsFileError'
  return new CliError(isFile ? Exit.data : Exit.failure, `cannot listen on ${url}: ${why}`)
}

function portTaken(
  url: string,
  { listeners, admin, cluster, allowPublic, file }: Config,
  startWith: StartWith,
): string {
  if (file?.converted) return 'another process is using this port. If it is Mosquitto, stop it first'
  const words = 'another process is using this port. Stop it, or choose another port'
  // A new port does not say which listener's certificates and log-ins it gets.
  if (listeners.some(({ tls, authName }) => tls ?? authName)) return words
  const used = new Set([...listeners, admin, cluster?.listen].map((address) => address?.port))
  const listen = listeners.map((listener) => {
    let { port } = listener
    if (listener.url === url) while (used.has(port)) port = (port % 65_535) + 1
    const path = listener.anyPath ? '' : listener.path
    return addressUrl({ ...listener, port, path })
  })
  return `${words}: ${startWith({ config: file?.name, listen, allowPublic })}`
}
