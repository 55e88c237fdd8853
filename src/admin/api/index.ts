import type * as contracts from './contracts.ts'
import { type RouteAddress, paths } from './paths.ts'
import type { SpecAnswer, SpecInput } from './route.ts'

// What clients of the admin API use. It imports only the types of the schemas, so that no client loads zod.

type Contracts = typeof contracts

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

/** Reads one page after the other, each with `next` of the previous one. */
export async function* pagesOf<Cursor, Page extends { readonly next?: Cursor | undefined }>(
  read: (cursor?: Cursor) => Promise<Page>,
): AsyncGenerator<Page, void, void> {
  let page = await read()
  yield page
  while (page.next !== undefined) yield (page = await read(page.next))
}

/** The items of all pages of a list. */
export async function allOf<Item>(
  read: (page: {
    limit: number
    cursor: string | undefined
  }) => Promise<{ items: readonly Item[]; next?: string | undefined }>,
): Promise<Item[]> {
  const pages = await Array.fromAsync(pagesOf((cursor?: string) => read({ limit: 1000, cursor })))
  return pages.flatMap(({ items }) => items)
}
