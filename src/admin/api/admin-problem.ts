import type { ErrorCode } from './error-codes.ts'

/** A rejected request. The response is a problem document (RFC 9457), with `code` in the field `error`. */
export class AdminProblem extends Error {
  override readonly name = 'AdminProblem'
  constructor(
    readonly status: number,
    readonly code: ErrorCode,
    detail: string,
    readonly headers: Readonly<Record<string, string>> = {},
    /** Further fields of the answer. */
    readonly fields: object = {},
  ) {
    super(detail)
  }
}

/** @param detail may quote a value of any length */
export function malformed(detail: string): AdminProblem {
  return new AdminProblem(400, 'malformed', detail.length > 1000 ? `${detail.slice(0, 999)}…` : detail)
}
