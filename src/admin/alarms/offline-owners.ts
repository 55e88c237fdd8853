import type { OfflineOwners } from '../../broker/publish/shared-backlogs/shared-backlogs.ts'
import { groupNameOf } from '../../routing/shared-strategy.ts'
import { type AlarmCause, clientNames, namesText, shortened } from './alarm.ts'
import { plural } from '../../base/util/quantities.ts'

/** One alarm for each offline member of a group with a hash strategy, because no other member takes its messages. */
export function* offlineOwnerAlarms(groups: Iterable<OfflineOwners>): Generator<AlarmCause> {
  for (const { group, sessions } of groups)
    for (const { clientId, pending } of sessions) {
      const names = { ...clientNames(clientId), group: shortened(groupNameOf(group)) }
      yield {
        alarm: 'owner-offline',
        names,
        text: `${namesText(names)} is offline with ${plural(pending, 'message')} waiting, which its hash strategy gives to no other member`,
        remedy: ({ client }) =>
          'start the worker with the same client ID; if it will not return, delete its session to pass its messages ' +
          `to the other members (godwit sessions rm ${client})`,
      }
    }
}
