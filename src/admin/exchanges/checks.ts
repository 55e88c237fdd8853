// What can be checked before a change, so that a dry run finds it.
import { mqttExchange } from '../../base/message/amqp/names.ts'
import { encodeArguments, type ExchangeType, filterOf } from '../../destinations/bindings/binding.ts'
import type { Bindings } from '../../destinations/bindings/bindings.ts'
import {
  argumentsOf,
  bindingFault,
  difference,
  type ExchangeDeclaration,
  exchangeOf,
} from '../../destinations/bindings/declarations.ts'
import { isReservedForBindings } from '../../destinations/bindings/reserved-filters.ts'
import type { BindRequest } from '../../protocols/amqp/model/exchanges.ts'
import { AdminProblem, malformed, parseField } from '../http/problem.ts'

/** @throws AdminProblem */
export function checkExchange(bindings: Bindings, prefix: string, declaration: ExchangeDeclaration): void {
  const subject = `exchange '${declaration.name}'`
  const wanted = exchangeOf(declaration, subject)
  if (typeof wanted === 'string') throw malformed(wanted)
  const ignored = [...declaration.arguments.keys()].find((name) => !argumentsOf(wanted).has(name))
  if (ignored !== undefined) throw malformed(`arguments.${ignored}: has no effect on this type of exchange`)
  const known = bindings.exchanges.find(prefix, wanted.name)
  if (!known && wanted.name.startsWith('amq.')) throw malformed('name: "amq." is reserved for the built-in exchanges')
  const why = known && difference(wanted, known, subject)
  if (why !== undefined) throw new AdminProblem(409, 'refused', `${why}; to change it, delete it first`)
}

/** @throws AdminProblem */
export function checkBinding({ exchanges }: Bindings, prefix: string, request: BindRequest): void {
  // In a dry run, the exchange may be missing. This type accepts any key.
  const type: ExchangeType = exchanges.find(prefix, request.exchange)?.type ?? 'fanout'
  const binding = { ...request, type, arguments: encodeArguments(request.arguments) }
  const fault = bindingFault(binding, request.arguments)
  if (fault !== undefined) throw malformed(fault)
  if (parseField('routingKey', () => isReservedForBindings(filterOf(binding), prefix !== '')))
    throw malformed(`routingKey: this ${mqttExchange} routing key refers to topics reserved for the broker`)
}
