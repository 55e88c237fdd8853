import type { z } from 'zod'
import type { OutputDefinition } from '../../../outputs/definition.ts'
import type { OutputKindName } from '../../../admin/api/output-kinds.ts'
import type { Entry } from './entry.ts'

/** What a kind needs to check one entry of `outputs`. */
export type EntryContext = Omit<Entry, 'buffer' | 'fingerprint'>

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
