import type { z } from 'zod'
import type { HttpAnswer, HttpRequest } from '../platform/http/server.ts'
import type { Credential } from './dashboard/log-ins.ts'

/** What a token allows. Each scope includes those before it. `public` needs no token. */
export const tokenScopes = ['metrics', 'read', 'operate', 'admin'] as const
const scopes = ['public', ...tokenScopes] as const
export type Scope = (typeof scopes)[number]

/**
 * Which nodes of a cluster answer a request that names none with `?node=`.
 *
 *   this    the node that got the request
 *   first   this node, or else the first other one that does not answer 404: for one session, one queue …
 *   pages   all; their pages are merged to one (`pages.ts`)
 *   all     all; the answer is { nodes: [{ node, … }] }
 */
export type Nodes = 'this' | 'first' | 'pages' | 'all'

type Shape = z.ZodObject
type SchemaOutput<Schema> = Schema extends z.ZodType ? z.output<Schema> : Record<string, never>

export interface RouteRequest<Path, Query, Body> {
  readonly path: Path
  readonly query: Query
  readonly body: Body
  /** Address and port of the operator's program. */
  readonly remote: string
  /** Only for `direct` routes. */
  readonly exchange?: Exchange
}

/** Who has sent a request. */
export interface Caller {
  readonly scope: Scope
  /** Absent for a request with a token. */
  readonly cookie?: Credential
}

/** The HTTP side of a request. */
export interface Exchange {
  readonly head: HttpRequest
  readonly caller: Caller
  /** The route may add headers to the answer, and continue it with events. */
  readonly headers: Record<string, string>
  events?: HttpAnswer['events']
  scopeOfToken(token: string): Scope | undefined
  /** Counts a refusal, and returns its error. */
  unauthorized(detail?: string): Error
  /** Names the change in the audit log, in place of method and path. */
  audited(change: string): void
}

export interface RouteOptions<Path, Query, Body, Answer extends z.ZodType> {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** Parameters as `:name`, declared in `parameters`. */
  readonly path: string
  readonly summary: string
  readonly scope: Scope
  /** The parameter `payload` is accepted only from tokens with this scope. */
  readonly payloadScope?: Scope
  /** Default: `this`. */
  readonly nodes?: Nodes
  /** With `first`, if it is known which nodes have the item: they all get the request, one after the other. */
  readonly hosts?: (
    request: NoInfer<RouteRequest<SchemaOutput<Path>, SchemaOutput<Query>, SchemaOutput<Body>>>,
  ) => readonly string[]
  /** Combines the answers of `hosts`. Default: the last one counts. */
  readonly merge?: (a: never, b: never) => z.input<Answer>
  /** With `all`: makes one answer from those of the nodes. */
  readonly combine?: (
    answers: readonly never[],
    request: NoInfer<RouteRequest<SchemaOutput<Path>, SchemaOutput<Query>, SchemaOutput<Body>>>,
  ) => object
  /** Only over HTTP, with `exchange`. The request may contain secrets, so it is not forwarded, and its body is not audited. */
  readonly direct?: true
  readonly parameters?: Path
  readonly query?: Query
  readonly body?: Body
  /** Largest body in bytes. Default: 64 KiB. */
  readonly bodyBytes?: number
  /** It may take longer than a few seconds. */
  readonly slow?: true
  /** Describes the answer; tests compare answers with it. */
  readonly answer: Answer
  /** Content type of an answer that is a string. Default: the answer is an object, sent as JSON. */
  readonly type?: string
  /** @throws AdminProblem, ControlError */
  readonly handle: (
    request: RouteRequest<SchemaOutput<Path>, SchemaOutput<Query>, SchemaOutput<Body>>,
  ) => z.input<Answer> | Promise<z.input<Answer>>
}

/** A route without its type parameters, for lists of routes. */
export type Route = Omit<
  RouteOptions<Shape | undefined, Shape | undefined, z.ZodType | undefined, z.ZodType>,
  'handle' | 'hosts' | 'combine'
> & {
  readonly combine?: (answers: readonly never[], request: RouteRequest<never, never, never>) => object
  readonly hosts?: (request: RouteRequest<never, never, never>) => readonly string[]
  readonly handle: (request: RouteRequest<never, never, never>) => unknown
}

/** Declares a route: `handle` gets values that the schemas have checked. */
export function route<
  Answer extends z.ZodType,
  Path extends Shape | undefined = undefined,
  Query extends Shape | undefined = undefined,
  Body extends z.ZodType | undefined = undefined,
>(options: RouteOptions<Path, Query, Body, Answer>): Route {
  return options
}

/** Whether a token with the scope `given` may use a route that needs `needed`. */
export function includes(given: Scope, needed: Scope): boolean {
  return scopes.indexOf(given) >= scopes.indexOf(needed)
}
