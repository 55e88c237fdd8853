import type { Message } from '../../base/message/message.ts'
import { ExpressionError } from '../../payloads/expressions/cel/library.ts'
import { decodedPayload } from '../../payloads/expressions/decoded-payload.ts'
import { compileExpression, type Expression } from '../../payloads/expressions/expression.ts'
import { type OutputRecord, unlessFailing } from '../../payloads/expressions/record.ts'
import type { Formats } from '../../payloads/formats/formats.ts'
import type { Command } from './command.ts'
import { commandLimits } from './states.ts'

export const conditionFields = ['answerIf', 'succeedsIf', 'failsIf'] as const
type ConditionField = (typeof conditionFields)[number]

/** Undefined: the text can be a condition on answers. */
export function faultOfCondition(source: string): string | undefined {
  if (source.length > commandLimits.conditionChars)
    return `it may have at most ${commandLimits.conditionChars} characters`
  try {
    const { type, usesPublisher, usesElement } = compileExpression(source)
    if (usesPublisher || usesElement) return 'it cannot use the variables client, user, item and key'
    return type === 'bool' || type === 'dyn' ? undefined : `it must be an expression of type bool, not ${type}`
  } catch (error) {
    if (error instanceof ExpressionError) return `it is not a valid expression: ${error.message}`
    throw error
  }
}

/** The compiled conditions of one command. */
export class AnswerConditions {
  readonly #expressions: Partial<Record<ConditionField, Expression>> = {}

  constructor(command: Command) {
    for (const field of conditionFields)
      if (command[field] !== undefined) this.#expressions[field] = compileExpression(command[field])
  }

  /** An answer that meets both conditions is a failure. */
  meaningOf(record: OutputRecord): 'success' | 'failure' | 'progress' {
    const hasReports = this.#expressions.failsIf !== undefined
    if (hasReports && this.holds('failsIf', record)) return 'failure'
    if (this.holds('succeedsIf', record)) return 'success'
    return hasReports ? 'progress' : 'failure'
  }

  /** True if the command has no such condition. A missing field or an error counts as false. */
  holds(field: ConditionField, record: OutputRecord): boolean {
    const expression = this.#expressions[field]
    if (expression === undefined) return true
    if (record.message.payloadLength > commandLimits.testedBytes) return false
    return unlessFailing(() => expression.evaluate(record)) === true
  }
}

/** A message as conditions read it. */
export function recordOf(message: Message, formats: Formats, atMs: number): OutputRecord {
  return { message, offset: 0, atMs, decoded: decodedPayload(formats, message), id: () => '' }
}
