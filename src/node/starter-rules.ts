import { ruleId, type StoredRule } from '../clients/access/stored-access.ts'
import type { Hooks } from '../clients/connections/hooks.ts'
import type { FleetBroker } from '../fleet/fleet-broker.ts'
import { textCodec } from '../store/tables/codecs.ts'
import type { Config } from './config/config.ts'
import { firstUserGroup } from './config/first-user.ts'
import { allowAllLine, authorizes } from './config/open-access.ts'
import { ConfigError } from './config/problem.ts'
import { configuresRules } from './config/rule-sources.ts'
import type { Sequence, Wait } from './sequence.ts'

const maxAnnouncementMs = 10_000

const administrators = { groups: ['admins', firstUserGroup] }

/** The rules that `godwit init` writes, which also name the first user. */
export const starterRules: readonly StoredRule[] = [
  {
    effect: 'allow',
    who: administrators,
    actions: ['publish', 'retain', 'will', 'subscribe', 'receive', 'shared'],
    topics: ['#', '$queue/#', '$stream/#', '$amqp/#'],
  },
  {
    effect: 'allow',
    who: administrators,
    actions: ['subscribe', 'receive', 'shared'],
    topics: ['$SYS/#', '$dlq/#', '$events/#', '$sparkplug/#'],
  },
  {
    effect: 'allow',
    who: { everybody: true },
    actions: ['publish', 'retain', 'will', 'subscribe', 'receive'],
    topics: ['devices/%u/#'],
  },
]

/**
 * Stores `starterRules` in a new installation whose configuration has no rules, if it says `permissions: stored` or has only a first
 * user. An existing installation never gets them, because its clients use other topics.
 * Call it when the node has the state of the other nodes, and before the first user is added.
 * @param isCaughtUp false: another node may have state that this one lacks
 * @throws ConfigError if `permissions: stored` would deny everything to the clients of an existing installation
 */
export function* addStarterRules(config: Config, hooks: Hooks, broker: FleetBroker, isCaughtUp: boolean): Sequence {
  const { permissions, allowsAll, firstUser, auth, file } = config
  const { collections, host, releases } = broker.parts
  const rules = collections.of<StoredRule>('stored-rules')
  if (rules.rows.size > 0 || allowsAll || permissions?.length) return
  if (configuresRules({ ...config, permissions: undefined })) return
  const hasOnlyFirstUser = firstUser !== undefined && auth?.order.length === 0 && !authorizes(hooks)
  if (!permissions && !hasOnlyFirstUser) return
  if (releases.olderNodes().length > 0) yield untilReleasesAreKnown(broker)
  // Another node may have added them meanwhile.
  if (rules.rows.size > 0) return
  if (isCaughtUp && releases.olderNodes().length === 0 && isUnused(broker)) {
    for (const rule of starterRules) rules.setInitial(ruleId(rule), rule)
    return host.log.info(
      {},
      'added ACL rules: the groups admins and first-user may use all topics, and other users those under devices/NAME',
    )
  }
  if (!permissions)
    return host.log.warn({}, 'there are no ACL rules, so every user may use every topic; see "permissions"')
  const message =
    'is "stored", but this installation has never had a stored rule, so its clients would be denied everything. List rules for ' +
    `them under "permissions" instead. To allow everything, $ topics included, write${file ? ` in ${file.name}` : ''}: ${allowAllLine}`
  throw new ConfigError([{ source: 'permissions', message }])
}

/** Nodes that start together count as older ones until their announcements arrive. */
function untilReleasesAreKnown({ parts: { clock, releases } }: FleetBroker): Wait {
  const endMs = clock.now() + maxAnnouncementMs
  return (done) => {
    const stop = clock.every(100, () => {
      if (releases.olderNodes().length > 0 && clock.now() < endMs) return
      stop()
      done()
    })
  }
}

/** Whether nothing shows that a client has connected, or that a user was added. */
function isUnused({ parts }: FleetBroker): boolean {
  const { sessions, retained, collections, store } = parts
  const sizes = [
    sessions.size,
    collections.of('stored-users').rows.size,
    collections.of('known-devices').size,
    store.table('devices', textCodec).size,
  ]
  // The broker's own $SYS messages are retained too, but not stored.
  return sizes.every((size) => size === 0) && retained.persistentTopics().next().done === true
}
