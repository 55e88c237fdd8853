import { isLoopbackAddress } from '../../clients/connections/address.ts'
import { machine } from '../../base/platform/machine.ts'
import { isPublicHost } from '../dashboard/public-url.ts'
import { AdminProblem } from './problem.ts'

// The check of the Host header prevents DNS rebinding, where a web page sends requests under its own host name.

export interface ListenerNames {
  /** The configured host. */
  readonly host: string
  /** The name of this machine, if the listener is open to other machines. */
  readonly machineName?: string | undefined
}

const loopbackNames = new Set(['localhost', 'localhost.'])
/** Public DNS has no names below these, so no web page can have one. */
const privateName = /^([\w-]+\.)+(local|home\.arpa|internal|lan)\.?$/

export function listenerNames(host: string): ListenerNames {
  const isLocal = loopbackNames.has(host.toLowerCase()) || isLoopbackAddress(host)
  return { host, machineName: isLocal ? undefined : machine.hostname() }
}

/** Whether a Host header is an IP address, or a name that no foreign web page can have. */
export function isAllowedHost(header: string | undefined, names: ListenerNames, publicUrl: URL | undefined): boolean {
  if (isPublicHost(header, publicUrl)) return true
  const name = /^(\[[0-9a-f:.]+\]|[^:]+)(:[0-9]{1,5})?$/i.exec(header ?? '')?.[1]?.toLowerCase()
  if (name === undefined) return false
  const isAddress = name.startsWith('[') || /^[0-9]{1,3}(\.[0-9]{1,3}){3}$/.test(name)
  if (isAddress || loopbackNames.has(name) || name === names.host.toLowerCase()) return true
  const own = names.machineName?.toLowerCase()
  return own !== undefined && (name === own || name === own.split('.')[0] || privateName.test(name))
}

export const foreignHost = new AdminProblem(
  403,
  'host',
  'the Host header is neither an address of this listener nor localhost; behind a proxy, set admin.publicUrl',
)
