import type { Definition } from './definition.ts'

const name = '[A-Za-z0-9._-]{1,128}'
const namePattern = new RegExp(`^${name}$`)
const filterPattern = new RegExp(`^(\\$(queue|stream)/${name})(?:/(.+))?$`, 's')

export const destinationNameRule = '1 to 128 letters, digits, ".", "_" and "-"'

export function isDestinationName(text: string): boolean {
  return namePattern.test(text)
}

/** A subscription to `$queue/NAME[/FILTER]` or `$stream/NAME[/FILTER]`. */
export interface DestinationFilter {
  readonly kind: Definition['kind']
  /** `$queue/NAME` or `$stream/NAME`. */
  readonly address: string
  /** Creates the destination if it does not exist. */
  readonly filter: string | undefined
}

/** @param text without `$share/GROUP/` @returns undefined for an ordinary filter */
export function parseDestinationFilter(text: string): DestinationFilter | undefined {
  const match = text.startsWith('$') ? filterPattern.exec(text) : null
  return match ? { kind: match[2] as Definition['kind'], address: match[1]!, filter: match[3] } : undefined
}

const keyPrefix = '\u0001source\u0001'

/** The session key of a destination. No client can have it, and `clientIdOf` gives the address. */
export function destinationKey(address: string): string {
  return keyPrefix + address
}

export function isDestinationKey(key: string): boolean {
  return key.startsWith(keyPrefix)
}
