import { Message } from '../../base/message/message.ts'
import { TopicTable } from '../../base/message/topic.ts'
import { ExpressionError, parse } from '../../payloads/expressions/cel/library.ts'
import { variables } from '../../payloads/expressions/cel/variables.ts'
import { compileExpression, type Value } from '../../payloads/expressions/expression.ts'
import { toJson } from '../../payloads/expressions/json.ts'
import { RecordError } from '../../payloads/expressions/record.ts'
import type { DesiredMessage } from '../devices/settings.ts'

/** A macro binds `desired`, so that the expressions of outputs do not get this variable. */
const [prefix, suffix] = ['[item].map(desired, (', '\n))[0]']

/** @param source undefined: the payload is a JSON object of the values @throws ExpressionError */
export function payloadWriter(source: string | undefined): DesiredMessage['payloadOf'] {
  if (source === undefined) return (values) => bytesOf(Object.fromEntries(values))
  const [foreign] = messageVariablesIn(parse(source))
  if (foreign !== undefined) throw new ExpressionError(`it can use only desired, not ${foreign.args}`, foreign.start)
  const expression = compileBound(source)
  const message = new Message(new TopicTable().named('desired'), 0, false, new Uint8Array())
  return (values) => {
    const element = { key: '', item: Object.fromEntries(values), index: 0, shared: new Map() }
    try {
      const result = expression.evaluate({ message, element, offset: 0, atMs: 0, id: () => '' })
      return result === undefined ? undefined : bytesOf(result)
    } catch (error) {
      if (error instanceof RecordError) error.message = error.message.replace(`${expression.source}: `, '')
      throw error
    }
  }
}

function compileBound(source: string): ReturnType<typeof compileExpression> {
  try {
    return compileExpression(prefix + source + suffix)
  } catch (error) {
    if (error instanceof ExpressionError)
      error.message = error.message
        .replace(/(?<=\(column )\d+/, (column) => String(Math.max(1, Number(column) - prefix.length)))
        .replace(/is not one of [^;]*/, 'is unknown: the values are in desired')
    throw error
  }
}

function messageVariablesIn(node: unknown): { readonly args: string; readonly start: number }[] {
  if (Array.isArray(node)) return node.flatMap(messageVariablesIn)
  if (typeof node !== 'object' || node === null || !('op' in node && 'args' in node && 'start' in node)) return []
  if (node.op !== 'id') return messageVariablesIn(node.args)
  return variables.has(node.args as string) ? [{ args: node.args as string, start: node.start as number }] : []
}

function bytesOf(value: Value): Uint8Array {
  return value instanceof Uint8Array ? value : Buffer.from(typeof value === 'string' ? value : toJson(value))
}
