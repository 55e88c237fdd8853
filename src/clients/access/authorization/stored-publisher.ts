import { hostOf } from '../../connections/address.ts'
import type { BanTarget } from '../bans/bans.ts'
import { noPublisher, publisherFactNames, type PublisherFacts, publisherFactsIn } from '../../../base/message/origin.ts'
import { MqttError, Reason } from '../../../base/message/reason.ts'
import { clientIdOf, tenantOf } from '../../../sessions/client-key.ts'
import { anonymous, ownerOf } from '../../../base/quotas/quotas.ts'
import { remedies } from '../../../base/message/remedies.ts'
import {
  anything,
  array,
  checkedJson,
  number,
  objectWith,
  oneOf,
  optional,
  record,
  type Shape,
  string,
  type TypeOf,
} from '../../../coordination/port/wire/shapes.ts'

/** Each fact has the type of its default. The JSON of an older node lacks the newer facts. */
const factsShape: Shape<PublisherFacts> = {
  fault(facts) {
    if (record(anything).fault(facts) !== undefined) return ''
    const wrong = publisherFactNames.find(
      (name) => typeof (Reflect.get(facts as object, name) ?? noPublisher[name]) !== typeof noPublisher[name],
    )
    return wrong && `.${wrong}`
  },
}

/**
 * Who has sent a delayed or half message, stored with the message as JSON. `facts` becomes the origin of the message. The other
 * fields serve to check the permissions when the message is published.
 */
export type StoredPublisher = TypeOf<typeof publisherShape>
const publisherShape = objectWith({
  /** Undefined: the message was stored before format 11. */
  facts: optional(factsShape),
  /** The session key. */
  client: string,
  username: optional(string),
  /** See `Accounts`. */
  account: optional(string),
  /** Empty for a will, as hooks get it. */
  remote: string,
  /** The address of the connection that has left the will. */
  willRemote: optional(string),
  /** Of the certificate of the connection. */
  fingerprint: optional(string),
  /** See `PastBans.leftMs`. Undefined: the message was stored before format 7. */
  leftMs: optional(number),
  version: oneOf(3, 4, 5),
  /** `file`: the user is in a users or password file, and must still be there. Undefined: the client counts as anonymous. */
  verifiedBy: optional(oneOf('file', 'other')),
  /** The name of the log-in settings of its listener, if the listener has its own rules. */
  authName: optional(string),
  /** The groups of a user who is in no file. */
  groups: optional(array(string)),
  /** The actions that the rules of its token allowed on the topic; undefined: it had no rules of its own. */
  granted: optional(number),
})

/** Who has left a will or a stored message. */
export type LeftBy = Pick<
  StoredPublisher,
  'facts' | 'client' | 'username' | 'account' | 'remote' | 'willRemote' | 'fingerprint' | 'leftMs'
>

/** The facts of the connection that has left a message. Without stored facts, only the client id and the user are known. */
export function publisherFactsOf({ facts, client, username = '' }: LeftBy): PublisherFacts {
  return facts ? publisherFactsIn(facts) : { ...noPublisher, client: clientIdOf(client), user: username }
}

/** What a ban is compared with. */
export function banFactsOf({ client, username = '', remote, willRemote = remote, fingerprint }: LeftBy): BanTarget {
  const tenant = tenantOf(client) ?? ''
  return { client: clientIdOf(client), user: username, address: hostOf(willRemote), tenant, fingerprint }
}

export const userDeleted = new MqttError(Reason.notAuthorized, 'godwit', 'its user was deleted', {
  remedy: remedies.userSettings,
})

/** Whether a stored message may be published. `unknown`: the node cannot decide yet, so it is asked again later. */
export type PublishVerdict = 'allowed' | 'refused' | 'unknown'

/** For a text in the store. Undefined: an operator has stored the message, or its format had no publishers. */
export function parsePublisher(text: string | undefined): StoredPublisher | undefined {
  return text ? (JSON.parse(text) as StoredPublisher) : undefined
}

/** As `parsePublisher`, for a text from another node. Call it before the text is stored. @throws CorruptRecordError */
export function checkedPublisher(text: string | undefined): StoredPublisher | undefined {
  return text ? checkedJson(publisherShape, text) : undefined
}

/** Whose share of a quota the message uses. */
export function ownerOfPublisher(publisher: StoredPublisher | undefined): string {
  return publisher ? ownerOf(tenantOf(publisher.client), publisher.verifiedBy && publisher.username) : anonymous
}
