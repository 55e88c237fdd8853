import type { Client } from '../../../clients/connections/client.ts'
import { type Api, type Call, type Handler, handler, type RequestOf } from '../api.ts'
import { ErrorCode } from '../wire/errors.ts'
import { array, int16, int32, string, struct } from '../wire/fields.ts'
import type { Coordinator } from './coordinator.ts'
import { consumerProtocol } from './member.ts'
import { forPartitions, withoutRepetitions } from './offsets.ts'
import { deniedTopics } from './permissions.ts'
import { tryAgain } from './stored-offsets.ts'

export const offsetDelete = {
  key: 47,
  maxVersion: 0,
  flexibleFrom: Infinity,
  request: struct({ group: string, topics: array(struct({ name: string, partitions: array(int32) })) }),
  response: struct({
    errorCode: int16,
    throttleMs: int32.or(0),
    topics: array(struct({ name: string, partitions: array(struct({ index: int32, errorCode: int16 })) })).or([]),
  }),
} satisfies Api

/** Errors of a partition after which clients try again, but only if they are those of the whole group. */
const retriable: readonly ErrorCode[] = [tryAgain.error, ErrorCode.notCoordinator]

/** Deletes the offsets of a group in topics that its members do not read (KIP-496). */
export function offsetDeleteHandler(coordinator: Coordinator): Handler {
  return handler(offsetDelete, (request, { client, respond }) => {
    const { group } = request
    client.allowance?.charge([group])
    const refusal = coordinator.refusal(client, group)
    if (refusal !== undefined) return respond({ errorCode: refusal })
    coordinator.list(client, group, (stored) => {
      // While a node is unreachable, the group may have offsets there.
      const hasOffsets = typeof stored === 'number' || stored.length > 0
      if (hasOffsets || coordinator.groups(client, group).length > 0)
        deleteOffsets(coordinator, client, request, respond)
      else respond({ errorCode: ErrorCode.groupIdNotFound })
    })
  })
}

function deleteOffsets(
  coordinator: Coordinator,
  client: Client,
  { group, topics }: RequestOf<typeof offsetDelete>,
  respond: Call<typeof offsetDelete>['respond'],
): void {
  const { context } = coordinator
  const names = topics.map(({ name }) => name)
  deniedTopics(context, client, group, names, 'use', (denied) => {
    // Only consumers name their topics.
    const protocolType = coordinator.group(client, group)?.protocolType ?? consumerProtocol
    if (protocolType !== consumerProtocol) return respond({ errorCode: ErrorCode.nonEmptyGroup })
    const members = coordinator.groups(client, group).flatMap((each) => [...each.members.values()])
    const subscribed = new Set(members.flatMap(({ request }) => request.topics))
    const offsets = coordinator.offsetsOf(client, group)
    forPartitions(
      withoutRepetitions(topics),
      (name, { index }, answer) => {
        const address = context.topics.addressOf(client, name, index)
        if (denied.has(name)) answer({ error: ErrorCode.groupAuthorizationFailed })
        else if (address === undefined) answer({ error: ErrorCode.unknownTopicOrPartition })
        else if (subscribed.has(name)) answer({ error: ErrorCode.groupSubscribedToTopic })
        else
          offsets(address, { type: 'delete' }, (result) =>
            // MQTT clients read in the group.
            answer(result.error === ErrorCode.nonEmptyGroup ? { error: ErrorCode.groupSubscribedToTopic } : result),
          )
      },
      (results) => {
        const all = results.flatMap(({ partitions }) => partitions)
        const failed = all.find(({ errorCode }) => retriable.includes(errorCode))
        respond(failed ? { errorCode: failed.errorCode } : { errorCode: ErrorCode.none, topics: results })
      },
    )
  })
}
