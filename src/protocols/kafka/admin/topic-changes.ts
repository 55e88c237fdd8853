import { maxPartitions, type StreamDefinition } from '../../../destinations/definition.ts'
import type { HostedDestination } from '../../../destinations/hosted-destination.ts'
import { isKafkaTopic } from '../../../destinations/kafka-topic.ts'
import { isTakenOver } from '../../../destinations/older-formats/kafka-topic-owners.ts'
import { whyFull } from '../../../store/port.ts'
import { userOfOwner } from '../../../base/quotas/quotas.ts'
import type { KafkaContext } from '../api.ts'
import { ErrorCode } from '../wire/errors.ts'
import { type ConfigChange, configWarnings, topicConfigs, withChangedConfigs, withConfigs } from './configs.ts'
import { PartitionLimits } from './limits.ts'
import type { Outcome, TopicCommand, TopicRequest } from './topic-call.ts'
import { TopicReadiness } from './topic-readiness.ts'
import { outcomeUnknown, unlessOutage } from '../../../store/replica-outage.ts'

export type Done = (outcome: Outcome) => void

export function refused(errorCode: ErrorCode, errorMessage: string): Outcome {
  return { errorCode, errorMessage }
}

export function isCreatedBy({ broker }: KafkaContext, { state }: HostedDestination, owner: string): boolean {
  const { definition } = state
  if (!isKafkaTopic(definition) || isTakenOver(state) || state.owner !== owner) return false
  return !broker.parts.accounts.hasEnded(userOfOwner(owner) || undefined, definition.account)
}

const callMs = 15_000
const success: Outcome = { errorCode: ErrorCode.none }
const missing = refused(ErrorCode.unknownTopicOrPartition, 'there is no such stream')
export const existing = refused(ErrorCode.topicAlreadyExists, 'a stream with this name exists')
const unavailable = refused(ErrorCode.requestTimedOut, 'the stream is moving, or its node is not responding: try again')
const configured = refused(
  ErrorCode.policyViolation,
  "the topic is defined in godwit's configuration file: change it there",
)

/** Runs commands that have passed the rules. The node of partition 0 decides about an existing topic, so its changes have one order. */
export class TopicChanges {
  readonly #context: KafkaContext
  readonly #limits: PartitionLimits
  readonly #readiness: TopicReadiness

  constructor(context: KafkaContext) {
    this.#context = context
    this.#limits = new PartitionLimits(context.broker)
    this.#readiness = new TopicReadiness(context)
    context.brokers.onCall = (request, answer) => this.#serve(request, answer)
  }

  run(command: TopicCommand, done: Done): void {
    const { brokers, topics } = this.#context
    if (command.action === 'create') return this.#create(command, done)
    const node = topics.leaderOf(command.base)
    if (node === undefined || node === brokers.self) this.#runHere(command, done)
    else brokers.call(node, command, callMs, (outcome) => done(outcome ?? unavailable))
  }

  #serve(request: TopicRequest, done: Done): void {
    if (request.action === 'await') this.#readiness.whenReady(request, () => done(success))
    else this.#runHere(request, done)
  }

  #runHere(command: Exclude<TopicCommand, { action: 'create' }>, done: Done): void {
    const { broker, topics } = this.#context
    const { destinations, parts } = broker
    const { base, owner } = command
    const hosted = destinations.hosted.get(base)
    if (!hosted) return done(topics.partitionsOf(base).length === 0 ? missing : unavailable)
    const { state } = hosted
    const definition = state.definition as StreamDefinition
    if (command.action === 'describe') {
      const isReadOnly = state.origin !== 'client' || !isKafkaTopic(definition)
      return done({ ...success, configs: topicConfigs(definition, parts.limits, isReadOnly) })
    }
    if (!isCreatedBy(this.#context, hosted, owner))
      return done(refused(ErrorCode.topicAuthorizationFailed, 'a user can change only the topics that it has created'))
    if (state.origin === 'configuration') return done(configured)
    if (!hosted.life.allows('serve')) return done(unavailable)
    if (command.action === 'grow') {
      const refusal = this.#growthRefusal(command, definition.partitions!)
      if (refusal || command.validatesOnly) return done(refusal ?? success)
      destinations.declare(base, { ...definition, partitions: command.count }, 'client', owner)
    } else if (command.action === 'alter') {
      const changed = (command.isIncremental ? withChangedConfigs : withConfigs)(definition, command.configs, parts)
      if (typeof changed === 'string') return done(refused(ErrorCode.invalidConfig, changed))
      if (command.validatesOnly) return done(success)
      destinations.declare(base, changed, 'client', owner)
      this.#warn(command, command.configs)
    } else destinations.partitions.delete(base)
    this.#whenEffective(command, success, done)
  }

  #create(command: TopicCommand & { action: 'create' }, done: Done): void {
    const { broker, topics } = this.#context
    const { destinations, parts } = broker
    const { base, owner, definition, count } = command
    const exists = (): boolean =>
      topics.partitionsOf(base).length > 0 || destinations.pending.filters.some(({ address }) => address === base)
    const check = (): Outcome | undefined => (exists() ? existing : this.#growthRefusal(command, 0))
    const topic: StreamDefinition = { ...definition, partitions: count, incarnation: parts.host.random.below(2 ** 31) }
    const created = { ...success, configs: topicConfigs(topic, parts.limits, false) }
    const early = check()
    if (early || command.validatesOnly) return done(early ?? created)
    destinations.creation.request(base, (why) => {
      const refusal = check()
      if (refusal) return done(refusal)
      if (why !== undefined) {
        const undecided = refused(ErrorCode.requestTimedOut, `the stream cannot be created now: ${why}`)
        // Another node may have won the vote, and is about to create it.
        return this.#readiness.waitFor(exists, () => done(exists() ? existing : undecided))
      }
      destinations.declare(base, topic, 'client', owner)
      this.#warn(
        command,
        Object.entries(topic.kafka?.settings ?? {}).map(([name, value]) => ({ name, value })),
      )
      this.#whenEffective(command, created, done)
    })
  }

  #warn({ base, owner }: TopicCommand, configs: readonly ConfigChange[]): void {
    const { log } = this.#context.broker.parts.host
    for (const warning of configWarnings(configs)) log.warn({ address: base, owner }, warning)
  }

  #growthRefusal({ base, owner, count }: TopicCommand & { count: number }, before: number): Outcome | undefined {
    const { store } = this.#context.broker.parts
    if (count <= before || count > maxPartitions)
      return refused(
        ErrorCode.invalidPartitions,
        `the number of partitions must be above ${before}, and at most ${maxPartitions}`,
      )
    const why = store.full ? whyFull(store) : this.#limits.refusal(base, owner, before, count)
    return why === undefined ? undefined : refused(ErrorCode.policyViolation, why)
  }

  #whenEffective({ action, base, owner }: TopicCommand, outcome: Outcome, done: Done): void {
    const { host, store } = this.#context.broker.parts
    const ready = (): void => done(outcome)
    const then = unlessOutage(store, ready, () => done(refused(ErrorCode.requestTimedOut, outcomeUnknown)))
    host.log.info({ address: base, action, owner }, 'a Kafka client has changed a stream')
    this.#readiness.whenAllReady({ action: 'await', base, isNew: action === 'create' }, then)
  }
}
