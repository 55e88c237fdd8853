import { filterCovers } from '../../base/message/filter-cover.ts'
import { AdminProblem } from '../http/problem.ts'

/** What a token with the scope `enrol` or `publish` may write to. */
export interface TokenBounds {
  /** `enrol`: the groups of its users. */
  readonly groups?: readonly string[] | undefined
  /** `publish`: the topics of its messages. */
  readonly filters?: readonly string[] | undefined
  /** Of its users or messages. Undefined: they have none. */
  readonly tenant?: string | undefined
}

const maxTopicChars = 65_535

interface Affiliated {
  readonly groups?: readonly string[] | undefined
  readonly tenant?: string | undefined
}

/** The groups and the tenant of a new user, which default to those of the token. @throws AdminProblem */
export function affiliationWithin(bounds: TokenBounds, user: Affiliated): { groups: string[]; tenant?: string } {
  const { groups: allowed = [] } = bounds
  const { groups = allowed } = user
  // A user without groups would escape their deny rules.
  if (groups.length === 0 || !groups.every((group) => allowed.includes(group)))
    throw outside(`groups: this token creates users only in ${allowed.join(', ')}`)
  return { groups: [...groups], ...tenantWithin(bounds, user.tenant, 'tenant') }
}

/**
 * The messages of a request, whose tenant defaults to that of the token. They are validated later.
 * @throws AdminProblem if the token may not publish one of them
 */
export function messagesWithin(bounds: TokenBounds, messages: readonly unknown[]): unknown[] {
  const { filters = [] } = bounds
  return messages.map((message, index) => {
    const { topic, tenant } = Object(message) as Record<string, unknown>
    if (typeof topic !== 'string') return message
    // The length comes first, because each filter splits the topic.
    if (topic.length > maxTopicChars || !filters.some((filter) => filterCovers(filter, topic)))
      throw outside(`messages.${index}.topic: this token publishes only to ${filters.join(', ')}`)
    return { ...(message as object), ...tenantWithin(bounds, tenant, `messages.${index}.tenant`) }
  })
}

function tenantWithin({ tenant }: TokenBounds, given: unknown, field: string): { tenant?: string } {
  if (given === undefined || given === tenant) return tenant === undefined ? {} : { tenant }
  throw outside(`${field}: this token ${tenant === undefined ? 'has no tenant' : `belongs to the tenant ${tenant}`}`)
}

function outside(detail: string): AdminProblem {
  return new AdminProblem(403, 'scope', detail)
}
