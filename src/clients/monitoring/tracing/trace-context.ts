import { userPropertyOf } from '../../../base/message/user-properties.ts'
import { ownText } from '../../../base/message/own-text.ts'

/** The span that a message comes from, as W3C Trace Context describes it. */
export interface TraceContext {
  /** 32 and 16 hexadecimal digits. */
  readonly traceId: string
  readonly spanId: string
  readonly isSampled: boolean
  /** Data of tracing systems: passed on, not read. */
  readonly state: string | undefined
}

const parentName = Buffer.from('traceparent')
const stateName = Buffer.from('tracestate')
const format = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/
const maxStateCharacters = 512

/**
 * Reads the user properties `traceparent` and `tracestate`. Undefined: there is no valid context.
 * @param properties of a message, in encoded form
 */
export function traceContextOf(properties: Uint8Array | undefined): TraceContext | undefined {
  const parent = userPropertyOf(properties, parentName)
  if (parent === undefined) return undefined
  const [, version, traceId, spanId, flags, more] = format.exec(parent) ?? []
  // Later versions may add fields; version ff is invalid, and so are ids of zeros.
  if (version === undefined || version === 'ff' || (version === '00' && more !== undefined)) return undefined
  if (/^0+$/.test(traceId!) || /^0+$/.test(spanId!)) return undefined
  const state = userPropertyOf(properties, stateName)
  return {
    traceId: ownText(traceId!),
    spanId: ownText(spanId!),
    isSampled: (Number.parseInt(flags!, 16) & 1) === 1,
    state: state !== undefined && state.length <= maxStateCharacters ? state : undefined,
  }
}
