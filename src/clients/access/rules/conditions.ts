import type { RE2JS } from 're2js'
import { loadPackage } from '../../../base/platform/load-package.ts'
import { isMappedV4, type Network, parseNetwork } from '../../connections/address.ts'
import type { Subject } from './placeholders.ts'

/** The fields of `Who` that narrow a rule: a client must meet all of them. */
export interface Conditions {
  /** Addresses or CIDR ranges, one of which must contain the address of the client. */
  readonly address?: readonly string[]
  /** An RE2 pattern that is searched for in the user name. It never matches an anonymous client. */
  readonly userPattern?: string
  /** Likewise for the client ID. */
  readonly clientIdPattern?: string
}

export const conditionKeys = ['address', 'userPattern', 'clientIdPattern'] as const

export type Condition = (subject: Subject) => boolean

export function hasConditions({ address, userPattern, clientIdPattern }: Conditions): boolean {
  return (address ?? userPattern ?? clientIdPattern) !== undefined
}

/** @param allows the effect of the rule. If the address is unknown, a rule that denies applies, and one that allows does not. */
export function compileConditions({ address, userPattern, clientIdPattern }: Conditions, allows: boolean): Condition {
  const ranges = address?.map((text) => parseNetwork(text)!)
  const isUser = userPattern === undefined ? undefined : compileNamePattern(userPattern)
  const isClientId = clientIdPattern === undefined ? undefined : compileNamePattern(clientIdPattern)
  const isAddress = (own: Subject['address']): boolean =>
    own === undefined ? !allows : own === 'any' ? allows : ranges!.some((range) => contains(range, own))
  return ({ user = '', clientId, address: own }) =>
    (!ranges || isAddress(own)) &&
    (!isUser || (user !== '' && isUser(user))) &&
    (!isClientId || (clientId !== '' && isClientId(clientId)))
}

/** One address, not a range. Undefined: the text is none. */
export function parseAddress(text: string): Network | undefined {
  return text.includes('/') ? undefined : parseNetwork(text)
}

/** An IPv6 range such as `::/0` contains no IPv4 address, although it contains their mapped form. */
function contains({ groups, bits }: Network, address: Network): boolean {
  if (bits < 96 && isMappedV4(address.groups)) return false
  for (let at = 0; at * 16 < bits; at++)
    if ((groups[at]! ^ address.groups[at]!) >> Math.max(0, 16 * (at + 1) - bits) !== 0) return false
  return true
}

type NameTest = (name: string) => boolean

/** The patterns that are in use. A reload validates, reviews and applies each rule, and most of its patterns are not new. */
const nameTests = new Map<string, WeakRef<NameTest>>()
const unusedTests = new FinalizationRegistry<string>((pattern) => {
  if (nameTests.get(pattern)?.deref() === undefined) nameTests.delete(pattern)
})

/** @throws Error if the pattern is invalid */
export function compileNamePattern(pattern: string): NameTest {
  const known = nameTests.get(pattern)?.deref()
  if (known) return known
  const test = newNameTest(pattern)
  nameTests.set(pattern, new WeakRef(test))
  unusedTests.register(test, pattern)
  return test
}

function newNameTest(pattern: string): NameTest {
  const compiled = (loadPackage('re2js') as { RE2JS: typeof RE2JS }).RE2JS.compile(pattern)
  // Checks come in runs for one client.
  let last: string | undefined
  let matches = false
  return (name) => {
    if (name !== last) [last, matches] = [name, compiled.test(name)]
    return matches
  }
}

/** Such as `address 10.0.0.0/8`, one text for each condition. */
export function conditionTexts({ address, userPattern, clientIdPattern }: Conditions): string[] {
  return [
    ...(address ? [`address ${address.join(' or ')}`] : []),
    ...(userPattern === undefined ? [] : [`user name matching /${userPattern}/`]),
    ...(clientIdPattern === undefined ? [] : [`client ID matching /${clientIdPattern}/`]),
  ]
}
