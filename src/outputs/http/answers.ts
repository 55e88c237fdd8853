// What the answer to a request says about its messages. Most statuses are only hints: the reader compares them with those of other messages.

import type { PostAnswer } from '../../base/host.ts'
import type { SendResult } from '../sink.ts'

/**
 * `rejected`: the content is refused for good. `refused`: the content or the target is faulty. `unanswered`: a gateway has got no
 * answer. `forbidden`: these messages or all are not allowed. `retry` and `blocked`: the content plays no part.
 */
export type Failure = 'rejected' | 'refused' | 'unanswered' | 'forbidden' | 'retry' | 'blocked'

export interface AnswerRules {
  /** Texts that are hidden if an answer repeats them. */
  readonly secrets: readonly string[]
  /** Statuses that confirm, besides 2xx. */
  readonly successCodes?: readonly number[] | undefined
  /** Overrides the meaning of a status that is no success. */
  readonly failure?: ((status: number, text: string) => Failure | undefined) | undefined
}

const shownCharacters = 300
const unavailable = [502, 503, 504]

export function resultOfAnswer({ status, body, retryAfterMs: afterMs }: PostAnswer, rules: AnswerRules): SendResult {
  if ((status >= 200 && status < 300) || rules.successCodes?.includes(status) === true) return { type: 'confirmed' }
  if (status < 400) {
    const other = status === 302 || status === 303 ? ', or list it in successCodes if a webhook confirms with it' : ''
    return { type: 'blocked', why: `HTTP ${status}: redirects are not followed; use the final URL${other}` }
  }
  const text = Buffer.from(body).toString()
  const shown = rules.secrets
    .reduce((rest, secret) => rest.replaceAll(secret, '(hidden)'), text)
    .replace(/[\s\p{C}]+/gu, ' ')
    .trim()
  const reason = { why: `HTTP ${status}${shown && ': '}${shown.slice(0, shownCharacters)}`, summary: `HTTP ${status}` }
  const failure = rules.failure?.(status, text) ?? failureOf(status)
  const isLasting = failure === 'blocked' || (failure === 'rejected' && status !== 409 && status !== 413)
  // A limit of the rate fails one request and accepts the next, whatever they contain.
  if (failure === 'retry' || (afterMs !== undefined && !isLasting)) return { type: 'retry', ...reason, afterMs }
  switch (failure) {
    case 'rejected':
    case 'blocked':
      return { type: failure, ...reason }
    case 'forbidden':
      return { type: 'blocked', ...reason, symptom: 'refused' }
    default:
      return {
        type: 'retry',
        ...reason,
        symptom: failure,
        ...(unavailable.includes(status) && { isUnavailable: true }),
      }
  }
}

export function resultOfError({ code = '', message: why }: Error & { readonly code?: string }): SendResult {
  if (code === 'EPROTO') return { type: 'blocked', why: 'the TLS handshake failed; the server may not use TLS' }
  if (/CERT|UNABLE_TO_/.test(code)) return { type: 'blocked', why }
  if (why.startsWith('no response within')) return { type: 'retry', why, symptom: 'late' }
  return /^(ECONNRESET|EPIPE|HPE_)/.test(code) ? { type: 'retry', why, symptom: 'unanswered' } : { type: 'retry', why }
}

function failureOf(status: number): Failure {
  if ([400, 409, 413, 422].includes(status)) return 'rejected'
  if (status === 425 || status === 429) return 'retry'
  if (status === 408 || unavailable.includes(status)) return 'unanswered'
  if (status === 401 || status === 407) return 'blocked'
  return status >= 500 ? 'refused' : 'forbidden'
}

/** The errors of versions 1 to 3 that name a fault of a point. They may quote it, so they are recognised first. */
const ofPoint =
  /unable to parse|parsing failed|(type|schema) conflict|line protocol|(beyond|outside( of)?( the)?) retention|partial write: invalid/i

/** InfluxDB answers 400 to a bad point and to a bad URL, and version 3 also when its disk fails. */
export function influxdbFailure(status: number, text: string): Failure | undefined {
  if (status === 500 && /field type conflict/.test(text)) return 'rejected'
  if (text.startsWith('{"error":"retention policy not found')) return 'blocked'
  if (![400, 409, 422].includes(status)) return undefined
  if (ofPoint.test(text)) return 'rejected'
  const isOfSetup =
    !text.startsWith('{') || /\b(database|db|bucket|org|organization) .*\b(required|not found)/i.test(text)
  return isOfSetup ? 'forbidden' : 'refused'
}
