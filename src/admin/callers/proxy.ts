import { hostOf } from '../../clients/connections/address.ts'
import { isName } from '../../clients/access/identity.ts'
import type { HttpRequest } from '../../base/platform/http/server.ts'
import { type AdminProxy, TrustedProxies } from '../../base/platform/net/trusted-proxies.ts'

/** Reads what a trusted proxy says about a request. The same headers from other addresses are ignored. */
export class ProxyHeaders {
  readonly #settings: AdminProxy
  readonly #trusted: TrustedProxies

  constructor(settings: AdminProxy) {
    this.#settings = settings
    this.#trusted = new TrustedProxies(settings.addresses)
  }

  /** The address and port of the client. Undefined: the request names none, or does not come from the proxy. */
  remoteOf(head: HttpRequest): string | undefined {
    const client = this.#isTrusted(head) ? this.#trusted.forwardedFor(head.header('x-forwarded-for')) : undefined
    return client && `${client.address}:${client.port}`
  }

  personOf(head: HttpRequest): { readonly user: string; readonly groups: readonly string[] } | undefined {
    const { userHeader, groupsHeader, groupsSeparator } = this.#settings
    if (userHeader === undefined || groupsHeader === undefined || !this.#isTrusted(head)) return undefined
    const user = textOf(head, userHeader)
    const groups = textOf(head, groupsHeader).split(groupsSeparator)
    return isName(user) ? { user, groups: groups.map((group) => group.trim()).filter(isName) } : undefined
  }

  #isTrusted({ remote }: HttpRequest): boolean {
    return this.#trusted.has(hostOf(remote))
  }
}

/** Node.js reads headers as Latin-1, and proxies send UTF-8. */
function textOf({ header }: HttpRequest, name: string): string {
  return Buffer.from(header(name) ?? '', 'latin1').toString()
}
