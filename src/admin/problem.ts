import type { z } from 'zod'
import type { problemSchema } from '../api/problem.ts'
import { MqttError } from '../message/reason.ts'
import { ControlError } from './control.ts'

/**
 * A refused request. The answer is a problem document (RFC 9457); `error` and `reason` repeat `code` and `detail` for
 * clients of earlier versions.
 */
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

export function problemOf(status: number, code: string, detail: string): z.infer<typeof problemSchema> {
  return {
    error: code,
    reason: detail,
    type: `urn:godwit:problem:${code}`,
    title: titles[status] ?? 'Request failed',
    status,
    detail,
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

/** Without it, zod creates an error for each element of a list. Its types offer the option only to `validate`. */
const untilFirstIssue: z.core.ParseContextInternal<z.core.$ZodIssue> = { abortEarly: true }

/** Checks a value of a request. @throws AdminProblem that names the field */
export function checkedBy<Schema extends z.ZodType>(schema: Schema, value: unknown): z.output<Schema> {
  const result = schema.safeParse(value, untilFirstIssue)
  if (result.success) return result.data
  const [issue] = result.error.issues
  throw malformed([issue?.path.join('.'), issue?.message].filter(Boolean).join(': '))
}

/** @returns undefined for an error that no request should cause */
export function knownProblem(error: unknown): AdminProblem | undefined {
  if (error instanceof AdminProblem) return error
  if (!(error instanceof ControlError)) return undefined
  return new AdminProblem(error.code === 'no-such-node' ? 404 : 409, error.code, error.message)
}

const titles: Readonly<Record<number, string>> = {
  400: 'Invalid request',
  401: 'Token required',
  403: 'Not allowed',
  404: 'Not found',
  405: 'Wrong method',
  408: 'Request incomplete',
  409: 'Not possible in this state',
  413: 'Request too large',
  415: 'Wrong content type',
  431: 'Header too large',
  500: 'Internal error',
  503: 'Not available',
  504: 'No answer from a node',
}
