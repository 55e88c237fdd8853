import { z } from 'zod'

export const problemSchema = z
  .looseObject({
    error: z.string().describe('The code: what programs compare.'),
    reason: z.string().describe('The same as `detail`.'),
    type: z.string().describe('`urn:godwit:problem:` and the code.'),
    title: z.string(),
    status: z.int(),
    detail: z.string(),
  })
  .describe('An error (RFC 9457).')
