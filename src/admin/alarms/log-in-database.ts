import { type SqlFault, sqlFaultText } from '../../clients/access/login/sql-database.ts'
import type { AlarmCause } from './alarm.ts'

export function logInDatabaseAlarms(fault: SqlFault | undefined): AlarmCause[] {
  if (fault === undefined) return []
  const isDown = fault.key === undefined
  return [
    {
      alarm: 'log-in-database',
      reason: isDown ? 'unreachable' : 'query',
      text: `${sqlFaultText(fault)}; only database users that authenticated within the last day, and since this node started, can connect`,
      remedy: isDown
        ? 'start the database, or check the network and auth.sql.url; the broker recovers automatically'
        : 'fix the query or the database grants; test them with godwit users check NAME',
    },
  ]
}
