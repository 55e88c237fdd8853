import type { ClientFacts } from '../../../clients/connections/client.ts'
import type { ErrorCode } from '../wire/errors.ts'

/** A way to assign partitions, with the input of one member for it. */
export interface Protocol {
  readonly name: string
  readonly metadata: Uint8Array
}

/** Who sends a request. A member id is valid only for the user who has got it. */
export interface MemberClaim {
  readonly owner: string
  /** Empty: it has none yet. */
  readonly memberId: string
  /** Names a static member, which keeps its partitions across a restart. */
  readonly instanceId: string | null
}

export interface JoinRequest extends MemberClaim {
  readonly group: string
  readonly client: ClientFacts
  /** As the client has sent it. */
  readonly clientId: string
  readonly host: string
  readonly sessionMs: number
  readonly rebalanceMs: number
  readonly protocolType: string
  /** The preferred one first. */
  readonly protocols: readonly Protocol[]
  readonly topics: readonly string[]
  readonly isRevoked: () => boolean
}

export interface Joined {
  readonly generation: number
  readonly protocol: string
  readonly leader: string
  readonly memberId: string
  /** Only for the leader. */
  readonly members: readonly Member[]
}

export type Answer<T> = (result: T | ErrorCode) => void

export interface Member {
  readonly id: string
  readonly request: JoinRequest
  assignment: Uint8Array
  /** What it uses of its owner's quota, without the assignment. */
  readonly bytes: number
  seenMs: number
  /** Requests that wait for the other members. */
  joined: Answer<Joined> | undefined
  synced: Answer<Uint8Array> | undefined
}

export const noBytes = new Uint8Array(0)
export const consumerProtocol = 'consumer'

/** With its group and a waiting request. */
const memberSize = 6000
const entrySize = 300

export function sizeOfMember(request: JoinRequest): number {
  const { group, client, clientId, instanceId, protocolType, protocols, topics } = request
  const ids = [group, client.clientId, clientId, instanceId ?? '']
  const texts = [...ids, protocolType, ...topics, ...protocols.map(({ name }) => name)]
  const textBytes = texts.reduce((sum, text) => sum + entrySize + 2 * text.length, 0)
  return protocols.reduce((sum, { metadata }) => sum + metadata.length, memberSize + textBytes)
}

export function metadataOf({ protocols }: JoinRequest, protocol: string): Uint8Array | undefined {
  return protocols.find(({ name }) => name === protocol)?.metadata
}

const maxTopics = 10_000

/** The topics in the metadata of a consumer: version i16 · count i32 · (length i16 · name)… Undefined: it has another form. */
export function subscribedTopics(protocols: readonly Protocol[]): string[] | undefined {
  const topics = new Set<string>()
  for (const { metadata } of protocols) {
    const bytes = Buffer.from(metadata.buffer, metadata.byteOffset, metadata.length)
    if (bytes.length < 6 || bytes.readInt32BE(2) > maxTopics) return undefined
    for (let left = bytes.readInt32BE(2), at = 6; left > 0; left--) {
      const end = at + 2 > bytes.length ? Infinity : at + 2 + bytes.readUInt16BE(at)
      if (end > bytes.length || topics.add(bytes.toString('utf8', at + 2, end)).size > maxTopics) return undefined
      at = end
    }
  }
  return [...topics].sort()
}
