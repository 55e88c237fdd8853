import type { OutputRecord } from './sink.ts'

/** What an expression gives: JSON, with 64-bit integers, bytes and times. */
export type Value =
  null | boolean | number | bigint | string | Uint8Array | Date | readonly Value[] | { readonly [key: string]: Value }

/** A checked CEL expression over `topic`, `levels`, `payload`, `properties`, `client`, `user` and `time`. */
export interface Expression {
  readonly source: string
  /** It reads `client` or `user`. */
  readonly usesPublisher: boolean
  /** Expressions share the parsed payload of a record. Undefined: it reads a field that is not there. @throws RecordError */
  evaluate(record: OutputRecord): Value | undefined
}
