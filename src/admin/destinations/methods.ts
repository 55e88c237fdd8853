import { api, type ApiCall } from '../api/index.ts'
import type { ListPage } from '../api/pages.ts'
import type { Settings, DestinationKind } from '../api/destination-settings.ts'
import type { GroupSummary, SourceDetails, DestinationItem, PeekFilters, SourceSummary } from '../api/destinations.ts'
import type { PageOptions } from '../methods.ts'
import { unlessMissing } from '../http/requests.ts'

/** `earliest`, `latest`, an offset, a Unix time in milliseconds, or a time in ISO 8601. */
export type GivenPosition = string | number

/** Without `partition`, a method applies to all partitions. */
type PartitionOption = { readonly partition?: number }

type RemovalResult = Promise<{ readonly messages: number }>

/** A message of a queue or stream. */
export interface SourceMessage extends Omit<DestinationItem, 'payload' | 'encoding'> {
  readonly payload: Uint8Array
}

interface DestinationMethods<Kind extends DestinationKind> {
  list(options?: PageOptions): Promise<ListPage<SourceSummary>>
  /** Undefined: there is none. */
  get(name: string, options?: PartitionOption): Promise<SourceDetails | undefined>
  /** Creates it, or replaces all its settings. They are those of the configuration. Settings that delete stored messages need `deleteMessages`. */
  set(
    name: string,
    settings?: Settings<Kind>,
    options?: { readonly deleteMessages?: boolean },
  ): Promise<SourceDetails & { readonly deletedMessages?: number }>
  /** Deletes it with its messages. */
  delete(name: string): RemovalResult
  /** With a filter, a page can be short or empty although it has `next`. */
  peek(
    name: string,
    options?: PageOptions & PeekFilters & PartitionOption & { readonly newest?: boolean },
  ): Promise<ListPage<SourceMessage>>
}

export interface WorkQueueMethods extends DestinationMethods<'queue'> {
  /** Deletes all messages, also those in flight. */
  purge(name: string, options?: PartitionOption): RemovalResult
}

export interface StreamMethods extends DestinationMethods<'stream'> {
  /** Begins at `from`, or with the `last` so many messages. With a filter, use `newest` in place of `last`. */
  peek(
    name: string,
    options?: PageOptions &
      PeekFilters &
      PartitionOption & { readonly from?: GivenPosition; readonly last?: number; readonly newest?: boolean },
  ): Promise<ListPage<SourceMessage>>
  trim(name: string, before: GivenPosition, options?: PartitionOption): RemovalResult
  offsets(name: string, options?: PageOptions & PartitionOption): Promise<ListPage<GroupSummary>>
  /** Creates the group if it does not exist. */
  reset(name: string, group: string, to: GivenPosition, options?: PartitionOption): Promise<GroupSummary>
  rewind(
    name: string,
    group: string,
    by: { messages: number } | { seconds: number },
    options?: PartitionOption,
  ): Promise<GroupSummary>
  deleteGroup(name: string, group: string, options?: PartitionOption): Promise<GroupSummary>
  /** Sends a session the messages again that match its subscriptions. With a `problem`, it has ended early. */
  replay(
    name: string,
    client: string,
    options: { readonly since: GivenPosition; readonly user?: string },
  ): Promise<{ readonly messages: number; readonly problem?: string | undefined }>
}

export function workQueueMethods(call: ApiCall): WorkQueueMethods {
  return {
    ...destinationMethods(call, api.queues),
    set: (name, settings, options) => call(api.queues.set, { ...settings, ...options, name }),
    purge: (name, options) => dryRunRefusal(options) ?? call(api.queues.purge, { name, partition: options?.partition }),
  }
}

export function streamMethods(call: ApiCall): StreamMethods {
  const { streams } = api
  return {
    ...destinationMethods(call, streams),
    set: (name, settings, options) => call(streams.set, { ...settings, ...options, name }),
    trim: (name, before, options) =>
      dryRunRefusal(options) ?? call(streams.trim, { name, before, partition: options?.partition }),
    offsets: (name, options) => call(streams.groups, { ...options, name }),
    reset: (name, group, to, options) => call(streams.resetGroup, { name, group, to, partition: options?.partition }),
    rewind: (name, group, by, options) =>
      call(streams.rewindGroup, { ...by, name, group, partition: options?.partition }),
    deleteGroup: (name, group, options) => call(streams.deleteGroup, { name, group, partition: options?.partition }),
    replay: (name, client, options) => call(streams.replay, { ...options, name, client }),
  }
}

function destinationMethods(
  call: ApiCall,
  routes: typeof api.queues | typeof api.streams,
): Omit<DestinationMethods<DestinationKind>, 'set'> {
  return {
    list: (options = {}) => call(routes.list, options),
    get: (name, options) => unlessMissing(call(routes.show, { name, partition: options?.partition })),
    delete: (name, options?: unknown) => dryRunRefusal(options) ?? call(routes.delete, { name }),
    async peek(name, options) {
      const page = await call(routes.peek, { ...options, name, payload: true })
      return { ...page, items: page.items.map(withBytes) }
    },
  }
}

/** Other methods have this option, so a program without types may rely on it here. */
function dryRunRefusal(options: unknown): Promise<never> | undefined {
  const isDryRun = (options as { dryRun?: unknown } | undefined)?.dryRun === true
  return isDryRun ? Promise.reject(new TypeError('dryRun: this method has no such option')) : undefined
}

function withBytes({ payload = '', encoding, ...rest }: DestinationItem): SourceMessage {
  return { ...rest, payload: Buffer.from(payload, encoding) }
}
