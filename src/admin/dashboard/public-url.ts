// The admin listener behind a reverse proxy. The proxy may or may not pass on the Host header and the path of the public URL.

/** Whether a Host header is that of the public URL. Some proxies leave out the port. */
export function isPublicHost(header: string | undefined, publicUrl: URL | undefined): boolean {
  if (publicUrl === undefined) return false
  const { hostname, port, protocol } = publicUrl
  return [hostname, `${hostname}:${port || (protocol === 'https:' ? 443 : 80)}`].includes(header?.toLowerCase() ?? '')
}

/** The target of a request without the path of the public URL. */
export function localTarget(target: string, publicUrl: URL | undefined): string {
  return publicUrl && target.startsWith(publicUrl.pathname) ? target.slice(publicUrl.pathname.length - 1) : target
}

/** Adds the address at which the proxy forwards to a WebSocket listener, if there is one: `mqtt` below the public URL. */
export function withProxied(listeners: readonly string[], publicUrl: URL | undefined): readonly string[] {
  if (!publicUrl || !listeners.some((url) => /^wss?:/.test(url))) return listeners
  return [`${publicUrl.href.replace(/^http/, 'ws')}mqtt`, ...listeners]
}
