import { checkClient } from '../../../clients/connections/client.ts'
import { shownAddress } from '../../../destinations/address.ts'
import { type StreamDefinition, streamDefaults } from '../../../destinations/definition.ts'
import { cutText } from '../../../base/message/own-text.ts'
import { type Call, type Handler, handler, type KafkaContext, type KafkaService, type RequestOf } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { topicError, visibleName } from '../metadata.ts'
import { ErrorCode } from '../wire/errors.ts'
import { uuid } from '../wire/fields.ts'
import {
  alterConfigs,
  createPartitions,
  createTopics,
  deleteTopics,
  describeConfigs,
  incrementalAlterConfigs,
} from './apis.ts'
import { brokerConfigs, type ConfigChange, type ConfigEntry, ConfigOperation, withConfigs } from './configs.ts'
import { authorizeChange } from './permissions.ts'
import type { Outcome, TopicCommand } from './topic-call.ts'
import { type Done, existing, refused, TopicChanges } from './topic-changes.ts'
import { copiesRefusal, type SettingParts } from './topic-settings.ts'

const Resource = { topic: 2, broker: 4 } as const
const maxEntries = 1000
const tooMany = refused(ErrorCode.invalidRequest, `a request can have at most ${maxEntries} entries`)
const noAssignments = refused(ErrorCode.invalidReplicaAssignment, 'the cluster selects the nodes')
const onlyTopics = refused(ErrorCode.invalidRequest, 'only topic settings can be changed through Kafka')

type NewTopic = RequestOf<typeof createTopics>['topics'][number]

/** Checks the requests that create, change, delete and describe topics. */
export class TopicAdmin implements KafkaService {
  readonly handlers: readonly Handler[] = [
    handler(createTopics, (request, call) => this.create(request, call)),
    handler(createPartitions, (request, call) => this.#grow(request, call)),
    handler(deleteTopics, (request, call) => this.#delete(request, call)),
    handler(describeConfigs, (request, call) => this.#describe(request, call)),
    handler(alterConfigs, (request, call) => this.#alter(request, call, false)),
    handler(incrementalAlterConfigs, (request, call) => this.#alter(request, call, true)),
  ]
  readonly #context: KafkaContext
  readonly #changes: TopicChanges

  constructor(context: KafkaContext) {
    this.#context = context
    this.#changes = new TopicChanges(context)
  }

  create(
    { topics, validatesOnly }: RequestOf<typeof createTopics>,
    { client, respond }: Pick<Call<typeof createTopics>, 'client' | 'respond'>,
  ): void {
    const { topicPartitions } = client.listener
    const asked = topics.map((topic) => (topic.partitions === -1 ? { ...topic, partitions: topicPartitions } : topic))
    this.#each(
      client,
      asked,
      (topic, done) => {
        const { name, partitions: count } = topic
        if (name === '.' || name === '..') return done(refused(ErrorCode.invalidTopic, 'a name cannot be . or ..'))
        authorizeChange(this.#context, client, name, done, (base, owner) => {
          const wanted = definitionOf(topic, this.#context.broker.parts)
          // Kafka Connect asks for three replicas of its topics at each start, and goes on if they exist.
          if ('errorCode' in wanted) return done(this.#context.topics.partitionsOf(base).length > 0 ? existing : wanted)
          const definition = { ...wanted, account: client.session!.account }
          this.#change(client, { action: 'create', base, owner, count, definition, validatesOnly }, done)
        })
      },
      (results) =>
        respond({
          topics: results.map(([{ name, partitions }, outcome]) => ({
            name,
            ...outcome,
            ...(outcome.errorCode === ErrorCode.none && {
              id: this.#context.topics.idOf(client, name),
              partitions,
              replicationFactor: 1,
            }),
          })),
        }),
    )
  }

  #grow(
    { topics, validatesOnly }: RequestOf<typeof createPartitions>,
    { client, respond }: Call<typeof createPartitions>,
  ): void {
    this.#each(
      client,
      topics,
      ({ name, count, assignments }, done) => {
        if (assignments?.length) return done(noAssignments)
        authorizeChange(this.#context, client, name, done, (base, owner) =>
          this.#change(client, { action: 'grow', base, owner, count, validatesOnly }, done),
        )
      },
      (results) => respond({ topics: results.map(([{ name }, outcome]) => ({ name, ...outcome })) }),
    )
  }

  #delete({ topics, names }: RequestOf<typeof deleteTopics>, { client, respond }: Call<typeof deleteTopics>): void {
    this.#each(
      client,
      [...topics, ...names.map((name) => ({ name, id: uuid.fallback }))],
      (topic, done) => {
        const name = topic.name ?? visibleName(this.#context, client, topic.id)
        if (name === undefined) return done({ errorCode: ErrorCode.unknownTopicId })
        authorizeChange(this.#context, client, name, done, (base, owner) =>
          this.#change(client, { action: 'delete', base, owner }, done),
        )
      },
      (results) => respond({ topics: results.map(([topic, outcome]) => ({ ...topic, ...outcome })) }),
    )
  }

  #alter(
    { resources, validatesOnly }: RequestOf<typeof alterConfigs>,
    { client, respond }: Call<typeof alterConfigs>,
    isIncremental: boolean,
  ): void {
    this.#each(
      client,
      resources,
      ({ type, name, configs }, done) => {
        if (type !== Resource.topic) return done(onlyTopics)
        const malformed = isIncremental ? configs.find(isMalformed) : undefined
        if (malformed) {
          const why = `${cutText(malformed.name, 100)} has an unknown operation, or lacks a value`
          return done(refused(ErrorCode.invalidRequest, why))
        }
        authorizeChange(this.#context, client, name, done, (base, owner) =>
          this.#change(client, { action: 'alter', base, owner, configs, isIncremental, validatesOnly }, done),
        )
      },
      (results) => respond({ resources: results.map(([{ type, name }, outcome]) => ({ type, name, ...outcome })) }),
    )
  }

  #describe(
    { resources, includesSynonyms }: RequestOf<typeof describeConfigs>,
    { client, respond }: Call<typeof describeConfigs>,
  ): void {
    const { broker, topics } = this.#context
    this.#each(
      client,
      resources,
      ({ type, name }, done) => {
        if (type === Resource.broker)
          return done({
            errorCode: ErrorCode.none,
            configs: brokerConfigs(broker.parts.limits, client.listener),
          })
        const errorCode = type === Resource.topic ? topicError(this.#context, client, name) : ErrorCode.invalidRequest
        if (errorCode !== ErrorCode.none) return done({ errorCode })
        this.#changes.run(
          { action: 'describe', base: topics.baseOf(client, name)!, owner: client.session!.owner },
          done,
        )
      },
      (results) =>
        respond({
          resources: results.map(([{ type, name, keys }, outcome]) => ({
            type,
            name,
            ...outcome,
            configs: outcome.configs
              ?.filter((entry) => !keys?.length || keys.includes(entry.name))
              .map((entry) => (includesSynonyms ? withSynonym(entry) : entry)),
          })),
        }),
    )
  }

  #change(client: KafkaConnection, command: TopicCommand, done: Done): void {
    const { audit } = this.#context.broker.parts
    const { action, base, validatesOnly } = command
    this.#changes.run(command, (outcome) => {
      const { errorCode, errorMessage = '' } = outcome
      if (errorCode === ErrorCode.topicAuthorizationFailed)
        audit.refused(client, action, shownAddress(base), errorMessage)
      else if (errorCode === ErrorCode.none && !validatesOnly) audit.changedStream(client, action, shownAddress(base))
      done(outcome)
    })
  }

  /** Handles one entry in each turn, so that other clients do not wait. */
  #each<T>(
    client: KafkaConnection,
    entries: readonly T[],
    step: (entry: T, done: Done) => void,
    then: (results: readonly (readonly [T, Outcome])[]) => void,
  ): void {
    if (entries.length > maxEntries) return then(entries.map((entry) => [entry, tooMany]))
    const results: (readonly [T, Outcome])[] = []
    const next = (): void => {
      const entry = entries[results.length]
      if (entry === undefined || client.state === 'closed') return then(results)
      step(entry, (outcome) => {
        results.push([entry, outcome])
        this.#context.broker.parts.clock.endOfTurn(() => checkClient(client, next))
      })
    }
    next()
  }
}

function definitionOf(
  { replicationFactor, assignments, configs }: NewTopic,
  parts: SettingParts,
): StreamDefinition | Outcome {
  if (assignments.length > 0) return noAssignments
  const isValid = replicationFactor > 0 || replicationFactor === -1
  const why = isValid ? copiesRefusal(replicationFactor, parts) : 'must be positive, or -1 for the default'
  if (why !== undefined) return refused(ErrorCode.invalidReplicationFactor, `the replication factor ${why}`)
  const definition = withConfigs(streamDefaults, configs, parts)
  return typeof definition === 'string' ? refused(ErrorCode.invalidConfig, definition) : definition
}

function isMalformed({ operation, value }: ConfigChange): boolean {
  const isKnown = Object.values(ConfigOperation).some((known) => known === operation)
  return !isKnown || (value === null && operation !== ConfigOperation.delete)
}

/** No setting of the broker stands in for another one, so each is its only synonym. */
function withSynonym(entry: ConfigEntry): ConfigEntry & { readonly synonyms: readonly ConfigEntry[] } {
  return { ...entry, synonyms: [entry] }
}
