import { attempt } from '../../../../base/util/attempt.ts'
import { definedOnly } from '../../../../base/util/defined-only.ts'
import { compileNamePattern } from '../../../../clients/access/rules/conditions.ts'
import type { Who } from '../../../../clients/access/rules/rules.ts'
import { parseNetwork } from '../../../../clients/connections/address.ts'
import { type Term, TermError } from './terms.ts'

// Converts the client condition of a rule. Nested `and` and `or` are multiplied out, and each alternative becomes one `who`.

/** A valid part of a rule that godwit's rules cannot express. */
export class Unsupported extends Error {}

/** One alternative. A client must meet all of its conditions. */
interface Conditions {
  readonly user?: string
  readonly clientId?: string
  readonly userPattern?: string
  readonly clientIdPattern?: string
  readonly address?: readonly string[]
}

const maxAlternatives = 10_000
const unsupportedKinds = new Set<unknown>(['client_attr', 'zone', 'listener', 'security_profile'])

/** @returns alternatives; none if no client can match. @throws TermError, Unsupported */
export function clientsOf(term: Term, isVersion5: boolean): Who[] {
  const alternatives = alternativesOf(term, isVersion5)
  if (alternatives.some((one) => Object.keys(one).length === 0)) return [{ everybody: true }]
  const isName = (one: Conditions): boolean => Object.keys(one).length === 1 && !!(one.user ?? one.clientId)
  const names = alternatives.filter(isName)
  const listed = (key: 'user' | 'clientId'): string[] | undefined => {
    const list = names.flatMap((one) => one[key] ?? [])
    return list.length > 0 ? list : undefined
  }
  const named = names.length > 0 ? [definedOnly({ users: listed('user'), clientIds: listed('clientId') })] : []
  return [...named, ...alternatives.filter((one) => !isName(one)).flatMap(whoOf)]
}

function whoOf({ user, clientId, ...rest }: Conditions): Who[] {
  if (user === undefined) return [{ ...(clientId !== undefined && { clientIds: [clientId] }), ...rest }]
  if (clientId === undefined) return [{ users: [user], ...rest }]
  // A client matches `users` or `clientIds`, so requiring both needs a pattern.
  if (rest.clientIdPattern !== undefined && !compileNamePattern(rest.clientIdPattern)(clientId)) return []
  return [{ users: [user], ...rest, clientIdPattern: `^${clientId.replace(/[\\.+*?()|[\]{}^$]/g, '\\$&')}$` }]
}

function alternativesOf(term: Term, isVersion5: boolean): Conditions[] {
  if (isAtom(term, 'all')) return [{}]
  const [head, value, ...more] = term.kind === 'tuple' ? term.items : []
  const kind = head?.kind === 'atom' ? head.value : undefined
  if (unsupportedKinds.has(kind)) throw new Unsupported(`rules cannot depend on ${kind}`)
  if (value && more.length === 0)
    switch (kind) {
      case 'user':
      case 'username':
        return [nameOf('user', value, isVersion5)]
      case 'client':
      case 'clientid':
        return [nameOf('clientId', value, isVersion5)]
      case 'ipaddr':
        return [{ address: [addressOf(value)] }]
      case 'ipaddrs':
        return listOf(value, 'addresses').length === 0 ? [] : [{ address: value.items!.map(addressOf) }]
      case 'or':
        return listOf(value, 'conditions').reduce<Conditions[]>((all, item) => {
          const next = alternativesOf(item, isVersion5)
          checkCount(all.length + next.length, term)
          all.push(...next)
          return all
        }, [])
      case 'and':
        return listOf(value, 'conditions').reduce<Conditions[]>(
          (all, item) => {
            const next = alternativesOf(item, isVersion5)
            checkCount(all.length * next.length, term)
            return all.flatMap((one) => next.flatMap((other) => both(one, other)))
          },
          [{}],
        )
      default:
    }
  throw new TermError(
    term,
    `expected all, {username, …}, {clientid, …}, {ipaddr, …}, {ipaddrs, […]}, {'and', […]} or {'or', […]}`,
  )
}

function checkCount(count: number, term: Term): void {
  if (count > maxAlternatives) throw new TermError(term, `the condition has over ${maxAlternatives} alternatives`)
}

function both(one: Conditions, other: Conditions): Conditions[] {
  const differs = (key: keyof Conditions): boolean =>
    one[key] !== undefined && other[key] !== undefined && String(one[key]) !== String(other[key])
  if (differs('user') || differs('clientId')) return []
  if (differs('address')) throw new Unsupported("'and' cannot combine two address conditions")
  if (differs('userPattern') || differs('clientIdPattern'))
    throw new Unsupported("'and' cannot combine two patterns for the same name")
  return [{ ...one, ...other }]
}

function nameOf(key: 'user' | 'clientId', term: Term, isVersion5: boolean): Conditions {
  if (isAtom(term, 'all') && !isVersion5) return {}
  const [head, pattern, ...more] = term.kind === 'tuple' ? term.items : []
  const isPattern = isAtom(head, 're') && pattern !== undefined && more.length === 0
  const text = textOf(isPattern ? pattern : term, 'a name in double quotes, or {re, "PATTERN"}')
  if (text === '') throw new Unsupported('a name or pattern is empty')
  if (!isPattern) return { [key]: text }
  if (/\p{Cc}/u.test(text)) throw new Unsupported('the pattern has a control character; write \\\\d for \\d')
  if (!attempt(() => compileNamePattern(text)))
    throw new Unsupported(`${quoted(text)} is not an RE2 pattern, which has no lookarounds or backreferences`)
  return { [`${key}Pattern`]: text }
}

function addressOf(term: Term): string {
  const text = textOf(term, 'an address in double quotes')
  if (parseNetwork(text) && !text.includes('%')) return text
  throw new TermError(term, `${quoted(text)} is not an IP address or a range such as 10.0.0.0/8`)
}

export function isAtom(term: Term | undefined, name: string): boolean {
  return term?.kind === 'atom' && term.value === name
}

export function textOf(term: Term, expected: string): string {
  if (term.kind === 'text') return term.value
  throw new TermError(term, `expected ${expected}`)
}

export function listOf(term: Term, items: string): readonly Term[] {
  if (term.kind === 'list') return term.items
  throw new TermError(term, `expected a list of ${items} in square brackets`)
}

export function quoted(text: string): string {
  return JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text)
}
