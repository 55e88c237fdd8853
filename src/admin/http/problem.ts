import type { z } from 'zod'
import { MqttError } from '../../base/message/reason.ts'

/** A rejected request. The response is a problem document (RFC 9457), with `code` in the field `error`. */
export class AdminProblem extends Error {
  override readonly name = 'AdminProblem'
  constructor(
    readonly status: number,
    readonly code: string,
    detail: string,
    readonly headers: Readonly<Record<string, string>> = {},
    /** Further fields of the answer. */
    readonly fields: object = {},
  ) {
    super(detail)
  }
}

/** `missing('session', 'dev1')`: there is no such thing on this node. */
export function missing(kind: string, name: string): AdminProblem {
  return new AdminProblem(404, `no-such-${kind}`, `there is no ${kind} ${JSON.stringify(name)}`)
}

/** @param detail may quote a value of any length */
export function malformed(detail: string): AdminProblem {
  return new AdminProblem(400, 'malformed', detail.length > 1000 ? `${detail.slice(0, 999)}…` : detail)
}

/** Runs `parse`. @throws AdminProblem that names the field, in place of an MqttError */
export function parseField<T>(field: string, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    throw error instanceof MqttError ? malformed(`${field}: ${error.message}`) : error
  }
}

const typeNames: Partial<Record<string, string>> = {
  string: 'a string',
  number: 'a number',
  int: 'an integer',
  boolean: 'true or false',
  array: 'an array',
  tuple: 'an array',
  object: 'an object',
  record: 'an object',
}

/** @returns undefined: zod's own message applies */
function issueText(issue: z.core.$ZodRawIssue): string | undefined {
  if (issue.input === undefined) return 'is required'
  const type = issue.code === 'invalid_type' ? typeNames[issue.expected] : undefined
  return type && `must be ${type}`
}

/** Without `abortEarly`, zod creates an error for each element of a list. Its types offer the option only to `validate`. */
const untilFirstIssue: z.core.ParseContextInternal<z.core.$ZodIssue> = { abortEarly: true, error: issueText }

/** Checks a value of a request. @throws AdminProblem that names the field */
export function checkedBy<Schema extends z.ZodType>(schema: Schema, value: unknown): z.output<Schema> {
  const result = schema.safeParse(value, untilFirstIssue)
  if (result.success) return result.data
  const [issue] = result.error.issues
  throw malformed([issue?.path.join('.'), issue?.message].filter(Boolean).join(': '))
}

/** @returns undefined for an error that no request should cause */
export function knownProblem(error: unknown): AdminProblem | undefined {
  return error instanceof AdminProblem ? error : undefined
}
