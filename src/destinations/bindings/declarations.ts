// Checks the declarations of exchanges and bindings. A text as a result says why one is refused.
import type { FieldTable } from '../../base/message/amqp/field-table.ts'
import { type ExchangeBinding, exchangeTypes, hashType, headerMatches } from './binding.ts'
import type { Exchange } from './exchange-table.ts'

export interface ExchangeDeclaration extends Omit<Exchange, 'type' | 'alternate' | 'isDelayed'> {
  readonly type: string
  readonly arguments: FieldTable
}

const delayedType = 'x-delayed-message'
const otherHashes = ['hash-header', 'hash-property']
/** Keys of this size are in the tables of all nodes. */
const maxArgumentChars = (4096 * 4) / 3

/** Unknown arguments are ignored. @param subject names the exchange in a refusal */
export function exchangeOf(declaration: ExchangeDeclaration, subject: string): Exchange | string {
  const { name, isDurable, isAutoDelete, isInternal, isAlternateByPolicy, arguments: given } = declaration
  const invalid = (argument: string, why: string): string => `invalid arg '${argument}' for ${subject}: ${why}`
  const isDelayed = declaration.type === delayedType
  const type = exchangeTypes.find((one) => one === (isDelayed ? given.get('x-delayed-type') : declaration.type))
  if (type === undefined && isDelayed)
    return invalid('x-delayed-type', `${delayedType} needs one of ${exchangeTypes.join(', ')}`)
  if (type === undefined) return `unknown exchange type '${declaration.type}'`
  const otherHash = type === hashType ? otherHashes.find((one) => given.has(one)) : undefined
  if (otherHash !== undefined)
    return invalid(otherHash, 'only the routing key can be hashed, so publish the value as that key')
  const alternate = given.get('alternate-exchange')
  if (alternate !== undefined && (typeof alternate !== 'string' || Buffer.byteLength(alternate) > 255))
    return invalid('alternate-exchange', 'it is not a name')
  return {
    name,
    type,
    isDurable,
    isAutoDelete,
    isInternal,
    alternate,
    ...(isDelayed && { isDelayed }),
    ...(isAlternateByPolicy && { isAlternateByPolicy }),
  }
}

/** The type as clients name it. */
export function declaredTypeOf({ type, isDelayed }: Exchange): string {
  return isDelayed ? delayedType : type
}

/** The arguments with which `exchangeOf` gives this exchange. */
export function argumentsOf({ type, isDelayed, alternate }: Exchange): FieldTable {
  const table = new Map<string, string>()
  if (isDelayed) table.set('x-delayed-type', type)
  if (alternate !== undefined) table.set('alternate-exchange', alternate)
  return table
}

const compared: Record<string, (exchange: Exchange) => string | boolean | undefined> = {
  type: declaredTypeOf,
  durable: ({ isDurable }) => isDurable,
  auto_delete: ({ isAutoDelete }) => isAutoDelete,
  internal: ({ isInternal }) => isInternal,
  'alternate-exchange': ({ alternate }) => alternate,
  'x-delayed-type': ({ type }) => type,
}

/** Why a declaration is no repetition of the known one. */
export function difference(wanted: Exchange, known: Exchange, subject: string): string | undefined {
  for (const [name, valueOf] of Object.entries(compared)) {
    if (name === 'alternate-exchange' && known.isAlternateByPolicy && wanted.alternate === undefined) continue
    const [received, current] = [wanted, known]
      .map(valueOf)
      .map((value) => (value === undefined ? 'none' : `'${value}'`))
    if (received !== current)
      return `inequivalent arg '${name}' for ${subject}: received ${received} but current is ${current}`
  }
  return undefined
}

/** @param table the arguments of the binding */
export function bindingFault(
  binding: Pick<ExchangeBinding, 'type' | 'routingKey' | 'arguments'>,
  table: FieldTable,
): string | undefined {
  const { type, routingKey } = binding
  const match = type === 'headers' ? table.get('x-match') : undefined
  if (match !== undefined && !headerMatches.some((one) => one === match))
    return 'Invalid x-match field value; expected all, any, all-with-x, or any-with-x'
  if (type === hashType && !/^\+?0*[1-9]\d*$/.test(routingKey))
    return `the binding key for ${hashType} is a weight, and must be a whole number above 0: '${routingKey}'`
  return binding.arguments.length > maxArgumentChars ? 'binding arguments must not exceed 4095 bytes' : undefined
}
