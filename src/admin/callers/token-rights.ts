import { limitIn, reportedFault } from '../api/device-limit.ts'
import type { NewToken } from '../api/tokens.ts'
import { enrolledGroupFault } from '../access/enrolment.ts'
import { malformed } from '../http/problem.ts'
import type { LogInWays } from './callers.ts'
import type { TokenRights } from './stored-tokens.ts'

const fields = ['where', 'group', 'tenant', 'groups', 'filters'] as const
const ofDevices = ['where', 'group', 'tenant'] as const

/** The fields that restrict each scope. No route of `metrics` or `admin` can be limited. */
const fieldsOf: Record<NewToken['scope'], readonly (typeof fields)[number][]> = {
  metrics: [],
  read: ofDevices,
  inspect: ofDevices,
  command: ofDevices,
  operate: ofDevices,
  admin: [],
  enrol: ['groups', 'tenant'],
  publish: ['filters', 'tenant'],
}

/** What a new token allows. @throws AdminProblem */
export function rightsOf(request: NewToken, ways: Pick<LogInWays, 'people' | 'isReported'>): TokenRights {
  const { scope, groups, filters, tenant } = request
  const misplaced = fields.find((field) => request[field] !== undefined && !fieldsOf[scope].includes(field))
  if (misplaced) throw malformed(`${misplaced}: cannot be combined with the scope ${scope}`)
  if (scope === 'enrol') {
    if (!groups) throw malformed('groups: is required for the scope enrol')
    const fault = enrolledGroupFault(ways.people, groups)
    if (fault !== undefined) throw malformed(fault)
    return { scope, bounds: { groups: [...new Set(groups)], tenant } }
  }
  if (scope === 'publish') {
    if (!filters) throw malformed('filters: is required for the scope publish')
    return { scope, bounds: { filters, tenant } }
  }
  const limit = limitIn(request)
  const fault = limit && reportedFault(limit, ways.isReported)
  if (fault !== undefined) throw malformed(`where: ${fault}`)
  return { scope, limit }
}
