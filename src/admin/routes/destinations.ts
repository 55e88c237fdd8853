import {
  type CommonDestinationSpecs,
  type Removed,
  type SourceDetails,
  workQueueContract,
} from '../api/destinations.ts'
import type { WorkQueue } from '../../destinations/queue/work-queue.ts'
import { bind, type Handlers, type Route } from '../http/route.ts'
import { LogSearch } from '../destinations/search.ts'
import { api, type ApiCall } from '../api/index.ts'
import { AllPartitions } from '../destinations/all-partitions.ts'
import { mergedPeek } from '../destinations/merged-peek.ts'
import { withEarlierParts } from '../destinations/earlier-parts.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { checkDeletions } from '../destinations/tighter-limits.ts'
import { joinedRow } from '../destinations/totals.ts'
import { withLetters, withLettersOfItems } from '../stored/waiting-letters.ts'
import type { DestinationAdmin, PartitionRequest } from '../destinations/destination-admin.ts'

type Declared = SourceDetails & { readonly deletedMessages?: number }

/** The hosts of a route that is answered by the node that stores new messages. */
export function activeNode(admin: DestinationAdmin): (request: PartitionRequest) => readonly string[] {
  return (request) => admin.nodesOf(admin.nameOf(request)).slice(-1)
}

/** Undefined: there is only one partition, or the request names one. */
export function allPartitions(
  admin: DestinationAdmin,
  { path, query, call }: PartitionRequest & { readonly call: ApiCall },
): AllPartitions | undefined {
  const isForAll = query.partition === undefined && admin.countOf(path.name) > 1
  return isForAll ? new AllPartitions(admin, path.name, call) : undefined
}

/** For a route that also deletes the messages that a move has left on the old node. */
const merge = (a: Removed, b: Removed): Removed => ({ messages: a.messages + b.messages })

export function commonHandlers(admin: DestinationAdmin): Handlers<CommonDestinationSpecs> {
  const hosts = activeNode(admin)
  const kind = admin.kind === 'queue' ? 'queue' : 'stream'
  return {
    list: {
      handle: ({ query }) => admin.list(query),
      mergeItems: joinedRow,
      supplement: withLettersOfItems(kind),
    },
    show: {
      hosts,
      delegate: (request) => allPartitions(admin, request)?.show(),
      handle: (request) => admin.show(admin.nameOf(request)),
      complete: (details: SourceDetails, request) => withEarlierParts(admin, details, request),
      supplement: withLetters(kind),
    },
    set: {
      hosts: ({ path, query, body }) =>
        query.dryRun ? admin.nodesOf(path.name).slice(-1) : admin.nodesToDeclare(path.name, body.node),
      async handle({ path, query, body, call }) {
        const deletedMessages = await checkDeletions(admin, call, path.name, body, query.deleteMessages)
        const details = query.dryRun ? admin.show(path.name) : await admin.declare(path.name, body)
        return { ...details, ...(deletedMessages > 0 && { deletedMessages }) }
      },
      merge: (a: Declared, b: Declared) => ({ ...b, ...definedOnly({ deletedMessages: a.deletedMessages }) }),
      async complete(first: Declared, { path, call }) {
        if (first.partitionCount === undefined) return first
        await admin.untilPartitions(path.name, first.partitionCount)
        const all = await new AllPartitions(admin, path.name, call).show()
        return { ...all, ...definedOnly({ deletedMessages: first.deletedMessages }) }
      },
    },
    delete: {
      hosts: ({ path }) => admin.nodesOf(path.name),
      merge,
      delegate: (request) => allPartitions(admin, { ...request, query: {} })?.delete(),
      handle: async ({ path }) => ({ messages: await admin.delete(path.name) }),
    },
    add: {
      hosts,
      delegate: (request) => {
        const all = allPartitions(admin, request)
        return all?.ask(all.routes.add, request.body, admin.partitionFor(request.path.name, request.body))
      },
      handle: (request) => admin.add(admin.nameOf(request), request.body).then(() => ({})),
    },
  }
}

/** `$queue/NAME`. For the queue of a session see `queue.ts`. */
export function workQueueRoutes(admin: DestinationAdmin<WorkQueue>): readonly Route[] {
  const search = new LogSearch(admin)
  return bind(workQueueContract, {
    ...commonHandlers(admin),
    peek: {
      hosts: activeNode(admin),
      delegate: (request) => {
        const all = allPartitions(admin, request)
        return all && mergedPeek(all, request.query, admin.services.clock)
      },
      handle: (request) => search.page(admin.find(admin.nameOf(request)), request.query),
    },
    purge: {
      hosts: (request) => admin.nodesOf(admin.nameOf(request)),
      merge,
      delegate: (request) => allPartitions(admin, request)?.remove(api.queues.purge, {}),
      handle: (request) => admin.change(admin.nameOf(request), (queue) => ({ messages: queue.purge() })),
    },
  })
}
