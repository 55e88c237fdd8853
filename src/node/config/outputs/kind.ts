import type { z } from 'zod'
import type { OutputDefinition } from '../../../outputs/definition.ts'
import type { Splitter } from '../../../payloads/expressions/each.ts'
import type { Expression } from '../../../payloads/expressions/expression.ts'
import type { OutputKindName } from '../../../admin/api/output-kinds.ts'

/** What a kind needs to check one entry of `outputs` or `bridges`. */
export interface EntryContext {
  readonly name: string
  readonly tenant: string | undefined
  /** It is made from a connector and a stored output. */
  readonly isStored: boolean
  /** From the key `each`. */
  readonly each: Splitter | undefined
  /** Reports a mistake at a key of the entry, such as `to` or `['columns', 'time']`. The message must not quote a secret. */
  wrong(key: string | readonly PropertyKey[], message: string): void
  /** Reads the file that `key` names, relative to the configuration. Undefined: the failure is reported. */
  file(key: string | readonly PropertyKey[], name: string, isSecret: boolean): string | undefined
  /** As `file`, for a secret on one line. */
  secret(key: string | readonly PropertyKey[], name: string): string | undefined
  /** Compiles an expression that the schema has checked. */
  expression(key: string | readonly PropertyKey[], source: string): Expression
}

export interface OutputTarget extends Pick<
  OutputDefinition,
  'to' | 'comparedTo' | 'loadSink' | 'setUpTable' | 'proposeTypes'
> {
  /** The default of the key `batch`. */
  readonly batch: number
  /** The sink gets messages for so many requests at a time, each with up to `batch`. Default: 1. */
  readonly requests?: number
}

/** A kind of target in the section `outputs`. */
export interface OutputKind<Shape extends z.ZodRawShape = z.ZodRawShape> {
  readonly name: Exclude<OutputKindName, 'bridge'>
  /** The form of `to` for messages, such as `postgres://…`. */
  readonly example: string
  /** Its keys besides the common ones. Several kinds may have the same key. */
  readonly shape: Shape
  /** The first kind that accepts `to` is used. */
  accepts(to: string): boolean
  /** Undefined: a mistake is reported. */
  target(
    values: z.output<z.ZodObject<Shape>> & { readonly to: string; readonly batch?: number | undefined },
    entry: EntryContext,
  ): OutputTarget | undefined
}

/** Infers the type of the values. */
export const outputKind = <Shape extends z.ZodRawShape>(kind: OutputKind<Shape>): OutputKind<Shape> => kind
