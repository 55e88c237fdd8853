import { z } from 'zod'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'
import { tokenScopes } from './scopes.ts'

export const logIn = z.object({
  scope: z.enum(tokenScopes),
  expiresAt: z.iso.datetime().optional().describe('Absent for a request with a token.'),
  node: z.string(),
  version: z.string(),
  webSockets: z.array(z.string()).describe('URLs of the WebSocket listeners.'),
})
export const credentials = z.union(
  [z.strictObject({ code: z.string() }), z.strictObject({ token: z.string() })],
  'the body must have either code or token',
)

const own = { scope: 'read', direct: true } as const

export const logInContract = contractOf(paths.logIn, () => ({
  create: {
    ...own,
    summary: 'Logs a browser in with a code or a token, and sets a cookie with the same scope',
    scope: 'public',
    body: credentials,
    answer: logIn,
  },
  show: {
    ...own,
    summary: 'The scope of the cookie or token, and the WebSocket listeners',
    answer: logIn,
  },
  delete: {
    ...own,
    summary: 'Logs the browser out, and ends its event streams',
    answer: z.object({}),
  },
  code: {
    ...own,
    summary: 'Creates a code for one log-in within 10 minutes, with the scope of the token',
    answer: z.object({ code: z.string(), expiresAt: z.iso.datetime() }),
  },
}))
