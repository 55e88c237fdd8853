import { z } from 'zod'
import { networkOf } from '../../clients/connections/address.ts'
import { blankField, fieldWithStar, maxBannedName, parseFingerprint } from '../../clients/access/bans/bans.ts'
import { isTenantName, tenantNameRule } from '../../base/message/tenant-name.ts'
import { int, parsedText, requestedTime, wholeNumber } from './fields.ts'
import { listOf, pageQuery, pageSchema } from './pages.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const addressRule = 'must be an IP address, or a range such as 192.0.2.0/24 or 2001:db8::/32'
const noWildcard =
  '"*" is not a wildcard here: names must match exactly. Ban a user or an address range, or use the literal option if the name contains this character'
const name = z.string().max(maxBannedName, `exceeds ${maxBannedName} characters`)
const target = {
  client: name.min(1).optional().describe('Client ID.'),
  user: name.optional().describe('User name. Empty: clients without one.'),
  address: parsedText(addressRule, (text) => {
    const network = networkOf(text.trim())
    if (network === undefined) throw new Error(addressRule)
    return network
  })
    .optional()
    .describe('IP address or range.'),
  tenant: z
    .string()
    .refine((text) => text === '' || isTenantName(text), `must be ${tenantNameRule}`)
    .optional()
    .describe('Only clients of this tenant. Empty: those without a tenant. Default: all.'),
  fingerprint: parsedText('must be the SHA-256 fingerprint of a certificate', parseFingerprint)
    .optional()
    .describe('SHA-256 fingerprint of a certificate, with or without colons, or as printed by OpenSSL.'),
}
const text = z.string().optional()
const shownTarget = { client: text, user: text, address: text, tenant: text }

const ban = z.object({
  ...shownTarget,
  fingerprint: text.describe("A certificate's SHA-256 fingerprint: 64 lowercase hexadecimal digits."),
  reason: z.string(),
  createdAt: z.string(),
  expiresAt: text.describe('Absent: never.'),
  automatic: z.boolean().describe('Added automatically because of a reconnect loop.'),
})
export type BanItem = Infer<typeof ban>

const loop = z.object({
  ...shownTarget,
  node: z.string(),
  connections: int.describe('Since the loop began.'),
  lastAt: z.string(),
  remote: z.string().describe('Address and port of the last connection.'),
  reason: z.string().describe('Why the last connection ended.'),
  banned: z.boolean(),
})
export type LoopItem = Infer<typeof loop>

export const banContract = contractOf(paths.bans, () => ({
  list: {
    scope: 'read',
    summary: 'Lists active bans, newest first',
    query: pageQuery.extend({
      search: z.string().default('').describe('Substring of a name, an address, a fingerprint or the reason.'),
    }),
    answer: pageSchema(ban),
  },
  add: {
    scope: 'operate',
    summary: 'Bans the clients that match all given fields, on all nodes; extends a ban with the same fields',
    body: z
      .strictObject({
        ...target,
        reason: z
          .string()
          .max(500, 'exceeds 500 characters')
          .optional()
          .describe('For operators only; never sent to clients. Default: that of the existing ban.'),
        seconds: wholeNumber(1, 36_500 * 86_400)
          .optional()
          .describe('Duration. Without it or `expiresAt`, the ban is permanent.'),
        expiresAt: requestedTime.optional(),
        literal: z
          .boolean()
          .default(false)
          .describe('Accept `client` or `user` as it is, although it contains `*` or only spaces.'),
        force: z
          .boolean()
          .optional()
          .describe(
            'Add the ban although it shortens an existing one, or locks out the caller. Otherwise the request fails with 409.',
          ),
        dryRun: z.boolean().optional().describe('Only return the ban and its `warnings`.'),
      })
      .superRefine((given, context) => {
        if (given.literal) return
        const [starred, blank] = [fieldWithStar(given), blankField(given)]
        if (starred) context.addIssue({ code: 'custom', path: [starred], message: noWildcard })
        if (blank) context.addIssue({ code: 'custom', path: [blank], message: 'must not consist only of spaces' })
      }),
    answer: ban.extend({
      note: z.string().describe('What the ban withdraws, and what remains.'),
      warnings: z.array(z.string()).optional().describe('Why the ban requires `force`.'),
      delayedMessages: int
        .optional()
        .describe('Delayed messages that it withdraws. Not counted for a ban with an address or a fingerprint.'),
    }),
  },
  delete: {
    scope: 'operate',
    summary: 'Removes the bans that have the given fields',
    body: z.strictObject({
      ...target,
      exact: z.boolean().default(false).describe('Match only the ban that has no other fields.'),
      dryRun: z.boolean().optional().describe('Only count the matches.'),
    }),
    answer: z.object({ removed: int }),
  },
  loops: listOf({
    scope: 'read',
    summary: 'Lists clients caught in a reconnect loop in the last ten minutes, most connections first',
    query: {},
    item: loop,
  }),
}))
