// APIs that are not advertised. A client that sends one nevertheless gets UNSUPPORTED_VERSION. Each API has its own place for an
// error, so each needs a table. That of a request ends with the last field that the response repeats.

import { type Api, type Handler, handler } from './api.ts'
import { ErrorCode } from './wire/errors.ts'
import {
  type AnyField,
  array,
  Field,
  int16,
  int32,
  int64,
  int8,
  nullableString,
  string,
  struct,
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
const bareIndex = new Field<{ index: number }>(
  (reader) => ({ index: int32.read(reader) }),
  (writer, { index }) => int32.write(writer, index),
  { index: 0 },
)
const topicsOf = <R, W>(partition: Field<R, W>): AnyField =>
  array(struct({ name: string, partitions: array(partition) }))
const refusedTopics = { topics: topicsOf(struct({ index: int32, errorCode })) }
const configsOf = (config: Table): Table => ({ items: array(struct({ ...resource, configs: array(struct(config)) })) })
const refusedConfigs = { items: array(struct({ ...error, ...resource })) }

/** The response takes the fields with the same names from the request. */
function missing(key: number, maxVersion: number, flexibleFrom: number, response: Table, asked: Table = {}): Handler {
  const whole = struct(asked)
  const request = new Field<object, never>(
    (reader) =>
      Object.fromEntries(
        Object.entries(asked).map(([name, field]) => [name, reader.version < field.first ? null : field.read(reader)]),
      ),
    whole.write,
    whole.fallback,
  )
  const api = { key, maxVersion, flexibleFrom, request, response: struct({ throttleMs, ...response }) } satisfies Api
  return handler(api, (fields, { respond }) => respond(fields))
}

export const missingApis = {
  addPartitionsToTxn: missing(24, 3, 3, refusedTopics, { id: string, ...producer, topics: topicsOf(bareIndex) }),
  addOffsetsToTxn: missing(25, 4, 3, { errorCode }),
  endTxn: missing(26, 4, 3, { errorCode }),
  txnOffsetCommit: missing(28, 4, 3, refusedTopics, {
    id: string,
    group: string,
    ...producer,
    generation: int32.from(3),
    member: string.from(3),
    instance: string.from(3),
    topics: topicsOf(struct({ index: int32, offset: int64, leaderEpoch: int32.from(2), metadata: string })),
  }),
  describeAcls: missing(29, 3, 2, { ...error, items: noItems }),
  createAcls: missing(30, 3, 2, { items: array(struct(error)) }, { items: acls }),
  deleteAcls: missing(31, 3, 2, { items: array(struct({ ...error, matches: noItems })) }, { items: acls }),
  alterConfigs: missing(33, 2, 2, refusedConfigs, configsOf({ name: string, value: string })),
  incrementalAlterConfigs: missing(44, 1, 1, refusedConfigs, configsOf({ name: string, action: int8, value: string })),
  alterPartitionReassignments: missing(45, 0, 0, { ...error, items: noItems }),
  listPartitionReassignments: missing(46, 0, 0, { ...error, items: noItems }),
  describeClientQuotas: missing(48, 1, 1, { ...error, items: noItems }),
  describeUserScramCredentials: missing(50, 0, 0, { ...error, items: noItems }),
  listTransactions: missing(66, 1, 0, { errorCode, unknownFilters: noItems, items: noItems }),
} as const
