import type { ListPage, PageOptions } from '../methods.ts'
import { type Api, call, pathWith, unlessMissing } from '../requests.ts'
import type { GroupSummary, SourceDetails, SourceSummary } from './figures.ts'
import type { SourceItem } from './peek.ts'
import type { Settings, SourceKind } from './settings.ts'

/** `earliest`, `latest`, an offset, a Unix time in milliseconds, or a time in ISO 8601. */
type Position = string | number

type RemovalResult = Promise<{ readonly messages: number }>

/** A message of a queue or stream. */
export interface SourceMessage extends Omit<SourceItem, 'payload' | 'encoding'> {
  readonly payload: Uint8Array
}

interface SourceMethods<Kind extends SourceKind> {
  list(options?: PageOptions): Promise<ListPage<SourceSummary>>
  /** Undefined: there is none. */
  get(name: string): Promise<SourceDetails | undefined>
  /** Creates it, or replaces all its settings. They are those of the configuration. */
  set(name: string, settings?: Settings<Kind>): Promise<SourceDetails>
  /** Deletes it with its messages. */
  delete(name: string): RemovalResult
  peek(name: string, options?: PageOptions): Promise<ListPage<SourceMessage>>
}

export interface WorkQueueMethods extends SourceMethods<'queue'> {
  /** Deletes all messages, also those in flight. */
  purge(name: string): RemovalResult
}

export interface StreamMethods extends SourceMethods<'stream'> {
  peek(name: string, options?: PageOptions & { readonly from?: Position }): Promise<ListPage<SourceMessage>>
  trim(name: string, before: Position): RemovalResult
  offsets(name: string, options?: PageOptions): Promise<ListPage<GroupSummary>>
  /** Creates the group if it does not exist. */
  reset(name: string, group: string, to: Position): Promise<GroupSummary>
  rewind(name: string, group: string, by: { messages: number } | { seconds: number }): Promise<GroupSummary>
  deleteGroup(name: string, group: string): Promise<GroupSummary>
  /** Sends a session the messages again that match its subscriptions. With a `problem`, it has ended early. */
  replay(
    name: string,
    client: string,
    options: { readonly since: Position; readonly user?: string },
  ): Promise<{ readonly messages: number; readonly problem?: string | undefined }>
}

export function sourcePath(kind: SourceKind, name: string): string {
  return `/v1/${kind}s/${encodeURIComponent(name)}`
}

export function workQueueMethods(api: Api): WorkQueueMethods {
  return {
    ...sourceMethods(api, 'queue'),
    purge: (name) => call(api, 'DELETE', `${sourcePath('queue', name)}/messages`),
  }
}

export function streamMethods(api: Api): StreamMethods {
  const post = <Answer>(name: string, action: string, body: object): Promise<Answer> =>
    call(api, 'POST', `${sourcePath('stream', name)}/${action}`, body)
  return {
    ...sourceMethods(api, 'stream'),
    trim: (name, before) => post(name, 'trim', { before }),
    offsets: (name, options = {}) => call(api, 'GET', pathWith(`${sourcePath('stream', name)}/groups`, options)),
    reset: (name, group, to) => post(name, 'groups/reset', { group, to }),
    rewind: (name, group, by) => post(name, 'groups/rewind', { ...by, group }),
    deleteGroup: (name, group) => post(name, 'groups/delete', { group }),
    replay: (name, client, options) => post(name, 'replay', { ...options, client }),
  }
}

function sourceMethods<Kind extends SourceKind>(api: Api, kind: Kind): SourceMethods<Kind> {
  return {
    list: (options = {}) => call(api, 'GET', pathWith(`/v1/${kind}s`, options)),
    get: (name) => unlessMissing(call(api, 'GET', sourcePath(kind, name))),
    set: (name, settings) => call(api, 'PUT', sourcePath(kind, name), settings),
    delete: (name) => call(api, 'DELETE', sourcePath(kind, name)),
    async peek(name, options) {
      const path = pathWith(`${sourcePath(kind, name)}/messages`, { ...options, payload: true })
      const page = await call<ListPage<SourceItem>>(api, 'GET', path)
      return { ...page, items: page.items.map(withBytes) }
    },
  }
}

function withBytes({ payload = '', encoding, ...rest }: SourceItem): SourceMessage {
  return { ...rest, payload: Buffer.from(payload, encoding) }
}
