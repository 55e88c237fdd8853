import type { KafkaConnection } from './connection.ts'
import type { KafkaServer } from './server.ts'
import type { AnyField, Read, Written } from './wire/fields.ts'

/** One kind of request. Declare it with `satisfies Api`. */
export interface Api {
  readonly key: number
  /** All versions from 0 are advertised, because clients derive features from the old ones. */
  readonly maxVersion: number
  /** Earlier versions have records of format 0 or 1, which are refused. */
  readonly recordsFrom?: number
  readonly flexibleFrom: number
  readonly request: AnyField
  readonly response: AnyField
  /** Later requests begin before this one is answered, unless the connection is held. Answers keep their order. */
  readonly isPipelined?: boolean
  /** Consumers send it on their separate connection to the coordinator. */
  readonly isForCoordinator?: boolean
}

/** A request that the Kafka output sends too. Its table is in `tables`, so that the output loads no handler. */
export interface NamedApi extends Api {
  readonly name: string
}

export type RequestOf<A extends Api> = Read<A['request']>
export type ResponseOf<A extends Api> = Written<A['response']>

/** A request that waits for its answer. */
export interface Call<A extends Api> {
  /** It has logged in. */
  readonly client: KafkaConnection
  readonly version: number
  /** Call it once, now or later. The next request never begins inside it. @param response undefined: nothing is sent */
  readonly respond: (response: ResponseOf<A> | undefined) => void
  /** Called if the connection closes before the answer. */
  onClosed?: () => void
  /** Called if the node begins to stop before the answer. */
  onStopping?: () => void
}

export interface Handler {
  readonly api: Api
  readonly handle: (request: never, call: never) => void
}

/** @param handle what it throws closes the connection */
export function handler<A extends Api>(api: A, handle: (request: RequestOf<A>, call: Call<A>) => void): Handler {
  return { api, handle }
}

export type KafkaContext = Pick<
  KafkaServer,
  'broker' | 'brokers' | 'topics' | 'holders' | 'gate' | 'transactions' | 'replaced'
>

/** Handlers with their shared state. It is built before the broker is restored, so it may open channels. */
export interface KafkaService {
  readonly handlers: readonly Handler[]
  tick?(nowMs: number): void
  closed?(client: KafkaConnection): void
}
