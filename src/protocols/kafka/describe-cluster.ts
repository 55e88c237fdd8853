import { type Api, handler, type Handler, type KafkaContext } from './api.ts'
import { clusterOperations, nodesFor } from './metadata.ts'
import { ErrorCode } from './wire/errors.ts'
import { array, boolean, int16, int32, int8, nullableString, string, struct } from './wire/fields.ts'

const EndpointType = { brokers: 1, controllers: 2 } as const

export const describeCluster = {
  key: 60,
  maxVersion: 2,
  flexibleFrom: 0,
  request: struct({
    includesOperations: boolean,
    endpointType: int8.or(EndpointType.brokers).from(1),
    includesFenced: boolean.from(2),
  }),
  response: struct({
    throttleMs: int32.or(0),
    errorCode: int16.or(ErrorCode.none),
    errorMessage: nullableString.or(null),
    endpointType: int8.or(EndpointType.brokers).from(1),
    clusterId: string.or(''),
    controllerId: int32.or(-1),
    brokers: array(
      struct({ nodeId: int32, host: string, port: int32, rack: nullableString.or(null), isFenced: boolean.from(2) }),
    ).or([]),
    authorizedOperations: int32.or(-(2 ** 31)),
  }),
} satisfies Api

export function describeClusterHandler(context: KafkaContext): Handler {
  return handler(describeCluster, ({ includesOperations, endpointType }, { client, respond }) => {
    if (endpointType !== EndpointType.brokers)
      return respond({
        errorCode:
          endpointType === EndpointType.controllers
            ? ErrorCode.mismatchedEndpointType
            : ErrorCode.unsupportedEndpointType,
        errorMessage: 'godwit has only brokers: use --bootstrap-server',
      })
    respond({ ...nodesFor(context, client), authorizedOperations: includesOperations ? clusterOperations : undefined })
  })
}
