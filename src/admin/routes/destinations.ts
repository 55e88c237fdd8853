import { type CommonDestinationSpecs, type Removed, workQueueContract } from '../../api/destinations.ts'
import type { WorkQueue } from '../../destinations/queue/work-queue.ts'
import { bind, type Handlers, type Route } from '../route.ts'
import { peek } from '../destinations/peek.ts'
import type { DestinationAdmin } from '../destinations/destination-admin.ts'

type Named = { readonly path: { readonly name: string } }

/** The hosts of a route that is answered by the node that stores new messages. */
export function activeNode(admin: DestinationAdmin): (request: Named) => readonly string[] {
  return ({ path }) => admin.nodesOf(path.name).slice(-1)
}

/** For a route that also deletes the messages that a move has left on the old node. */
function onAllParts(admin: DestinationAdmin) {
  return {
    hosts: ({ path }: Named) => admin.nodesOf(path.name),
    merge: (a: Removed, b: Removed): Removed => ({ messages: a.messages + b.messages }),
  }
}

export function commonHandlers(admin: DestinationAdmin): Handlers<CommonDestinationSpecs> {
  const hosts = activeNode(admin)
  return {
    list: ({ query }) => admin.list(query),
    show: { hosts, handle: ({ path }) => admin.show(path.name) },
    set: {
      hosts: ({ path, body }) => admin.nodesToDeclare(path.name, body.node),
      handle: ({ path, body }) => admin.declare(path.name, body),
    },
    delete: { ...onAllParts(admin), handle: async ({ path }) => ({ messages: await admin.delete(path.name) }) },
    add: { hosts, handle: ({ path, body }) => admin.add(path.name, body).then(() => ({})) },
  }
}

/** `$queue/NAME`. For the queue of a session see `queue.ts`. */
export function workQueueRoutes(admin: DestinationAdmin<WorkQueue>): readonly Route[] {
  return bind(workQueueContract, {
    ...commonHandlers(admin),
    peek: { hosts: activeNode(admin), handle: ({ path, query }) => peek(admin.broker, admin.find(path.name), query) },
    purge: {
      ...onAllParts(admin),
      handle: ({ path }) => admin.change(path.name, (queue) => ({ messages: queue.purge() })),
    },
  })
}
