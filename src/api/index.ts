import type { accessContract } from './access.ts'
import type { clusterContract } from './cluster.ts'
import type { configContract, logLevelContract } from './configuration.ts'
import type { deadLetterContract } from './dead-letters.ts'
import type { delayedContract } from './delayed.ts'
import type { diagnosticsContract } from './diagnostics.ts'
import type { eventContract } from './events.ts'
import type { healthContract } from './health.ts'
import type { liveContract } from './live.ts'
import type { logInContract } from './log-in.ts'
import type { messageContract } from './messages.ts'
import { type RouteAddress, paths } from './paths.ts'
import type { sessionQueueContract } from './queue.ts'
import type { replicaContract } from './replica.ts'
import type { retainedContract } from './retained.ts'
import type { SpecAnswer, SpecInput } from './route.ts'
import type { sessionContract } from './sessions.ts'
import type { streamContract, workQueueContract } from './sources.ts'
import type { metricsContract, statsContract } from './stats.ts'
import type { subscriptionContract } from './subscriptions.ts'
import type { topicContract } from './topics.ts'
import type { traceContract } from './traces.ts'

// What clients of the admin API use. It imports only the types of the schemas, so that no client loads zod.

interface Contracts {
  access: typeof accessContract
  cluster: typeof clusterContract
  config: typeof configContract
  logLevel: typeof logLevelContract
  deadLetters: typeof deadLetterContract
  delayed: typeof delayedContract
  events: typeof eventContract
  stats: typeof statsContract
  live: typeof liveContract
  logIn: typeof logInContract
  diagnostics: typeof diagnosticsContract
  metrics: typeof metricsContract
  topics: typeof topicContract
  sessionQueue: typeof sessionQueueContract
  replica: typeof replicaContract
  retained: typeof retainedContract
  messages: typeof messageContract
  sessions: typeof sessionContract
  subscriptions: typeof subscriptionContract
  traces: typeof traceContract
  health: typeof healthContract
  queues: typeof workQueueContract
  streams: typeof streamContract
}

/** The address of a route, with the types of its request and answer. */
export interface ApiRoute<Input = never, Answer = unknown> extends RouteAddress {
  /** Never present: it only carries the types. */
  readonly types?: (input: Input) => Answer
}

export type InputOf<Route> = Route extends ApiRoute<infer Input> ? Input : never
export type AnswerOf<Route> = Route extends ApiRoute<never, infer Answer> ? Answer : never

/** All routes: `client.call(api.sessions.disconnect, { id })`. */
export const api: {
  readonly [Group in keyof Contracts]: {
    readonly [Name in keyof Contracts[Group]]: ApiRoute<
      SpecInput<Contracts[Group][Name]>,
      SpecAnswer<Contracts[Group][Name]>
    >
  }
} = paths

export type ApiCall = <Input extends object, Answer>(
  route: ApiRoute<Input, Answer>,
  input: NoInfer<Input>,
) => Promise<Answer>

/** Distributes the fields of a request to path, query and body. Undefined values are left out. */
export function httpRequestOf(
  { path, inQuery }: RouteAddress,
  input: object,
): { target: string; body: object | undefined } {
  const fields = new Map<string, unknown>(Object.entries(input).filter(([, value]) => value !== undefined))
  const take = (name: string): string => {
    const value = fields.get(name)
    fields.delete(name)
    return String(value)
  }
  const filled = path.replace(/:(\w+)/g, (_, name: string) => encodeURIComponent(take(name)))
  const names = [...fields.keys()].filter((name) => inQuery?.includes(name) ?? true)
  const query = new URLSearchParams(names.map((name): [string, string] => [name, take(name)])).toString()
  return { target: query === '' ? filled : `${filled}?${query}`, body: inQuery && Object.fromEntries(fields) }
}
