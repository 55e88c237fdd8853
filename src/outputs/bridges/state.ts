import type { Message } from '../../base/message/message.ts'
import { checksum } from '../../base/platform/files/checksum.ts'

/** The keys in the `OutputState` of a bridge. */
export const BridgeKey = {
  /** The end of its default client id, and its `LoopTag`. */
  id: 'id',
  /** Replaces `id` in the default client id, because a copy of the data directory uses that one. */
  cloneId: 'clone-id',
  /** The filters that the remote session may have. */
  subscribed: 'subscribed',
  /** The filters that a SUBACK has granted. Earlier releases have not stored them. */
  granted: 'granted',
  /** The latest changes of `in` to overlapping filters, see `FilterChanges`. */
  filterChanges: 'filter-changes',
  /** The last message of such a change, until its second copy comes. */
  firstCopy: 'first-copy',
  /** `CopiedFilters` */
  retained: 'retained',
  /** `CopyBasis` */
  copyBasis: 'copy-basis',
  /** True: the remote broker may have lost its data, so missing retained messages of `both` are sent to it, and not deleted here. */
  restores: 'restores',
  /** True: since then, the remote broker has lacked retained messages of `in`. They stay here, so no missing one is deleted. */
  keeps: 'keeps',
  /** Whether, in spite of the bridge flag, a subscription gets the retained messages that the bridge has sent. Undefined: not known. */
  showsOwn: 'shows-own',
  /** With a number: some topics of `ExportedTopics`. */
  exported: 'exported/',
  /** With a number: some topics of `UrlCopies`. */
  copies: 'copies/',
  /** The current and previous entries of `in`, the latest first. */
  inRules: 'in-rules',
  /** `Rewind` */
  rewind: 'rewind',
  /** With a packet id: the `incomingChecksum` of a QoS 2 message that waits for PUBREL. */
  incoming: 'in/',
  /** With a packet id: an outgoing QoS 2 message, see `RemotePacketIds`. */
  outgoing: 'out/',
  /** With the fingerprint of a topic: see `DeliveredPayloads`. */
  delivered: 'delivered/',
  /** With an offset: a message whose echo waits in the remote session, see `Echoes`. */
  echo: 'echo/',
  /** True: with plain MQTT 3.1.1, the retained messages of a subscription may still wait in the remote session. */
  replaying: 'replaying',
  /** `RemoteSession` */
  session: 'session',
  /** `LeftBirths` of Sparkplug, while there is no connection. */
  births: 'births',
} as const

/** The filters whose retained messages were added to a buffer. */
export interface CopiedFilters {
  readonly stream: string
  readonly filters: readonly string[]
}

/** The remote broker has all retained messages of `out` while these stay the same. */
export interface CopyBasis {
  readonly url: string
  /** As in `SourceFigures`. */
  readonly dropped: number
}

/** The messages before `end` are sent again on purpose. */
export interface Rewind {
  readonly stream: string
  readonly generation: number
  readonly end: number
}

export function incomingChecksum({ topic, source, payloadStart, payloadEnd }: Message): number {
  return checksum(source, payloadStart, payloadEnd, checksum(topic.bytes, 0, topic.bytes.length, 0))
}
