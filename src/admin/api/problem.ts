import { z } from 'zod'
import { int } from './fields.ts'

export const problemSchema = z
  .looseObject({
    error: z.string().describe('The error code, for applications to compare.'),
    type: z.string().describe('`urn:godwit:problem:` and the code.'),
    title: z.string(),
    status: int,
    detail: z.string(),
  })
  .describe('An error (RFC 9457).')
