/** Host and port without a scheme, for nodes and the admin listener. */
export interface HostPort {
  /** A name or address, without brackets. */
  readonly host: string
  readonly port: number
}

const shape = /^(\[[0-9a-f:.]+\]|[a-z0-9._-]+):([0-9]{1,5})$/i

/** The URLs that godwit prints for listeners without encryption. The URL of the dashboard has a path. */
const printedUrl = /^(?:http|tcp|mqtt):\/\/([^/]*)(?:\/.*)?$/i

/** Parses `127.0.0.1:7001`, `[::1]:7001` or `http://127.0.0.1:18083`. @returns an error message for an invalid address */
export function parseHostPort(text: string): HostPort | string {
  const [, host, portText] = shape.exec(printedUrl.exec(text)?.[1] ?? text) ?? []
  if (host === undefined) return 'expected HOST:PORT, such as 127.0.0.1:7001'
  const port = Number(portText)
  if (port > 65_535) return `port ${port} is above 65535`
  if (!host.startsWith('[')) return { host, port }
  return host.includes(':') ? { host: host.slice(1, -1), port } : `${host} is not an IPv6 address`
}

/** The inverse of `parseHostPort`. */
export function hostPortText({ host, port }: HostPort): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`
}

/** `[::1]` is the address ::1 in a URL. */
export function withoutBrackets(host: string): string {
  return host.replace(/^\[(.*)\]$/, '$1')
}

/** Whether only this machine can reach `host`. Unknown spellings count as public, to be safe. */
export function isLoopback(host: string): boolean {
  return host === '::1' || host.toLowerCase() === 'localhost' || /^127(\.[0-9]{1,3}){3}$/.test(host)
}
