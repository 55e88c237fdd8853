import type { z } from 'zod'
import type { Impact } from '../api/impact.ts'
import type { ApiCall } from '../api/index.ts'
import type { Page } from '../api/pages.ts'
import type { RouteAddress } from '../api/paths.ts'
import type { DeepReadonly, RouteSpec } from '../api/route.ts'
import type { HttpAnswer, HttpRequest } from '../../base/platform/http/server.ts'
import type { Caller } from '../callers/caller.ts'
import type { Callers } from '../callers/callers.ts'
import type { RequestSender } from '../cluster/across-nodes.ts'
import type { RequestAudit } from './audit.ts'

/** The HTTP side of a request. */
export interface Exchange {
  readonly head: HttpRequest
  readonly caller: Caller
  /** The route may add headers to the answer, and continue it with events. */
  readonly headers: Record<string, string>
  events?: HttpAnswer['events']
  readonly callers: Pick<Callers, 'ofToken' | 'ofCode' | 'remoteOf'>
  readonly audit: Pick<RequestAudit, 'describe' | 'sentBy'>
  /** Whether the same request would still have the scope and the limit of `caller`. Never rejects. */
  isStillAllowed(): Promise<boolean>
}

type Checked<Spec, Part extends string> = Spec extends Record<Part, infer Schema> ? z.output<Schema> : unknown

/** A request with values that the schemas of its route have checked. */
interface RouteRequest<Spec> {
  readonly path: Checked<Spec, 'parameters'>
  readonly query: Checked<Spec, 'query'>
  readonly body: Checked<Spec, 'body'>
  /** For a handler that needs other routes, which other nodes may have to answer. */
  readonly call: ApiCall
  /** Who has sent the request, also if another node has passed it on. Undefined for the host program, and for `direct` routes. */
  readonly sender?: RequestSender | undefined
  /** The sender's address and port. Undefined for `direct` routes. */
  readonly remote?: string
  /** Only for `direct` routes. */
  readonly exchange?: Exchange
}

/** What one node answers. */
type NodeAnswer<Spec extends RouteSpec> = Spec extends { nodes: 'pages' }
  ? Page<DeepReadonly<z.input<Spec['answer']>>>
  : DeepReadonly<z.input<Spec['answer']>>

interface Handling<Request, Answer> {
  /** With `first`, if it is known which nodes have the item: they all get the request, one after the other. */
  readonly hosts?: (request: Request) => readonly string[] | undefined
  /** Combines the answers of `hosts`. Default: the last one counts. */
  readonly merge?: (a: never, b: never) => Answer
  /** With `pages`: combines the parts of an item that several nodes have. Only one of them counts it in `total`. */
  readonly mergeItems?: (a: never, b: never) => object
  /** Answers a request that names no node by means of other requests. Undefined: not this request. */
  readonly delegate?: (request: Request) => Promise<Answer> | undefined
  /** Continues after `hosts` have answered, on the node that got the request. */
  readonly complete?: (answer: never, request: Request) => Promise<Answer>
  /** Adds to the final answer what other routes know, while it is being made. Not for the requests of handlers. */
  readonly supplement?: (answer: Promise<never>, call: ApiCall) => Promise<object>
  /** For a `combined` route: makes one answer from those of the nodes. */
  readonly combine?: (answers: readonly never[], request: Request) => object
  /** Removes what may quote a payload from the answer of all nodes, for callers without the scope `inspect`. */
  readonly withoutPayloads?: (answer: never) => object
  /** The texts of the answer that belong in the audit log, which otherwise gets only its numbers. */
  readonly audited?: (answer: never) => object
  /** For a destructive route: what a valid request would affect. It gets the fields as they were sent. */
  readonly impact?: (input: never, call: ApiCall) => Promise<Impact>
  /** @throws AdminProblem */
  readonly handle: (request: Request) => Answer | Promise<Answer>
}

export type RouteHandling<Spec extends RouteSpec> = Handling<RouteRequest<Spec>, NodeAnswer<Spec>>

/** A route with its handler, without its types. */
export type Route = RouteAddress & RouteSpec & Handling<RouteRequest<never>, unknown>

export type Handlers<Contract extends Record<string, RouteSpec>> = {
  readonly [Name in keyof Contract]: RouteHandling<Contract[Name]> | RouteHandling<Contract[Name]>['handle']
}

/** Gives each route of a contract its handler. */
export function bind<Contract extends Record<string, RouteAddress & RouteSpec>>(
  contract: Contract,
  handlers: NoInfer<Handlers<Contract>>,
): Route[] {
  return Object.entries(contract).map(([name, route]) => {
    const handler: unknown = handlers[name]
    return { ...route, ...(typeof handler === 'function' ? { handle: handler } : (handler as object)) } as Route
  })
}
