import { withoutBrackets } from '../../base/util/host-port.ts'
import { isLoopback, type Listener } from './listener.ts'

export const originShape = 'must be an origin like https://app.example.com or capacitor://localhost, null, or *'

/** Whether the text is a valid entry of `origins`. */
export function isOrigin(text: string): boolean {
  return text === '*' || normalized(text) !== undefined
}

/**
 * Whether a web page of this origin may open a WebSocket. Without a list, pages of the requested host may; on loopback
 * listeners only pages of localhost may, because DNS rebinding can give other pages any other host name.
 */
export function isOriginAllowed(
  { origins, host }: Pick<Listener, 'origins' | 'host'>,
  origin: string,
  requested: string | undefined,
): boolean {
  if (origins) return origins.includes('*') || isListed(origins, origin)
  const page = hostOf(origin)
  if (page === undefined) return false
  return isLoopback(host) ? isLoopback(page) : page === hostOf(`http://${requested ?? ''}`)
}

function isListed(origins: readonly string[], origin: string): boolean {
  const wanted = normalized(origin)
  return wanted !== undefined && origins.some((entry) => normalized(entry) === wanted)
}

/** A scheme, a host and an optional port. `URL` alone would also accept credentials and a path, and remove whitespace. */
const originPattern = /^[a-z][a-z\d+.-]*:\/\/[^\s/\\?#@,]*\/?$/i

/**
 * The origin in lower case and without the default port of its scheme (RFC 6454, section 4), or undefined for other text.
 * `URL.origin` cannot be used: it is "null" for every app scheme, such as `capacitor://`, which would make them all equal.
 */
function normalized(text: string): string | undefined {
  if (text === 'null') return text
  if (!originPattern.test(text) || !URL.canParse(text)) return undefined
  const { protocol, host } = new URL(text)
  return `${protocol}//${host.toLowerCase()}`
}

/** Without port and brackets. */
function hostOf(url: string): string | undefined {
  const hostname = URL.parse(url)?.hostname
  return hostname ? withoutBrackets(hostname.toLowerCase()) : undefined
}
