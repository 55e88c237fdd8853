import { z } from 'zod'
import type { ReplayResult } from '../../destinations/consumers/replay.ts'
import type { StreamStart } from '../../destinations/consumer.ts'
import type { StreamReader } from '../../destinations/stream/reader.ts'
import { parseStart, startRule } from '../../destinations/stream/start.ts'
import type { MessageStream } from '../../destinations/stream/stream.ts'
import { mergePages, pageQuery, pageSchema, selectPage, shortKey } from '../pages.ts'
import { AdminProblem, missing, parseField } from '../problem.ts'
import { route, type Route } from '../route.ts'
import type { SessionAdmin } from '../sessions.ts'
import { groupsOf, groupSummary, type GroupSummary, groupSummaryOf } from '../sources/figures.ts'
import { peek, peekPage, peekQuery } from '../sources/peek.ts'
import type { SourceAdmin } from '../sources/source-admin.ts'
import { onActiveNode, removed, sourceRoutes } from './sources.ts'

const position = z
  .union([z.string(), z.int()], `must be ${startRule}`)
  .transform((given, context) => {
    const start = parseStart(String(given))
    if (start === undefined) context.addIssue(`must be ${startRule}`)
    return start ?? z.NEVER
  })
  .describe(`A position: ${startRule}.`)

const group = z
  .string()
  .refine((name) => /^[^/+#\p{Cc}\p{Cs}]{1,1024}$/u.test(name), 'must be 1 to 1024 characters without "/", "+" and "#"')

const rewind = z
  .strictObject({
    group: z.string(),
    messages: z.int().min(1).optional(),
    seconds: z.int().min(1).optional().describe('Before the arrival of its next message; without one, before now.'),
  })
  .refine(({ messages, seconds }) => (messages === undefined) !== (seconds === undefined), 'give messages or seconds')

/** `$stream/NAME`. */
export function streamRoutes(admin: SourceAdmin<MessageStream>, sessions: SessionAdmin): readonly Route[] {
  return [
    ...sourceRoutes(admin),
    ...groupRoutes(admin),
    route({
      ...onActiveNode(admin),
      method: 'GET',
      path: '/v1/streams/:name/messages',
      summary: 'The messages of a stream, the oldest first',
      scope: 'read',
      payloadScope: 'operate',
      query: peekQuery.extend({ from: position.optional() }),
      answer: peekPage,
      handle: ({ path, query }) => {
        const stream = admin.find(path.name)
        return peek(admin.broker, stream, query, stream.offsetOf(query.from ?? 'earliest'))
      },
    }),
    route({
      ...onActiveNode(admin),
      method: 'POST',
      path: '/v1/streams/:name/trim',
      summary: 'Deletes the messages before a position',
      scope: 'operate',
      body: z.strictObject({ before: position }),
      answer: removed,
      handle: ({ path, body }) =>
        admin.change(path.name, (stream) => ({ messages: stream.log.removeBefore(stream.offsetOf(body.before)) })),
    }),
    route({
      method: 'POST',
      path: '/v1/streams/:name/replay',
      summary: 'Sends a session the messages again that match its subscriptions; answers at the end',
      scope: 'operate',
      nodes: 'first',
      slow: true,
      parameters: onActiveNode(admin).parameters,
      body: z.strictObject({
        client: z.string(),
        user: z.string().optional().describe('Needed only when each user has client ids of its own.'),
        since: position,
      }),
      answer: z.object({
        messages: z.int().describe('Messages that were sent or queued.'),
        problem: z.string().optional().describe('Why it has ended early.'),
      }),
      handle: ({ path: { name }, body: { client, user, since } }) => {
        // Throws if no node has the stream.
        admin.nodesOf(name)
        const session = sessions.find({ id: client, user })
        return new Promise<ReplayResult>((done) =>
          admin.broker.consuming.replay(session, admin.addressOf(name), since, done),
        )
      },
    }),
  ]
}

function groupRoutes(admin: SourceAdmin<MessageStream>): readonly Route[] {
  const path = '/v1/streams/:name/groups'
  const change = { ...onActiveNode(admin), method: 'POST', scope: 'operate', answer: groupSummary } as const
  return [
    route({
      ...onActiveNode(admin),
      method: 'GET',
      path,
      summary: 'The consumer groups of a stream with offset and lag',
      scope: 'read',
      query: pageQuery,
      answer: pageSchema(groupSummary),
      handle: ({ path, query }) => {
        const stream = admin.find(path.name)
        const order = { value: () => 0, id: (reader: StreamReader) => shortKey(reader.group!) }
        const page = selectPage(groupsOf(stream), query, order, (reader) => groupSummaryOf(stream, reader))
        return { ...mergePages([page], query.limit), items: [...page.items] }
      },
    }),
    route({
      ...change,
      path: `${path}/reset`,
      summary: 'Sets the offset of a consumer group, or creates the group',
      body: z.strictObject({ group, to: position }),
      handle: ({ path, body }) => admin.change(path.name, (stream) => seek(stream, body.group, body.to)),
    }),
    route({
      ...change,
      path: `${path}/rewind`,
      summary: 'Moves a consumer group back by a number of messages, or by a time',
      body: rewind,
      handle: ({ path, body }) => admin.change(path.name, (stream) => seek(stream, body.group, earlier(stream, body))),
    }),
    route({
      ...change,
      path: `${path}/delete`,
      summary: 'Deletes a consumer group that has no members',
      body: z.strictObject({ group: z.string() }),
      handle: ({ path, body }) => admin.change(path.name, (stream) => deleteGroup(stream, body.group)),
    }),
  ]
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
  if (seconds === undefined) return { offset: Math.max(0, offset - messages) }
  const hasNext = offset < log.end && log.read(offset, true) !== undefined
  return { atMs: (hasNext ? log.atMs : context.clock.wall()) - seconds * 1000 }
}

/** Refuses a group with members: they would create it again at once, and skip its messages. */
function deleteGroup(stream: MessageStream, name: string): GroupSummary {
  const reader = findGroup(stream, name)
  const summary = groupSummaryOf(stream, reader)
  if (summary.consumers > 0) throw new AdminProblem(409, 'in-use', 'the group has members: stop them first')
  stream.removeReader(reader)
  return summary
}
