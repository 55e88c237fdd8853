import findMyWay from 'find-my-way'
import { z } from 'zod'
import type { AdminEvent } from '../../clients/access/audit.ts'
import { type DeviceLimit, limitKey, reportedFault } from '../api/device-limit.ts'
import { type ApiCall, httpRequestOf } from '../api/index.ts'
import { paths } from '../api/paths.ts'
import { includes, neededText, type Scope } from '../api/scopes.ts'
import type { Bytes, Log } from '../../base/host.ts'
import type { HttpAnswer, HttpRequest, OpenHttpRequest } from '../../base/platform/http/server.ts'
import { AcrossNodes, type ForwardedRequest, type OtherNodes } from '../cluster/across-nodes.ts'
import { RequestAudit } from './audit.ts'
import { parseBody } from './body.ts'
import { type Caller, RefusedCaller, unauthorized } from '../callers/caller.ts'
import { type CallerOptions, Callers } from '../callers/callers.ts'
import { beyondLimit } from '../callers/limit.ts'
import type { Dashboard } from '../dashboard/dashboard.ts'
import { foreignHost, isAllowedHost, type ListenerNames } from './hosts.ts'
import { checkImpact, takePreview } from './preview.ts'
import { AdminProblem, checkedBy, knownProblem, malformed } from './problem.ts'
import { type AdminResponse, errorAnswer, routeAnswer } from './responses.ts'
import type { Exchange, Route } from './route.ts'

export const defaultBodyBytes = 65_536

export interface ApiOptions extends ListenerNames, CallerOptions {
  readonly routes: readonly Route[]
  /** Gives all routes, in place of `routes`. It is called when a request needs one that `routes` lacks. */
  readonly loadRoutes?: (() => Promise<readonly Route[]>) | undefined
  readonly log: Log
  /** Called for each change, and for each request that is refused for its credentials or origin. */
  readonly audited: (event: AdminEvent) => void
  /** False: `audited` has no effect at present. Default: true. */
  readonly hasAuditLog?: (() => boolean) | undefined
  readonly nodes: OtherNodes
  readonly dashboard?: Pick<Dashboard, 'files' | 'publicUrl'> | undefined
}

interface FoundRoute {
  readonly route: Route
  readonly parameters: Readonly<Record<string, string | undefined>>
  readonly query: URLSearchParams
}

/**
 * The admin API: JSON over HTTP, for the tokens and people that `Callers` finds. `routes/` declares its paths.
 *
 *   request ─▶ Host allowed? ─▶ route ─▶ caller's scope and limit? ─▶ schemas ─▶ this node, or others (`across-nodes.ts`)
 */
export class AdminApi {
  readonly callers: Callers
  readonly #options: ApiOptions
  readonly #across: AcrossNodes
  #router: Router
  #isComplete: boolean
  #loading: Promise<void> | undefined
  #hasFailed = false
  #unauthorizedRequests = 0
  /** Each request is checked several times, and most have the same header. */
  #lastAllowedHost: string | undefined

  constructor(options: ApiOptions) {
    this.#options = options
    this.callers = new Callers(options)
    this.#router = routerOf(options.routes)
    this.#isComplete = options.loadRoutes === undefined
    this.#across = new AcrossNodes(options.nodes, (head, body) => this.#answerPeer(head, body))
  }

  /** A file of the dashboard, which needs no token. Undefined: the request is for `open`. */
  file(head: HttpRequest): HttpAnswer | undefined {
    const { dashboard, log } = this.#options
    try {
      return this.#isAllowedHost(head.header('host')) ? dashboard?.files.answer(head) : undefined
    } catch (err) {
      log.error({ err }, 'cannot read the dashboard files')
      return errorAnswer(500, 'failed', 'cannot read the dashboard files; see the log')
    }
  }

  /** `open` for a request whose route may still have to be loaded. Never rejects. */
  async loadAndOpen(head: HttpRequest): Promise<OpenHttpRequest<AdminResponse>> {
    try {
      if (!this.#isComplete && !this.#router.find(head.method as findMyWay.HTTPMethod, head.target)) await this.#load()
    } catch (error) {
      return { bodyBytes: defaultBodyBytes, answer: () => Promise.resolve(this.#failure(head, error)) }
    }
    return this.open(head)
  }

  /** Requests share one attempt. After a failure, the next request tries again. @throws AdminProblem */
  #load(): Promise<void> {
    return (this.#loading ??= this.#replaceRoutes().finally(() => (this.#loading = undefined)))
  }

  async #replaceRoutes(): Promise<void> {
    const { routes, loadRoutes, log } = this.#options
    try {
      this.#router = routerOf((await loadRoutes?.()) ?? routes)
      this.#isComplete = true
    } catch (err) {
      // Any client can cause an attempt, so only the first failure is logged.
      if (!this.#hasFailed) log.error({ err }, 'cannot load the REST API')
      this.#hasFailed = true
      throw new AdminProblem(
        503,
        'not-loaded',
        'the broker cannot load its REST API; see its log. If godwit was updated or moved, restart the broker',
      )
    }
  }

  /** Checks the head of a request, so that only permitted clients can send a large body. Never rejects. */
  async open(head: HttpRequest): Promise<OpenHttpRequest<AdminResponse>> {
    const audit = this.#auditOf({ method: head.method, target: head.target, remote: this.callers.remoteOf(head) })
    try {
      this.#checkHost(head)
      const found = await this.#findFor(head, audit)
      const caller = await this.#authorize(head, scopeOf(found), audit)
      this.#checkLimit(found.route, caller.limit)
      const { bodyBytes = defaultBodyBytes } = found.route
      const failed = (error: unknown): AdminResponse => this.#failure(head, error)
      return { bodyBytes, answer: (body) => this.#handle(head, found, body, caller, audit).catch(failed) }
    } catch (error) {
      // The dashboard asks without a token whether it is logged in.
      const isProbe = knownProblem(error)?.status === 401 && head.method === 'GET' && !head.header('authorization')
      if (!isProbe) audit.failed(error)
      return { bodyBytes: defaultBodyBytes, answer: () => Promise.resolve(this.#failure(head, error)) }
    }
  }

  #auditOf(request: ForwardedRequest): RequestAudit {
    return new RequestAudit(this.#options.audited, request, this.#options.hasAuditLog)
  }

  #failure({ method, target }: HttpRequest, error: unknown): AdminResponse {
    if (error instanceof RefusedCaller && error.status === 401) this.#countUnauthorized(error)
    if (error instanceof AdminProblem)
      return errorAnswer(error.status, error.code, error.message, error.headers, error.fields)
    this.#options.log.error({ err: error, method, target }, 'a REST API request failed')
    return errorAnswer(500, 'failed', 'this is a bug in godwit; see its log')
  }

  #checkHost({ method, target, header }: HttpRequest): void {
    if (this.#isAllowedHost(header('host'))) return
    // Prometheus finds nodes by names that are not configured here. A web page does not have the token.
    const found = this.#router.find(method as findMyWay.HTTPMethod, target)?.store as Route | undefined
    if (found?.scope !== 'metrics') throw foreignHost
  }

  #isAllowedHost(header: string | undefined): boolean {
    if (header !== undefined && header === this.#lastAllowedHost) return true
    const isAllowed = isAllowedHost(header, this.#options, this.#options.dashboard?.publicUrl)
    if (isAllowed) this.#lastAllowedHost = header
    return isAllowed
  }

  async #authorize(head: HttpRequest, needed: Scope, audit: RequestAudit): Promise<Caller> {
    if (needed === 'public') return { scope: needed }
    const caller = await this.#identify(head)
    audit.sentBy(caller)
    if (includes(caller.scope, needed)) return caller
    const holder = caller.person ? 'user' : 'token'
    const detail = `this ${holder} has the ${caller.scope} scope, but this request requires ${neededText(needed)}`
    throw new AdminProblem(403, 'scope', detail)
  }

  /** @throws AdminProblem */
  #checkLimit(route: Route, limit: DeviceLimit | undefined): void {
    if (limit === undefined) return
    if (route.limited === undefined) throw beyondLimit(limit, 'this request is not allowed')
    // The configuration may have changed since the limit was made.
    const fault = reportedFault(limit, (name) => this.#options.ways?.isReported(name) ?? true)
    if (fault !== undefined) throw new AdminProblem(403, 'limited', fault)
  }

  /** A token can be revoked while the body of its request arrives, or while the request waits for an answer. */
  #checkNotEnded(caller: Caller): void {
    if (this.callers.hasEnded(caller)) throw unauthorized('the API token has been revoked or has expired')
  }

  #identify(head: HttpRequest): Promise<Caller> {
    return this.callers.identify(head, !this.#isAllowedHost(head.header('host')))
  }

  #countUnauthorized({ why, user }: RefusedCaller): void {
    const times = ++this.#unauthorizedRequests
    // Logs the 1st, 2nd, 4th, 8th … request, so that clients cannot fill the log.
    if ((times & (times - 1)) !== 0) return
    const { log } = this.#options
    if (user === undefined) log.warn({ times }, 'rejected a REST API request without a valid token')
    else log.warn({ times, user, why }, 'user authentication failed for the REST API')
  }

  /** Reports an unknown path or method only to callers with a scope. */
  async #findFor(head: HttpRequest, audit: RequestAudit): Promise<FoundRoute> {
    try {
      return this.#find(head, audit)
    } catch (error) {
      await this.#authorize(head, 'metrics', audit)
      throw error
    }
  }

  #find({ method, target }: Pick<HttpRequest, 'method' | 'target'>, audit: RequestAudit): FoundRoute {
    const cut = target.indexOf('?')
    const path = cut < 0 ? target : target.slice(0, cut)
    // The router would also accept a whole URL.
    if (!path.startsWith('/')) throw noSuchPath
    const found = this.#router.find(method as findMyWay.HTTPMethod, path)
    if (found) {
      const route = found.store as Route
      const query = new URLSearchParams(cut < 0 ? '' : target.slice(cut))
      audit.found(route, found.params, query)
      return { route, parameters: found.params, query }
    }
    const allowed = methods.filter((other) => this.#router.find(other, path) !== null)
    if (allowed.length === 0) throw noSuchPath
    const allow = allowed.join(', ')
    throw new AdminProblem(405, 'method', `this path accepts ${allow}`, { allow })
  }

  async #handle(
    head: HttpRequest,
    found: FoundRoute,
    body: Bytes,
    caller: Caller,
    audit: RequestAudit,
  ): Promise<AdminResponse> {
    const { route } = found
    const exchange: Exchange = {
      head,
      caller,
      headers: {},
      callers: this.callers,
      audit,
      isStillAllowed: () =>
        this.#identify(head)
          .then(({ scope, limit }) => {
            this.#checkLimit(route, limit)
            return scope === caller.scope && limitKey(limit) === limitKey(caller.limit)
          })
          .catch(() => false),
    }
    const request = audit.forwarded
    const value = await audit.run(async () => {
      this.#checkNotEnded(caller)
      // The bounds are not sent to other nodes.
      if (caller.bounds && found.query.has('node'))
        throw new AdminProblem(403, 'scope', `a token with the ${caller.scope} scope cannot choose a node`)
      // Prevents requests by forms of web pages, which cannot send JSON.
      if (body.length > 0 && head.header('content-type')?.split(';')[0]?.trim().toLowerCase() !== 'application/json')
        throw new AdminProblem(415, 'content-type', 'the body must be application/json')
      if (!route.direct) return this.#answer(request, found, body, audit)
      return route.handle({ ...inputOf(found, body), call: this.#callsFor(request), exchange })
    })
    if (route.method === 'GET') this.#checkNotEnded(caller)
    const hides = !includes(caller.scope, 'inspect') && route.withoutPayloads
    const answer = routeAnswer(route, hides ? hides(value as never) : value)
    return route.direct
      ? { ...answer, headers: { ...answer.headers, ...exchange.headers }, events: exchange.events }
      : answer
  }

  /**
   * Answers a request of the program that runs the broker, which needs neither HTTP nor a token.
   * @throws AdminProblem
   */
  async call(method: Route['method'], target: string, body?: object): Promise<unknown> {
    if (!this.#isComplete) await this.#load()
    const head = { method, target, remote: 'host program' }
    const audit = this.#auditOf(head)
    return audit.run(() => this.#answer(head, this.#find(head, audit), bytesOf(body), audit))
  }

  /** The requests of a handler. Its own request is in the audit log, and it may make thousands, so they are left out. */
  #callsFor({ remote, sender }: ForwardedRequest): ApiCall {
    return (route, input) => {
      const { target, body } = httpRequestOf(route, input)
      const head = { method: route.method, target, remote, sender }
      const audit = new RequestAudit(() => {}, head)
      return this.#run(head, this.#find(head, audit), bytesOf(body), audit) as never
    }
  }

  /** Answers a request that does not come from a handler. */
  async #answer(head: ForwardedRequest, found: FoundRoute, body: Bytes, audit: RequestAudit): Promise<unknown> {
    const { impact } = found.route
    const preview = impact && takePreview(found.query)
    if (preview) {
      if (preview.expected === undefined) audit.changesNothing()
      const counts = await impact(fieldsOf(found, body) as never, this.#callsFor(head))
      if (preview.expected === undefined) return { impact: counts }
      checkImpact(counts, preview.expected)
    }
    const answer = this.#run(head, found, body, audit)
    return found.route.supplement?.(answer as Promise<never>, this.#callsFor(head)) ?? answer
  }

  async #run(head: ForwardedRequest, found: FoundRoute, body: Bytes, audit: RequestAudit): Promise<unknown> {
    const { method, target, remote, sender } = head
    const { route, query } = found
    if (route.direct) throw noSuchPath
    // A handler's own requests have the limit of its caller.
    this.#checkLimit(route, sender?.limit)
    const node = query.get('node') ?? undefined
    query.delete('node')
    const input = inputOf(found, body, audit)
    // It names each field, because a spread takes several times as long.
    const request = {
      path: input.path,
      query: input.query,
      body: input.body,
      call: this.#callsFor(head),
      sender,
      remote,
    }
    return this.#across.run(route, request, node, { method, target: pathOf(target, query), remote, sender }, body)
  }

  /** Answers a request that another node has checked. */
  async #answerPeer(head: ForwardedRequest, body: Bytes): Promise<unknown> {
    if (!this.#isComplete) await this.#load()
    const { method, target } = head
    const audit = this.#auditOf(head)
    const found = this.#find(head, audit)
    if (found.route.direct) throw noSuchPath
    try {
      const call = this.#callsFor(head)
      return await audit.run(() =>
        found.route.handle({ ...inputOf(found, body, audit), call, sender: head.sender, remote: head.remote }),
      )
    } catch (error) {
      if (!knownProblem(error)) this.#options.log.error({ err: error, method, target }, 'a REST API request failed')
      throw error
    }
  }
}

type Router = findMyWay.Instance<findMyWay.HTTPVersion.V1>

function routerOf(routes: readonly Route[]): Router {
  const router = findMyWay({ maxParamLength: 8192 })
  for (const route of routes) router.on(route.method, route.path, () => {}, route)
  return router
}

const flag = z.stringbool()

function scopeOf({ route: { scope, payloadScope, contentFilters }, query }: FoundRoute): Scope {
  const hasPayloads = query.getAll('payload').some((value) => flag.safeParse(value).data !== false)
  const needed = payloadScope !== undefined && hasPayloads ? payloadScope : scope
  return contentFilters?.some((name) => query.has(name)) && !includes(needed, 'inspect') ? 'inspect' : needed
}

const noSuchPath = new AdminProblem(
  404,
  'not-found',
  `this path does not exist; GET ${paths.openApi.read.path} lists all paths`,
)
const methods = ['GET', 'POST', 'PUT', 'DELETE'] as const

function bytesOf(body: object | undefined): Bytes {
  return Buffer.from(body === undefined ? '' : JSON.stringify(body))
}

function pathOf(target: string, query: URLSearchParams): string {
  const path = target.split('?', 1)[0]!
  return query.size === 0 ? path : `${path}?${query.toString()}`
}

/**
 * Checks the parts of a request by the schemas of its route.
 * @param audit left out if the body may contain secrets
 * @throws AdminProblem
 */
function inputOf(
  { route, parameters, query }: FoundRoute,
  body: Bytes,
  audit?: RequestAudit,
): Omit<Parameters<Route['handle']>[0], 'call'> {
  // Unknown parameters are errors, because ignoring them would hide misspelt ones.
  for (const name of query.keys()) {
    if (!Object.hasOwn(route.query?.shape ?? {}, name))
      throw malformed(`this path has no parameter ${JSON.stringify(name)}`)
    if (new Set(query.getAll(name)).size > 1) throw malformed(`${name}: specified twice, with different values`)
  }
  const sent = route.method === 'GET' ? {} : parseBody(body)
  const input = {
    path: checked(route.parameters, parameters),
    query: route.query === undefined ? {} : checkedBy(route.query, Object.fromEntries(query)),
    body: checked(route.body, sent),
  } as Parameters<Route['handle']>[0]
  audit?.checked(input, sent)
  return input
}

/** The fields of a request in one object, as `ApiCall` takes them. @throws AdminProblem if the request is invalid */
function fieldsOf(found: FoundRoute, body: Bytes): object {
  const query = new URLSearchParams(found.query)
  query.delete('node')
  inputOf({ ...found, query }, body)
  const sent = found.route.body && (parseBody(body) as object)
  return { ...Object.fromEntries(found.query), ...sent, ...found.parameters }
}

function checked(schema: z.ZodType | undefined, value: unknown): unknown {
  return schema === undefined ? {} : checkedBy(schema, value)
}
