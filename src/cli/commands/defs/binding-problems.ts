import { bindingDefinition, exchangeDefinition } from '../../../admin/api/exchanges.ts'
import { exchangeTypes } from '../../../destinations/bindings/binding.ts'
import { bindingFault } from '../../../destinations/bindings/declarations.ts'
import type { FieldTable } from '../../../base/message/amqp/field-table.ts'
import type { Problem } from '../../../node/config/problem.ts'
import type { DefinitionsFile } from './definitions.ts'

/** Checks weights and `x-match`, which the broker cannot do before it has the exchanges of the file. */
export function bindingProblems(source: string, file: DefinitionsFile): Problem[] {
  const exchanges = exchangeDefinition.array().safeParse(file.exchanges).data ?? []
  const bindings = bindingDefinition.array().safeParse(file.bindings).data ?? []
  const types = new Map(
    exchanges.map((one) => [`${one.tenant ?? ''} ${one.name}`, one.arguments['x-delayed-type'] ?? one.type]),
  )
  return bindings.flatMap(({ tenant = '', exchange, routingKey, arguments: given }, at) => {
    const type = exchangeTypes.find((one) => one === types.get(`${tenant} ${exchange}`))
    const table = new Map(Object.entries(given)) as FieldTable
    const message = type && bindingFault({ type, routingKey, arguments: '' }, table)
    return message === undefined ? [] : [{ source, key: `bindings.${at}`, message }]
  })
}
