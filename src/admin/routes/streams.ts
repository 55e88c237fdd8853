import type { z } from 'zod'
import { offsetBefore } from '../../destinations/log/gaps.ts'
import { type GroupSummary, type rewind, streamContract } from '../api/destinations.ts'
import type { ReplayResult } from '../../destinations/consumers/replay.ts'
import type { StreamStart } from '../../destinations/consumer.ts'
import type { StreamReader } from '../../destinations/stream/reader.ts'
import { startInLog } from '../../destinations/stream/start.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import { mergePages, selectPage, shortKey } from '../pages.ts'
import { AdminProblem, malformed, missing, parseField } from '../http/problem.ts'
import { bind, type Route } from '../http/route.ts'
import type { SessionAdmin } from '../sessions/sessions.ts'
import { groupsOf, groupSummaryOf } from '../destinations/stats.ts'
import { LogSearch } from '../destinations/search.ts'
import { api } from '../api/index.ts'
import { needsPartition } from '../destinations/all-partitions.ts'
import { mergedPeek } from '../destinations/merged-peek.ts'
import type { DestinationAdmin, PartitionRequest } from '../destinations/destination-admin.ts'
import { activeNode, allPartitions, commonHandlers } from './destinations.ts'

/** `$stream/NAME`. */
export function streamRoutes(admin: DestinationAdmin<MessageStream>, sessions: SessionAdmin): readonly Route[] {
  const hosts = activeNode(admin)
  const search = new LogSearch(admin)
  const changeGroup = (request: PartitionRequest, apply: (stream: MessageStream) => GroupSummary) =>
    admin.change(admin.nameOf(request), (stream) => admin.groupWithPartition(stream, apply(stream)))
  return bind(streamContract, {
    ...commonHandlers(admin),
    peek: {
      hosts,
      delegate: (request) => {
        const all = allPartitions(admin, request)
        const { from } = request.query
        return all && mergedPeek(all, { ...request.query, from: from && commonPosition(from) }, admin.services.clock)
      },
      handle: ({ path, query }) => {
        const stream = admin.find(admin.nameOf({ path, query }))
        return search.page(stream, query, stream.offsetOf(query.from ?? 'earliest'))
      },
    },
    trim: {
      hosts,
      delegate: ({ body, ...request }) =>
        allPartitions(admin, request)?.remove(api.streams.trim, { ...body, before: commonPosition(body.before) }),
      handle: ({ body, ...request }) => {
        const endOf = (stream: MessageStream): number => offsetWithin(stream, body.before, 'before')
        if (!body.dryRun)
          return admin.change(admin.nameOf(request), (stream) => ({ messages: stream.trim(endOf(stream)) }))
        const stream = admin.find(admin.nameOf(request))
        return { messages: stream.log.messages - stream.log.sizeFrom(endOf(stream)).messages }
      },
    },
    replay: ({ path: { name }, body: { client, user, since } }) => {
      // Throws if no node has the stream.
      admin.nodesOf(name)
      if (admin.countOf(name) > 1 && typeof since === 'object' && 'offset' in since)
        throw malformed('since: each partition has its own offsets, so specify earliest or a time')
      const session = sessions.find({ id: client, user })
      return new Promise<ReplayResult>((done) =>
        admin.services.consuming.replay(session, admin.addressOf(name), since, done),
      )
    },
    groups: {
      hosts,
      delegate: (request) => allPartitions(admin, request)?.groups(request.query),
      handle: ({ path, query }) => {
        const stream = admin.find(admin.nameOf({ path, query }))
        const order = { value: () => 0, id: (reader: StreamReader) => shortKey(reader.group!) }
        const page = selectPage(groupsOf(stream), query, order, (reader) =>
          admin.groupWithPartition(stream, groupSummaryOf(stream, reader)),
        )
        return { ...mergePages([page], query.limit, query.natural), items: page.items }
      },
    },
    resetGroup: {
      hosts,
      delegate: ({ body, ...request }) =>
        allPartitions(admin, request)?.changeGroup(api.streams.resetGroup, { ...body, to: commonPosition(body.to) }),
      handle: ({ body, ...request }) =>
        changeGroup(request, (stream) => {
          offsetWithin(stream, body.to, 'to')
          return seek(stream, body.group, body.to)
        }),
    },
    rewindGroup: {
      hosts,
      delegate: ({ body, ...request }) => {
        const all = allPartitions(admin, request)
        if (all && body.messages !== undefined) throw needsPartition('a number of messages')
        return all?.changeGroup(api.streams.rewindGroup, body)
      },
      handle: ({ body, ...request }) =>
        changeGroup(request, (stream) => seek(stream, body.group, earlier(stream, body))),
    },
    deleteGroup: {
      hosts,
      delegate: ({ body, ...request }) => allPartitions(admin, request)?.changeGroup(api.streams.deleteGroup, body),
      handle: ({ body, ...request }) => changeGroup(request, (stream) => deleteGroup(stream, body.group)),
    },
  })
}

/** A position that means the same in all partitions, as a request gives it. */
function commonPosition(start: StreamStart): string {
  if (typeof start === 'string') return start
  if ('offset' in start)
    throw needsPartition(
      'an offset, or a Unix time in seconds,',
      '; for all partitions, use earliest, latest or a date',
    )
  return new Date(start.atMs).toISOString()
}

/** @throws AdminProblem for an offset beyond the end, such as the date 20270101, which would mean all messages */
function offsetWithin(stream: MessageStream, given: StreamStart, field: string): number {
  const { log, context } = stream
  const start = startInLog(given, log, context.clock.wall())
  if (typeof start === 'object' && 'offset' in start && start.offset > log.end)
    throw malformed(
      `${field}: offset ${start.offset} is beyond the end of the stream at offset ${log.end}; write a date like 2030-01-31, or use latest for the end`,
    )
  return stream.offsetOf(given)
}

function findGroup(stream: MessageStream, name: string): StreamReader {
  const reader = stream.group(name)
  if (reader === undefined) throw missing('group', name)
  return reader
}

function seek(stream: MessageStream, name: string, start: StreamStart): GroupSummary {
  const reader = parseField('group', () => stream.seekGroup(name, start))
  return groupSummaryOf(stream, reader)
}

function earlier(stream: MessageStream, { group, messages = 0, seconds }: z.output<typeof rewind>): StreamStart {
  const { log, context } = stream
  const offset = log.seek(findGroup(stream, group).offset)
  if (seconds === undefined) return { offset: offsetBefore(log.gaps, offset, messages) }
  const next = offset < log.end && log.read(offset, true)
  return { atMs: (next ? stream.arrivals.correctedMs(offset, next.atMs) : context.clock.wall()) - seconds * 1000 }
}

/** Refuses a group with members: they would create it again at once, and skip its messages. */
function deleteGroup(stream: MessageStream, name: string): GroupSummary {
  const reader = findGroup(stream, name)
  const summary = groupSummaryOf(stream, reader)
  if (summary.consumers > 0)
    throw new AdminProblem(409, 'in-use', 'the consumer group has active members: stop them first')
  stream.removeReader(reader)
  return summary
}
