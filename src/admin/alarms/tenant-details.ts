import type { PolicySet } from '../../clients/access/authorization/authorization.ts'
import { topicPrefixOf } from '../../destinations/address.ts'
import { alarmKinds, type AlarmKind } from '../api/alarm-kinds.ts'
import type { ReportedAlarm } from './announcements.ts'

/**
 * Alarm events belong to no tenant, and ACL rules decide who receives them. Without rules, any client outside the tenants could, so
 * an event must not show the clients, users and topics of a tenant.
 */
export function withoutTenantDetails(alarm: ReportedAlarm, policySet: PolicySet): ReportedAlarm {
  if (!isAboutTenant(alarm.names) || !allowsEverything(policySet)) return alarm
  return {
    ...alarm,
    names: {},
    text: `${alarmKinds[alarm.alarm as AlarmKind].summary}, in a tenant`,
    remedy: 'see godwit status; events have the details once ACL rules restrict who receives $events/alarm/#',
  }
}

function isAboutTenant({ tenant, source, owner }: ReportedAlarm['names']): boolean {
  if (tenant !== undefined || owner?.includes(' of tenant ')) return true
  return source !== undefined && topicPrefixOf(source) !== undefined
}

function allowsEverything({ policies, byListener, isUnused }: PolicySet): boolean {
  return (policies.length === 0 && !isUnused) || (byListener?.values().some(allowsEverything) ?? false)
}
