import {
  anything,
  number,
  objectWith,
  optional,
  record,
  string,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import type { DeviceLimit } from '../api/device-limit.ts'
import type { ErrorCode } from '../api/error-codes.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import type { Bytes } from '../../base/host.ts'
import type { HttpRequest } from '../../base/platform/http/server.ts'
import type { TokenBounds } from '../callers/bounds.ts'
import { beyondLimit } from '../callers/limit.ts'
import { mergePages, parsePage } from '../pages.ts'
import { AdminProblem, knownProblem } from '../http/problem.ts'
import type { Route } from '../http/route.ts'

/** The other nodes of the cluster. */
export interface OtherNodes {
  readonly self: string
  /** All nodes that should be running, without this one. */
  names(): readonly string[]
  /** Sends a request to a node. Undefined: it has not answered. @param slow no time limit while the link is up */
  ask(node: string, request: PeerRequest, slow: boolean): Promise<PeerAnswer | undefined>
  /** Sets the function that answers such requests, and never rejects. Until then they get no answer. */
  serve(answer: (request: PeerRequest) => Promise<PeerAnswer>): void
}

export const noOtherNodes: OtherNodes = {
  self: 'alone',
  names: () => [],
  ask: () => Promise.resolve(undefined),
  serve() {},
}

/** A request as one node sends it to another. */
export interface ForwardedRequest extends Omit<HttpRequest, 'header'> {
  /** Absent in the requests of the host program. */
  readonly sender?: RequestSender | undefined
}

/** What handlers and the audit log know about the caller. */
export interface RequestSender {
  readonly scope?: string | undefined
  readonly user?: string | undefined
  /** The name of the token, or of its file. */
  readonly token?: string | undefined
  readonly limit?: DeviceLimit | undefined
  /** Applies only on the node that got the request. */
  readonly bounds?: TokenBounds | undefined
}

export type PeerRequest = ForwardedRequest & { readonly body: string }

export const peerAnswerShape = objectWith({
  value: anything,
  problem: optional(objectWith({ status: number, code: string, detail: string, fields: optional(record(anything)) })),
})
/** What a node answers to another one: `value`, or a problem. */
export type PeerAnswer = TypeOf<typeof peerAnswerShape>

type Input = Parameters<Route['handle']>[0]

/** Answers a request by this node, by another one, or by all of them; see `Nodes` in `route.ts`. */
export class AcrossNodes {
  readonly #nodes: OtherNodes

  constructor(nodes: OtherNodes, answer: (request: ForwardedRequest, body: Bytes) => Promise<unknown>) {
    this.#nodes = nodes
    nodes.serve(({ body, ...request }) => {
      const run = () => answer(request, Buffer.from(body))
      return peerAnswer(run)
    })
  }

  /** @param node named by the request; undefined: the route decides */
  async run(
    route: Route,
    input: Input,
    node: string | undefined,
    request: ForwardedRequest,
    body: Bytes,
  ): Promise<unknown> {
    const limit = request.sender?.limit
    // Every node has all devices. Another node may have other settings, and one of 0.9.0 would ignore the limit.
    if (limit && (node !== undefined || route.hosts || (route.nodes ?? 'this') !== 'this'))
      throw beyondLimit(limit, 'a request cannot be passed to a node')
    const delegated = node === undefined && route.delegate?.(input)
    if (delegated) return delegated
    const { nodes = 'this', slow = false } = route
    const { self } = this.#nodes
    const local = (): Promise<unknown> => new Promise((resolve) => resolve(route.handle(input)))
    const ask = (other: string): Promise<unknown> => this.#ask(other, request, body, slow)
    const known = [self, ...this.#nodes.names()]
    const hosts = node === undefined ? route.hosts?.(input) : route.hosts && [node]
    const asked = hosts ?? (node === undefined ? known : [node])
    const unknown = asked.find((name) => !known.includes(name))
    if (unknown !== undefined)
      throw new AdminProblem(404, 'no-such-node', `no node is named ${JSON.stringify(unknown)}`)
    const answerOf = (name: string): Promise<unknown> => (name === self ? local() : ask(name))
    if (hosts)
      return inOrder(asked, answerOf, route.merge).then((answer) => route.complete?.(answer as never, input) ?? answer)
    if (nodes === 'this') return answerOf(node ?? self)
    if (nodes === 'first') return firstOf(asked, answerOf)
    return this.#combine(route, input, await Promise.all(asked.map((name) => resultOf(name, answerOf(name)))))
  }

  #combine(route: Route, input: Input, answers: readonly NodeResult[]): object {
    const { self } = this.#nodes
    const unreachable = answers.filter((answer) => !('value' in answer)).map(({ node }) => node)
    const missing = unreachable.length > 0 && { unreachable }
    const answered = answers.filter((answer) => 'value' in answer)
    const values = answered.map(({ value }) => value as never)
    if (route.combine) return { ...route.combine(values, input), ...missing }
    if (route.nodes === 'all')
      return { nodes: answered.map(({ node, value }) => ({ node, ...(value as object) })), ...missing }
    const pages = answered.map(({ node, value }) => (node === self ? (value as Page<unknown>) : parsePage(value)))
    const { limit, natural } = input.query as unknown as PageRequest
    return { ...mergePages(pages, limit, natural, route.mergeItems), ...missing }
  }

  async #ask(node: string, request: ForwardedRequest, body: Bytes, slow: boolean): Promise<unknown> {
    const sent: PeerRequest = { ...request, body: Buffer.from(body).toString() }
    const answer = await this.#nodes.ask(node, sent, slow)
    if (!answer) throw new AdminProblem(504, 'no-answer', `node ${node} did not respond`)
    const { problem, value } = answer
    if (problem?.code === 'not-found' || problem?.code === 'method')
      throw new AdminProblem(504, 'no-answer', `node ${node} runs an older release that does not support this request`)
    // This node has accepted the parameter.
    if (problem?.detail.startsWith('this path has no parameter'))
      throw new AdminProblem(
        problem.status,
        problem.code as ErrorCode,
        `node ${node} runs an older release: ${problem.detail}`,
      )
    if (problem) throw new AdminProblem(problem.status, problem.code as ErrorCode, problem.detail, {}, problem.fields)
    return value
  }
}

/** Stops at the first node that refuses the request or does not answer. */
async function inOrder(
  nodes: readonly string[],
  answerOf: (node: string) => Promise<unknown>,
  merge: Route['merge'],
): Promise<unknown> {
  const answers: unknown[] = []
  for (const node of nodes) answers.push(await answerOf(node))
  return merge ? answers.reduce((a, b) => merge(a as never, b as never)) : answers.at(-1)
}

/** This node first, then all others at once. */
async function firstOf(nodes: readonly string[], answerOf: (node: string) => Promise<unknown>): Promise<unknown> {
  let missing: AdminProblem | undefined
  const unanswered: AdminProblem[] = []
  const unlessMissing = async (node: string): Promise<unknown> => {
    try {
      return await answerOf(node)
    } catch (error) {
      const problem = knownProblem(error)
      if (problem?.code === 'no-answer') unanswered.push(problem)
      else if (problem?.status === 404) missing = problem
      else throw error
      return undefined
    }
  }
  const [self, ...others] = nodes
  const here = self === undefined ? undefined : await unlessMissing(self)
  const found = here ?? (await Promise.all(others.map(unlessMissing))).find((answer) => answer !== undefined)
  if (found !== undefined) return found
  if (unanswered.length === 0) throw missing!
  // A node without an answer may have it.
  const elsewhere = missing === undefined ? '' : `${missing.message} on the other nodes, and `
  throw new AdminProblem(504, 'no-answer', elsewhere + unanswered.map(({ message }) => message).join(', '))
}

interface NodeResult {
  readonly node: string
  readonly value?: unknown
}

/** A node that does not answer is left out; any other problem is an error of the request. */
async function resultOf(node: string, answer: Promise<unknown>): Promise<NodeResult> {
  try {
    return { node, value: await answer }
  } catch (error) {
    if (knownProblem(error)?.code !== 'no-answer') throw error
    return { node }
  }
}

async function peerAnswer(answer: () => Promise<unknown>): Promise<PeerAnswer> {
  try {
    return { value: await answer() }
  } catch (error) {
    const problem = knownProblem(error)
    if (problem)
      return {
        problem: { status: problem.status, code: problem.code, detail: problem.message, fields: { ...problem.fields } },
      }
    return { problem: { status: 500, code: 'failed', detail: 'this is a bug in godwit; see its log' } }
  }
}
