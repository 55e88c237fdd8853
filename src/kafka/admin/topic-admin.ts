import { checkClient } from '../../connections/peer.ts'
import { shownAddress } from '../../destinations/address.ts'
import { type Call, type Handler, handler, type KafkaContext, type KafkaService, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { topicError, visibleName } from '../metadata.ts'
import { ErrorCode } from '../wire/errors.ts'
import { uuid } from '../wire/fields.ts'
import { createPartitions, createTopics, deleteTopics, describeConfigs } from './apis.ts'
import { brokerConfigs, definitionFrom } from './configs.ts'
import { authorizeChange } from './permissions.ts'
import { type Done, type Outcome, refused, TopicChanges, type TopicCommand } from './topic-changes.ts'

const Resource = { topic: 2, broker: 4 } as const
const maxEntries = 1000
const tooMany = refused(ErrorCode.invalidRequest, `a request can have ${maxEntries} entries`)
const noAssignments = refused(ErrorCode.invalidReplicaAssignment, 'the cluster selects the nodes')
const oneReplica = refused(ErrorCode.invalidReplicationFactor, 'each partition is on one node: use the factor 1')

/** Checks the requests that create, change, delete and describe topics. */
export class TopicAdmin implements KafkaService {
  readonly handlers: readonly Handler[] = [
    handler(createTopics, (request, call) => this.#create(request, call)),
    handler(createPartitions, (request, call) => this.#grow(request, call)),
    handler(deleteTopics, (request, call) => this.#delete(request, call)),
    handler(describeConfigs, (request, call) => this.#describe(request, call)),
  ]
  readonly #context: KafkaContext
  readonly #changes: TopicChanges

  constructor(context: KafkaContext) {
    this.#context = context
    this.#changes = new TopicChanges(context)
  }

  #create(
    { topics, validatesOnly }: RequestOf<typeof createTopics>,
    { peer, respond }: Call<typeof createTopics>,
  ): void {
    const asked = topics.map((topic) => (topic.partitions === -1 ? { ...topic, partitions: 1 } : topic))
    this.#each(
      peer,
      asked,
      ({ name, partitions: count, replicationFactor, assignments, configs }, done) => {
        const definition = definitionFrom(configs, this.#context.broker.parts.limits)
        if (typeof definition === 'string') return done(refused(ErrorCode.invalidConfig, definition))
        if (name === '.' || name === '..') return done(refused(ErrorCode.invalidTopic, 'a name cannot be . or ..'))
        if (assignments.length > 0) return done(noAssignments)
        if (Math.abs(replicationFactor) !== 1) return done(oneReplica)
        authorizeChange(this.#context, peer, name, done, (base, owner) =>
          this.#change(
            peer,
            {
              action: 'create',
              base,
              owner,
              count,
              definition: { ...definition, account: peer.session!.account },
              validatesOnly,
            },
            done,
          ),
        )
      },
      (results) =>
        respond({
          topics: results.map(([{ name, partitions }, outcome]) => ({
            name,
            ...outcome,
            ...(outcome.errorCode === ErrorCode.none && {
              id: this.#context.topics.idOf(peer, name),
              partitions,
              replicationFactor: 1,
            }),
          })),
        }),
    )
  }

  #grow(
    { topics, validatesOnly }: RequestOf<typeof createPartitions>,
    { peer, respond }: Call<typeof createPartitions>,
  ): void {
    this.#each(
      peer,
      topics,
      ({ name, count, assignments }, done) => {
        if (assignments?.length) return done(noAssignments)
        authorizeChange(this.#context, peer, name, done, (base, owner) =>
          this.#change(peer, { action: 'grow', base, owner, count, validatesOnly }, done),
        )
      },
      (results) => respond({ topics: results.map(([{ name }, outcome]) => ({ name, ...outcome })) }),
    )
  }

  #delete({ topics, names }: RequestOf<typeof deleteTopics>, { peer, respond }: Call<typeof deleteTopics>): void {
    this.#each(
      peer,
      [...topics, ...names.map((name) => ({ name, id: uuid.fallback }))],
      (topic, done) => {
        const name = topic.name ?? visibleName(this.#context, peer, topic.id)
        if (name === undefined) return done({ errorCode: ErrorCode.unknownTopicId })
        authorizeChange(this.#context, peer, name, done, (base, owner) =>
          this.#change(peer, { action: 'delete', base, owner }, done),
        )
      },
      (results) => respond({ topics: results.map(([topic, outcome]) => ({ ...topic, ...outcome })) }),
    )
  }

  #describe({ resources }: RequestOf<typeof describeConfigs>, { peer, respond }: Call<typeof describeConfigs>): void {
    const { broker, topics } = this.#context
    this.#each(
      peer,
      resources,
      ({ type, name }, done) => {
        if (type === Resource.broker)
          return done({ errorCode: ErrorCode.none, configs: brokerConfigs(broker.parts.limits) })
        const errorCode = type === Resource.topic ? topicError(this.#context, peer, name) : ErrorCode.invalidRequest
        if (errorCode !== ErrorCode.none) return done({ errorCode })
        this.#changes.run({ action: 'describe', base: topics.baseOf(peer, name)!, owner: peer.session!.owner }, done)
      },
      (results) =>
        respond({
          resources: results.map(([{ type, name, keys }, outcome]) => ({
            type,
            name,
            ...outcome,
            configs: outcome.configs?.filter((entry) => !keys?.length || keys.includes(entry.name)),
          })),
        }),
    )
  }

  #change(peer: KafkaConnection, command: TopicCommand, done: Done): void {
    const { audit } = this.#context.broker.parts
    const { action, base, validatesOnly } = command
    this.#changes.run(command, (outcome) => {
      const { errorCode, errorMessage = '' } = outcome
      if (errorCode === ErrorCode.topicAuthorizationFailed)
        audit.refused(peer, action, shownAddress(base), errorMessage)
      else if (errorCode === ErrorCode.none && !validatesOnly) audit.changedStream(peer, action, shownAddress(base))
      done(outcome)
    })
  }

  /** Handles one entry in each turn, so that other clients do not wait. */
  #each<T>(
    peer: KafkaConnection,
    entries: readonly T[],
    step: (entry: T, done: Done) => void,
    then: (results: readonly (readonly [T, Outcome])[]) => void,
  ): void {
    if (entries.length > maxEntries) return then(entries.map((entry) => [entry, tooMany]))
    const results: (readonly [T, Outcome])[] = []
    const next = (): void => {
      const entry = entries[results.length]
      if (entry === undefined || peer.state === 'closed') return then(results)
      step(entry, (outcome) => {
        results.push([entry, outcome])
        this.#context.broker.parts.clock.endOfTurn(() => checkClient(peer, next))
      })
    }
    next()
  }
}
