// APIs that are not advertised. A client that sends one nevertheless gets UNSUPPORTED_VERSION. Each API has its own place for an
// error, so each needs a table. The table of a request ends with the last field that the response repeats.

import { type Api, type Handler, handler } from './api.ts'
import { ErrorCode } from './wire/errors.ts'
import {
  type AnyField,
  array,
  bytes,
  Field,
  int16,
  int32,
  int64,
  int8,
  nullableString,
  string,
  struct,
  uuid,
} from './wire/fields.ts'

type Table = Record<string, AnyField>

const throttleMs = int32.or(0)
const errorCode = int16.or(ErrorCode.unsupportedVersion)
const error = { errorCode, errorMessage: nullableString.or('godwit does not support this API') }
const noItems = array(int8)
const producer = { producerId: int64, producerEpoch: int16 }
const resource = { type: int8, name: string }
const acls = array(
  struct({ ...resource, pattern: int8.from(1), principal: string, host: string, operation: int8, permission: int8 }),
)
const bareIndex = bare('index', int32)
const names = { items: array(bare('name', string)) }
const nullStruct = int8.or(-1)
const topicsOf = <R, W>(partition: Field<R, W>): AnyField =>
  array(struct({ name: string, partitions: array(partition) }))
const refusedTopics = { topics: topicsOf(struct({ index: int32, errorCode })) }
const entity = array(struct({ type: string, name: nullableString }))
const credential = { name: string, mechanism: int8 }
const tokenExpiry = { errorCode, expiryMs: int64, throttleMs }
const heartbeat = { ...error, member: nullableString, epoch: int32, intervalMs: int32, assignment: nullStruct }
const refusedGroups = {
  items: array(
    struct({
      ...error,
      name: string,
      state: string,
      epoch: int32,
      assignmentEpoch: int32,
      assignor: string,
      members: noItems,
      operations: int32,
    }),
  ),
}

/** An item that is a plain value in the request, and a field of a structure in the response. */
function bare<T>(name: string, field: Field<T>): Field<Record<string, T>> {
  return new Field<Record<string, T>>(
    (reader) => ({ [name]: field.read(reader) }),
    (writer, item) => field.write(writer, item[name]!),
    { [name]: field.fallback },
  )
}

/**
 * The response takes the fields with the same names from the request, after `rearrange`. It begins with `throttleMs`, unless its table
 * has another place for that.
 */
function missing(
  key: number,
  maxVersion: number,
  flexibleFrom: number,
  response: Table,
  asked: Table = {},
  rearrange: (fields: never) => object = (fields) => fields,
): Handler {
  const whole = struct(asked)
  const request = new Field<object, never>(
    (reader) =>
      Object.fromEntries(
        Object.entries(asked).map(([name, field]) => [name, reader.version < field.first ? null : field.read(reader)]),
      ),
    whole.write,
    whole.fallback,
  )
  const answer = 'throttleMs' in response ? response : { throttleMs, ...response }
  const api = { key, maxVersion, flexibleFrom, request, response: struct(answer) } satisfies Api
  return handler(api, (fields, { respond }) => respond(rearrange(fields as never) as never))
}

const never = throttleMs.from(Infinity)

export const missingApis = {
  offsetForLeaderEpoch: missing(
    23,
    4,
    4,
    {
      throttleMs: throttleMs.from(2),
      topics: topicsOf(struct({ errorCode, index: int32, epoch: int32.or(-1).from(1), end: int64.or(-1) })),
    },
    { replica: int32.from(3), topics: topicsOf(struct({ index: int32, current: int32.from(2), asked: int32 })) },
  ),
  writeTxnMarkers: missing(
    27,
    1,
    1,
    { throttleMs: never, items: array(struct({ producerId: int64, ...refusedTopics })) },
    { items: array(struct({ ...producer, result: int8, topics: topicsOf(bareIndex), epoch: int32 })) },
  ),
  describeAcls: missing(29, 3, 2, { ...error, items: noItems }),
  createAcls: missing(30, 3, 2, { items: array(struct(error)) }, { items: acls }),
  deleteAcls: missing(31, 3, 2, { items: array(struct({ ...error, matches: noItems })) }, { items: acls }),
  alterReplicaLogDirs: missing(
    34,
    2,
    2,
    refusedTopics,
    { items: array(struct({ path: string, topics: topicsOf(bareIndex) })) },
    ({ items }: { items: { topics: object[] }[] }) => ({ topics: items.flatMap(({ topics }) => topics) }),
  ),
  describeLogDirs: missing(
    35,
    4,
    2,
    {
      errorCode: errorCode.from(3),
      items: array(struct({ errorCode, path: string, topics: noItems, total: int64.from(4), usable: int64.from(4) })),
    },
    {},
    () => ({ items: [{}] }),
  ),
  createDelegationToken: missing(38, 3, 2, {
    errorCode,
    ownerType: string,
    owner: string,
    requesterType: string.from(3),
    requester: string.from(3),
    issuedMs: int64,
    expiryMs: int64,
    maxMs: int64,
    id: string,
    hmac: bytes,
    throttleMs,
  }),
  renewDelegationToken: missing(39, 2, 2, tokenExpiry),
  expireDelegationToken: missing(40, 2, 2, tokenExpiry),
  describeDelegationToken: missing(41, 3, 2, { errorCode, items: noItems, throttleMs }),
  electLeaders: missing(
    43,
    2,
    2,
    { errorCode: errorCode.from(1), topics: topicsOf(struct({ index: int32, ...error })) },
    { type: int8.from(1), topics: topicsOf(bareIndex) },
  ),
  alterPartitionReassignments: missing(45, 0, 0, { ...error, items: noItems }),
  listPartitionReassignments: missing(46, 0, 0, { ...error, items: noItems }),
  describeClientQuotas: missing(48, 1, 1, { ...error, items: noItems }),
  alterClientQuotas: missing(
    49,
    1,
    1,
    { items: array(struct({ ...error, entity })) },
    { items: array(struct({ entity, changes: array(struct({ key: string, value: int64, removes: int8 })) })) },
  ),
  describeUserScramCredentials: missing(50, 0, 0, { ...error, items: noItems }),
  alterUserScramCredentials: missing(
    51,
    0,
    0,
    { items: array(struct({ name: string, ...error })) },
    {
      items: array(struct(credential)),
      added: array(struct({ ...credential, iterations: int32, salt: bytes, password: bytes })),
    },
    ({ items, added }: { items: object[]; added: object[] }) => ({ items: [...items, ...added] }),
  ),
  describeQuorum: missing(55, 2, 0, {
    throttleMs: never,
    errorCode,
    errorMessage: error.errorMessage.from(2),
    items: noItems,
    nodes: noItems.from(2),
  }),
  updateFeatures: missing(57, 2, 0, { ...error, items: noItems.until(1) }),
  describeProducers: missing(
    61,
    0,
    0,
    { topics: topicsOf(struct({ index: int32, ...error, items: noItems })) },
    { topics: topicsOf(bareIndex) },
  ),
  unregisterBroker: missing(64, 0, 0, error),
  describeTransactions: missing(
    65,
    0,
    0,
    {
      items: array(
        struct({
          errorCode,
          name: string,
          state: string,
          timeoutMs: int32,
          startMs: int64,
          ...producer,
          topics: noItems,
        }),
      ),
    },
    names,
  ),
  listTransactions: missing(66, 1, 0, { errorCode, unknownFilters: noItems, items: noItems }),
  consumerGroupHeartbeat: missing(68, 1, 0, heartbeat),
  consumerGroupDescribe: missing(69, 1, 0, refusedGroups, names),
  getTelemetrySubscriptions: missing(71, 0, 0, {
    errorCode,
    instance: uuid,
    id: int32,
    codecs: noItems,
    intervalMs: int32,
    maxBytes: int32,
    isDelta: int8,
    items: noItems,
  }),
  pushTelemetry: missing(72, 0, 0, { errorCode }),
  listConfigResources: missing(74, 1, 0, { errorCode, items: noItems }),
  describeTopicPartitions: missing(
    75,
    0,
    0,
    {
      items: array(
        struct({ errorCode, name: string, id: uuid, isInternal: int8, partitions: noItems, operations: int32 }),
      ),
      cursor: nullStruct,
    },
    { items: array(struct({ name: string })) },
    ({ items }: { items: object[] }) => ({ items: items.length > 0 ? items : [{}] }),
  ),
  shareGroupHeartbeat: missing(76, 1, 0, heartbeat),
  addRaftVoter: missing(80, 0, 0, error),
  removeRaftVoter: missing(81, 0, 0, error),
} as const
