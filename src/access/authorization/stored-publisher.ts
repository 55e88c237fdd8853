import { hostOf } from '../address.ts'
import type { BanTarget } from '../bans/bans.ts'
import { MqttError, Reason } from '../../message/reason.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import { anonymous, ownerOf } from '../../store/quotas.ts'
import { remedies } from '../../message/remedies.ts'

/** Who has sent a delayed or half message. Stored with it as JSON, so that its permissions can be checked when it is published. */
export interface StoredPublisher {
  /** The session key. */
  readonly client: string
  readonly username: string | undefined
  /** See `Accounts`. */
  readonly account?: string | undefined
  /** Empty for a will, as hooks get it. */
  readonly remote: string
  /** The address of the connection that has left the will. */
  readonly willRemote?: string | undefined
  /** See `PastBans.leftMs`. Undefined: it was stored before format 7. */
  readonly leftMs?: number | undefined
  readonly version: 3 | 4 | 5
  /** `file`: the user is in a users or password file, and must still be there. Undefined: the client counts as anonymous. */
  readonly verifiedBy?: 'file' | 'other' | undefined
  /** The name of the log-in settings of its listener, if the listener has its own rules. */
  readonly authName?: string | undefined
  /** The groups of a user who is in no file. */
  readonly groups?: readonly string[] | undefined
  /** The actions that the rules of its token allowed on the topic; undefined: it had no rules of its own. */
  readonly granted?: number | undefined
}

/** Who has left a will or a stored message. */
export type LeftBy = Pick<StoredPublisher, 'client' | 'username' | 'account' | 'remote' | 'willRemote' | 'leftMs'>

/** What a ban is compared with. */
export function banFactsOf({ client, username = '', remote, willRemote = remote }: LeftBy): BanTarget {
  return { client: clientIdOf(client), user: username, address: hostOf(willRemote), tenant: tenantOf(client) ?? '' }
}

export const userDeleted = new MqttError(Reason.notAuthorized, 'godwit', 'its user was deleted', {
  remedy: remedies.userSettings,
})

/** Whether a stored message may be published. `unknown`: a hook did not answer, so it is asked again later. */
export type PublishVerdict = 'allowed' | 'refused' | 'unknown'

/** Undefined: an operator has stored the message, or its format had no publishers. */
export function parsePublisher(text: string | undefined): StoredPublisher | undefined {
  return text ? (JSON.parse(text) as StoredPublisher) : undefined
}

/** Whose share of a quota the message uses. */
export function ownerOfPublisher(publisher: StoredPublisher | undefined): string {
  return publisher ? ownerOf(tenantOf(publisher.client), publisher.verifiedBy && publisher.username) : anonymous
}
