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
