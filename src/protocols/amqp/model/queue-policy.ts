// A policy has arguments that the operator gives to a queue. They have their effect, but declarations are not compared with them.
import { isSameJson } from '../../../base/util/compare.ts'
import { encodeArguments } from '../../../destinations/bindings/binding.ts'
import { argumentsOf, type ClientDefinition, policyOf } from '../../../destinations/definition.ts'
import { encodeTable, type FieldTable } from '../../../base/message/amqp/field-table.ts'
import { AmqpError, invalid } from '../wire/errors.ts'
import { definitionOf, hasEffect, type QueueDeclaration } from './queue-arguments.ts'

export function definitionWithPolicy(
  declaration: QueueDeclaration,
  policy: FieldTable,
  subject: string,
): ClientDefinition | AmqpError {
  const unknown = [...policy.keys()].find((key) => !hasEffect(key))
  if (unknown !== undefined) return invalid(`the policy for ${subject} cannot have '${unknown}'`)
  const definition = definitionOf(
    { ...declaration, arguments: new Map([...declaration.arguments, ...policy]) },
    subject,
  )
  if (definition instanceof AmqpError || policy.size === 0) return definition
  const own = encodeTable(declaration.arguments).toString('base64')
  return { ...definition, declared: { ...definition.declared!, arguments: own, policy: encodeArguments(policy) } }
}

/** Changes only the settings in which the two policies differ, so that other changes of the operator stay. */
export function withPolicyOf(wanted: ClientDefinition, current: ClientDefinition): ClientDefinition {
  const declared = current.declared!
  const declaration = { ...declared, name: 'queue', arguments: argumentsOf(declared) }
  const before = new Map<string, unknown>(Object.entries(definitionWithPolicy(declaration, policyOf(declared), '')))
  const after = new Map<string, unknown>(Object.entries(wanted))
  const changed = [...before.keys(), ...after.keys()].filter((key) => !isSameJson(before.get(key), after.get(key)))
  return { ...current, ...Object.fromEntries(changed.map((key) => [key, after.get(key)])) }
}
