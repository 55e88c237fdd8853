import type { AdminEvent, AuditOutcome } from '../../clients/access/audit.ts'
import { type Grant, RefusedCaller } from '../callers/caller.ts'
import type { ForwardedRequest, RequestSender } from '../cluster/across-nodes.ts'
import { knownProblem } from './problem.ts'
import type { Route } from './route.ts'

type Fields = Readonly<Record<string, unknown>>
type Input = Record<'path' | 'query' | 'body', object>

/** A request of 1,000 messages must not fill the buffer of the audit log. */
const maxListed = 100

/** Collects what is known about one request, and writes its lines to the audit log. */
export class RequestAudit {
  readonly #write: (event: AdminEvent) => void
  readonly #request: ForwardedRequest
  #action: string
  #route: Route | undefined
  #target: Fields = {}
  #isPreview = false
  #sender: RequestSender | undefined
  readonly #hasLog: () => boolean
  /** What `checked` has not added to the target and the action yet. */
  #unread: { readonly input: Input; readonly sent: unknown } | undefined

  /**
   * @param request its query is left out: a parameter that the route does not have may be a token
   * @param hasLog false: `write` has no effect, so a successful request need not be described
   */
  constructor(write: (event: AdminEvent) => void, request: ForwardedRequest, hasLog = (): boolean => true) {
    this.#hasLog = hasLog
    this.#write = write
    this.#request = request
    this.#sender = request.sender
    this.#action = `${request.method === 'POST' ? '' : `${request.method} `}${request.target.split('?', 1)[0]!}`
  }

  /** The request for other nodes, whose audit logs name the same sender. */
  get forwarded(): ForwardedRequest {
    const { method, target, remote } = this.#request
    return { method, target, remote, sender: this.#sender }
  }

  sentBy({ scope, limit, bounds, person, token }: Grant): void {
    this.#sender = { scope, user: person?.user, token: token?.name, ...(limit && { limit }), ...(bounds && { bounds }) }
  }

  /** The route is known. */
  found(route: Route, parameters: Fields, query: URLSearchParams): void {
    this.#route = route
    this.#target = parameters
    if (query.size === 0) return
    const known = [...query].filter(([name]) => name === 'node' || Object.hasOwn(route.query?.shape ?? {}, name))
    this.#target = { ...parameters, ...Object.fromEntries(known) }
    if (known.length > 0) this.#action += `?${new URLSearchParams(known).toString()}`
  }

  /** The request is valid, and begins. @param sent the body before defaults were added */
  checked(input: Input, sent: unknown): void {
    if (!this.#isChange) return
    this.#unread = { input, sent }
    // A reload can still add a log before the request ends.
    if (!this.#hasLog()) return
    this.#readInput()
    // The process may end before a slow change does.
    if (this.#route!.slow) this.#write({ event: 'administration-started', ...this.#common() })
  }

  /** The request is only a preview. */
  changesNothing(): void {
    this.#isPreview = true
  }

  /** Replaces method and path. */
  describe(action: string): void {
    this.#action = action
  }

  /** Runs the request, and records its outcome. */
  async run<Answer>(handle: () => Answer | Promise<Answer>): Promise<Answer> {
    try {
      const answer = await handle()
      if (this.#isChange && this.#hasLog()) this.#done(Object(answer) as Fields)
      // Otherwise, the parsed body would stay in memory until the answer is written.
      this.#unread = undefined
      return answer
    } catch (error) {
      this.failed(error)
      throw error
    }
  }

  failed(error: unknown): void {
    const { status = 500, code = 'failed', message = 'see the log' } = knownProblem(error) ?? {}
    const refusal = error instanceof RefusedCaller ? error : undefined
    if (refusal?.user !== undefined) this.#sender = { user: refusal.user }
    const why = refusal?.why ?? message
    this.#readInput()
    const line = { ...this.#common(), status, error: code, why }
    if (status === 401) this.#write({ event: 'log-in-denied', ...line })
    // Anybody can send requests to a public route, so they are combined like other refusals.
    else if (status === 403 || (this.#isChange && this.#route!.scope === 'public'))
      this.#write({ event: 'refused', ...line })
    else if (this.#isChange && code === 'partly-accepted')
      this.#write({ event: 'administration', ...line, outcome: 'partial' })
    else if (this.#isChange)
      this.#write({ event: 'administration', ...line, outcome: status === 504 ? 'unknown' : 'failed' })
  }

  #readInput(): void {
    if (this.#unread === undefined) return
    const { input, sent } = this.#unread
    const { path, query, body } = input
    this.#unread = undefined
    this.#target = { ...this.#target, ...path, ...query, ...withoutContent(body), ...namesIn(body) }
    const text = this.#route!.body === undefined ? '{}' : JSON.stringify(withoutContent(sent as object))
    if (text !== '{}') this.#action += ` ${text}`
  }

  #done(answer: Fields): void {
    this.#readInput()
    const outcome = this.#target['dryRun'] === true ? 'dry-run' : outcomeOf(answer)
    const result = { ...this.#route!.audited?.(answer as never), ...countsOf(answer) }
    this.#write({ event: 'administration', ...this.#common(), status: 200, outcome, result })
  }

  /** Some requests that only read are a POST, as their parameters are too long for a URL. */
  get #isChange(): boolean {
    const route = this.#route
    if (route === undefined || route.method === 'GET' || route.onlyReads || this.#isPreview) return false
    return route.scope !== 'read' || route.direct === true
  }

  #common() {
    const { scope, user, token } = this.#sender ?? {}
    return {
      party: { user, remote: this.#request.remote },
      action: this.#action,
      target: { ...this.#target },
      scope,
      token,
    }
  }
}

/** Leaves out the content of messages, passwords and their hashes, and shortens long lists. */
function withoutContent(body: object): Fields {
  const { payload: _, properties: __, password, ...fields } = body as Fields
  const entries = Object.entries(fields).flatMap(([name, value]): [string, unknown][] => {
    if (name === 'to' && typeof value === 'object' && value !== null) return [[name, withoutContent(value)]]
    if (!Array.isArray(value)) return [[name, value]]
    if (name === 'messages' || name === 'lines') return [[name, value.length]]
    if (name === 'attributes' && typeof value[0] !== 'string')
      return Object.entries(
        listed(
          'attributesOf',
          value.map((user: Fields) => user['name']),
        ),
      )
    return Object.entries(listed(name, name === 'users' ? value.map(userChangeOf) : value))
  })
  return { ...Object.fromEntries(entries), ...(password !== undefined && { newPassword: true }) }
}

function userChangeOf({ name, user }: Fields): Fields {
  const { tenant, groups } = Object(user) as Fields
  return user === undefined ? { name, removed: true } : { name, tenant, groups }
}

function namesIn({ messages }: { readonly messages?: unknown }): Fields {
  if (!Array.isArray(messages)) return {}
  return { ...distinct(messages, 'topic', 'topics'), ...distinct(messages, 'tenant', 'tenants') }
}

/** The values of a field of messages, which are not checked yet. */
function distinct(messages: readonly unknown[], field: string, name: string): Fields {
  const texts = messages.map((one) => (one as Fields | null)?.[field]).filter((text) => typeof text === 'string')
  return texts.length === 0 ? {} : listed(name, [...new Set(texts)])
}

function listed(name: string, all: readonly unknown[]): Fields {
  return {
    [name]: all.slice(0, maxListed),
    ...(all.length > maxListed && { [`${name}NotListed`]: all.length - maxListed }),
  }
}

/** An answer with the status 200 can report that a part of the change was not made. */
function outcomeOf({ accepted, refused, stopped, unreachable, problem, remaining }: Fields): AuditOutcome {
  const isIncomplete =
    (Array.isArray(refused) && refused.length > 0) || [stopped, unreachable, problem, remaining].some(Boolean)
  if (!isIncomplete) return 'done'
  return accepted === 0 ? 'failed' : 'partial'
}

/** The numbers of an answer, and the lengths of its lists. Its texts may be payloads or codes. */
function countsOf(answer: Fields): Fields {
  const entries = Object.entries(answer).flatMap(([name, value]): [string, unknown][] => {
    if (name === 'nodes' && Array.isArray(value)) return [[name, value.map(countsOf)]]
    if (Array.isArray(value)) return [[name, value.length]]
    return typeof value === 'number' || typeof value === 'boolean' || name === 'node' ? [[name, value]] : []
  })
  return Object.fromEntries(entries)
}
