import { z } from 'zod'

/** A map that refuses unknown keys. */
export const object = <Shape extends z.core.$ZodLooseShape>(
  shape: Shape,
  what: string,
): z.ZodObject<Shape, z.core.$strict> =>
  z.strictObject(shape, { error: (issue) => (issue.code === 'invalid_type' ? `must be ${what}` : undefined) })

export const fileName = z.string('must be a file name').min(1, 'must be a file name')
export const flag = z.boolean('must be true or false')
export const nonEmptyText = z.string('must be a string').min(1, 'must not be empty')

export const oneOf = <const Values extends readonly string[]>(
  values: Values,
): z.ZodEnum<z.core.util.ToEnum<Values[number]>> => z.enum(values, `must be ${values.join(', ')}`)

export const headerMap = z.record(
  z.string(),
  z.union([z.string(), z.number(), z.boolean()], 'must be a string'),
  'must be a map of headers by name',
)

/** The errors of a map whose names the operator chooses. Each text continues "must be". */
export const mapErrors = (name: string, map: string): { error: z.core.$ZodErrorMap } => ({
  error: ({ code }) => `must be ${code === 'invalid_key' ? name : map}`,
})

/** For `parsedText`, with a parser that returns its error message. */
export function orThrow<T extends object>(parsed: T | string): T {
  if (typeof parsed === 'string') throw new Error(parsed)
  return parsed
}
