import { AdminProblem } from '../../admin/api/admin-problem.ts'
import { pagesOf } from '../../admin/api/index.ts'
import { type AdminMethods, adminMethods } from '../../admin/methods.ts'
import { callDevice, type CalledDevice, type CallOptions, type ApiOf } from './call-device.ts'
import { anyOf } from './waiting.ts'

const lists = [
  'bans',
  'commands',
  'deadLetters',
  'delayed',
  'desired',
  'devices',
  'groups',
  'outputs',
  'queues',
  'retained',
  'rules',
  'sessions',
  'streams',
  'subscriptions',
  'users',
] as const
type ListName = (typeof lists)[number]

interface AnyPage {
  readonly items: readonly unknown[]
  readonly next?: string | undefined
  readonly unreachable?: readonly string[] | undefined
}

export interface SignalOption {
  readonly signal?: AbortSignal | undefined
}

type List<Name extends ListName> = AdminMethods[Name]['list']

interface AllItems<Name extends ListName> {
  /** The items of all pages of `list`. It fails with `no-answer` if the items of a node are missing. */
  all(
    options?: Omit<NonNullable<Parameters<List<Name>>[0]>, 'cursor' | 'limit'> & SignalOption,
  ): AsyncGenerator<Awaited<ReturnType<List<Name>>>['items'][number], void, void>
}

type ListMethods = { readonly [Name in ListName]: AdminMethods[Name] & AllItems<Name> }

/** What an embedded broker and the client of `connect` have in common. */
export interface BrokerMethods extends Omit<AdminMethods, ListName>, Omit<ListMethods, 'commands'> {
  /** Commands for devices, with an outcome for each device. */
  readonly commands: ListMethods['commands'] & {
    /**
     * Sends a command to one device, and returns its response: parsed if it is JSON, or else as text or bytes. Nothing checks that
     * it has the type `T`. When the time runs out, it cancels the command and rejects with the code `timed-out`.
     */
    call<T = unknown>(device: CalledDevice, options: CallOptions): Promise<T>
  }
}

const pageItems = 1000

/** @param signal ends all requests */
export function brokerMethods(apiOf: ApiOf, signal?: AbortSignal): BrokerMethods {
  const methods = adminMethods(apiOf(signal))
  const withAll = (name: ListName): object => ({
    ...methods[name],
    all({ signal: own, ...options }: SignalOption = {}) {
      const list = adminMethods(apiOf(anyOf(signal, own)))[name] as { list(options: object): Promise<AnyPage> }
      return itemsOf((cursor) => list.list({ limit: pageItems, ...options, cursor }))
    },
  })
  const paged = Object.fromEntries(lists.map((name) => [name, withAll(name)])) as ListMethods
  const call = async <T>(device: CalledDevice, options: CallOptions): Promise<T> =>
    (await callDevice(apiOf, device, options, anyOf(signal, options.signal))) as T
  return { ...methods, ...paged, commands: { ...paged.commands, call } }
}

async function* itemsOf(read: (cursor?: string) => Promise<AnyPage>): AsyncGenerator<unknown, void, void> {
  for await (const { items, unreachable = [] } of pagesOf(read)) {
    if (unreachable.length > 0) {
      const detail = `the list would be incomplete, because these nodes did not respond: ${unreachable.join(', ')}`
      throw new AdminProblem(504, 'no-answer', detail, {}, { unreachable })
    }
    yield* items
  }
}
