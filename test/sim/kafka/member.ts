import assert from 'node:assert/strict'
import {
  findCoordinator,
  heartbeat,
  joinGroup,
  leaveGroup,
  syncGroup,
} from '../../../src/protocols/kafka/groups/membership.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { subscription } from '../../protocols/kafka/support/subscription.ts'
import { type AnyEnvironment, SimulatedClient, type Steps, topic } from './client.ts'

export const group = 'g'
export const mustJoin: readonly number[] = [
  ErrorCode.notCoordinator,
  ErrorCode.unknownMemberId,
  ErrorCode.illegalGeneration,
  ErrorCode.rebalanceInProgress,
]
export const retriable: readonly number[] = [
  ErrorCode.coordinatorLoadInProgress,
  ErrorCode.notLeaderOrFollower,
  ErrorCode.unknownTopicOrPartition,
]

/** @param positions by partition; empty after each rebalance */
export type Consume = (member: GroupMember, index: number, positions: Map<number, number>) => Steps

/** Consumes the partitions that the group gives it. Now and then it leaves, restarts or stalls. */
export class GroupMember {
  readonly #environment: AnyEnvironment
  readonly client: SimulatedClient
  readonly claim: { group: string; memberId: string; generation: number; instanceId: string | null }
  coordinator: string | undefined = undefined
  #isAssigned = false

  constructor(environment: AnyEnvironment, instanceId: string | null) {
    this.#environment = environment
    this.client = new SimulatedClient(environment)
    this.claim = { group, memberId: '', generation: -1, instanceId }
  }

  *run(consume: Consume, maxPauseMs = 1000): Steps {
    const { random } = this.#environment
    for (;;) {
      yield random.below(200)
      const partitions = yield* this.#join()
      const positions = new Map<number, number>()
      while (this.#isAssigned) {
        yield random.below(random.pick([50, maxPauseMs]))
        if (partitions.length > 0) yield* consume(this, random.pick(partitions), positions)
        this.accepts(yield* this.client.call(this.coordinator, heartbeat, this.claim))
        if (this.#environment.isEnding || !random.chance(0.01)) continue
        if (random.chance(0.5)) yield* this.client.call(this.coordinator, leaveGroup, { group, members: [this.claim] })
        this.accepts({ errorCode: ErrorCode.unknownMemberId })
      }
    }
  }

  /** @returns its partitions */
  *#join(): Steps<number[]> {
    const client = this.client
    this.coordinator = yield* coordinatorOf(client)
    const joined = yield* client.call(this.coordinator, joinGroup, {
      ...this.claim,
      ...subscription(topic),
      sessionMs: 5000,
    })
    if (!this.accepts(joined)) return []
    const { memberId, generation, members } = joined
    Object.assign(this.claim, { memberId, generation })
    const all = Array.from({ length: this.#environment.history.partitions }, (_, index) => index)
    const assignments = members.map((member, at) => ({
      memberId: member.memberId,
      assignment: Uint8Array.from(all.filter((index) => (index + generation) % members.length === at)),
    }))
    const synced = yield* client.call(this.coordinator, syncGroup, { ...this.claim, assignments })
    this.#isAssigned = this.accepts(synced)
    return [...(synced?.assignment ?? [])]
  }

  accepts<T extends { readonly errorCode: number }>(response: T | undefined): response is T {
    const errorCode = response?.errorCode ?? ErrorCode.notCoordinator
    if (errorCode === ErrorCode.none || retriable.includes(errorCode)) return errorCode === ErrorCode.none
    assert(mustJoin.includes(errorCode), `a member has got the fatal error ${errorCode} from ${this.coordinator}`)
    if (errorCode === ErrorCode.unknownMemberId) this.claim.memberId = ''
    return (this.#isAssigned = false)
  }
}

export function* coordinatorOf(client: SimulatedClient): Steps<string | undefined> {
  return (yield* client.call(client.anyNode, findCoordinator, { keys: [group] }))?.coordinators[0]!.host
}
