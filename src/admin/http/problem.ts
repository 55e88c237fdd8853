import type { z } from 'zod'
import { AdminProblem, malformed } from '../api/admin-problem.ts'
import type { ErrorCode } from '../api/error-codes.ts'
import { MqttError } from '../../base/message/reason.ts'

export { AdminProblem, malformed }

type MissingKind<Code = ErrorCode> = Code extends `no-such-${infer Kind}` ? Kind : never

/** `missing('session', 'dev1')`: there is no such thing on this node. */
export function missing(kind: MissingKind, name: string): AdminProblem {
  return new AdminProblem(404, `no-such-${kind}`, `there is no ${kind} ${JSON.stringify(name)}`)
}

/** The request is valid, but the state of the broker does not allow it. */
export function notPossible(why: string): AdminProblem {
  return new AdminProblem(409, 'not-possible', why)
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

/** @throws AdminProblem while a node may run a release without `feature` */
export function requireRelease(releases: { olderNodes(): readonly string[] }, feature: string): void {
  const [older] = releases.olderNodes()
  if (older === undefined) return
  throw new AdminProblem(
    409,
    'older-nodes',
    `node ${older} is not known to support ${feature}: upgrade all nodes first`,
  )
}
