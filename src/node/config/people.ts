import { z } from 'zod'
import type { AdminProxy } from '../../base/platform/net/trusted-proxies.ts'
import { isName, maxNameChars } from '../../clients/access/identity.ts'
import { deviceLimitFields, type GroupAccess, limitIn, reportedFault } from '../../admin/api/device-limit.ts'
import { tokenScopes } from '../../admin/api/scopes.ts'
import type { DevicesConfig } from './devices.ts'
import type { ParsedFile } from './file.ts'
import { isHeader } from './http-headers.ts'
import { proxyAddresses } from './listener-schema.ts'
import type { Problem } from './problem.ts'
import { mapErrors, object, oneOf } from './schema-parts.ts'

/** Who may use the admin API and the dashboard without a token. */
export interface PeopleConfig {
  readonly groups: ReadonlyMap<string, GroupAccess>
  readonly proxy?: AdminProxy | undefined
}

export const scopeSchema = oneOf(tokenScopes)

const groupScope = scopeSchema.describe('Scope granted to the users in this group.')
const groupEntry = z.union(
  [groupScope, object({ scope: groupScope, ...deviceLimitFields }, 'a map')],
  `must be ${tokenScopes.join(', ')}, or a map such as { scope: read, where: customer=acme }`,
)

const groupErrors = mapErrors(
  `a name of 1 to ${maxNameChars} characters without control characters`,
  'a map from groups to scopes, such as { admins: admin }',
)

const headerShape = 'must be an HTTP header name'
const header = z.string(headerShape).refine((name) => isHeader(name, ''), headerShape)

export const peopleKeys = {
  groups: z
    .record(z.string().refine(isName), groupEntry, groupErrors)
    .describe(
      "Groups whose users may log in to the dashboard and the REST API, each with its scope, or with a map that also limits it to some devices. A user's " +
        'highest scope applies. Default: none.',
    ),
  proxy: object(
    {
      addresses: proxyAddresses.describe('Addresses and networks of the proxies whose `X-Forwarded-For` is trusted.'),
      userHeader: header
        .optional()
        .describe(
          'Header that contains the user name, such as `X-Forwarded-User`. It turns on single sign-on: anyone who connects from ' +
            '`addresses` can act as any user, so the proxy must set or remove this header and `groupsHeader` in every request.',
        ),
      groupsHeader: header
        .optional()
        .describe("Header that contains the user's groups, such as `X-Forwarded-Groups`. Required with `userHeader`."),
      groupsSeparator: z
        .enum([',', '|'], 'must be "," or "|", in quotes')
        .optional()
        .describe(
          'Character that separates the groups. Default: a vertical bar in `X-authentik-groups`, and otherwise a comma.',
        ),
    },
    'a map with addresses',
  )
    .refine(({ userHeader, groupsHeader, groupsSeparator }) => userHeader ?? !(groupsHeader ?? groupsSeparator), {
      path: ['userHeader'],
      error: 'groups are read only with single sign-on. To turn that on, add: userHeader: X-Forwarded-User',
      when: ({ issues }) => issues.length === 0,
    })
    // A proxy passes on the headers that it does not set, so a default would let browsers choose their groups.
    .refine(({ userHeader, groupsHeader }) => userHeader === undefined || groupsHeader !== undefined, {
      path: ['userHeader'],
      error:
        'needs groupsHeader, the header in which the proxy sends groups. For oauth2-proxy, add: groupsHeader: X-Forwarded-Groups',
      when: ({ issues }) => issues.length === 0,
    })
    .describe("Reverse proxy that forwards each browser's address and, with `userHeader`, authenticates people."),
}

/** Undefined: the file has neither key. Adds mistakes to `problems`. */
export function peopleOf(
  file: ParsedFile | undefined,
  devices: DevicesConfig | undefined,
  problems: Problem[],
): PeopleConfig | undefined {
  const { groups, proxy } = file?.values.admin ?? {}
  if (!groups && !proxy) return undefined
  const groupsHeader = proxy?.groupsHeader?.toLowerCase()
  const entries = Object.entries(groups ?? {}).map(([name, entry]) => {
    const access: GroupAccess =
      typeof entry === 'string' ? { scope: entry } : { scope: entry.scope, limit: limitIn(entry) }
    const message = limitFault(access, devices)
    if (message !== undefined) problems.push({ ...file!.where(['admin', 'groups', name]), message })
    return [name, access] as const
  })
  return {
    groups: new Map(entries),
    proxy: proxy && {
      addresses: proxy.addresses,
      userHeader: proxy.userHeader?.toLowerCase(),
      groupsHeader,
      groupsSeparator: proxy.groupsSeparator ?? (groupsHeader === 'x-authentik-groups' ? '|' : ','),
    },
  }
}

function limitFault({ scope, limit }: GroupAccess, devices: DevicesConfig | undefined): string | undefined {
  if (limit === undefined) return undefined
  if (scope === 'metrics' || scope === 'admin') return 'a limit requires the scope read, inspect, command or operate'
  return reportedFault(limit, (attribute) => devices?.attributes.some(({ name }) => name === attribute) === true)
}
