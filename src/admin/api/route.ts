import type { z } from 'zod'
import type { ListPage } from './pages.ts'
import type { RouteAddress } from './paths.ts'
import type { Scope } from './scopes.ts'

/**
 * Which nodes of a cluster answer a request that names none with `?node=`.
 *
 *   this    the node that got the request
 *   first   this node, or else the first other one that does not answer 404: for one session, one queue …
 *   pages   all; their pages are merged to one (`pages.ts`)
 *   all     all; the answer is { nodes: [{ node, … }] }
 */
export type Nodes = 'this' | 'first' | 'pages' | 'all'

/** What a route accepts and answers. Its method and path are in `paths.ts`, its handler is in `admin/routes`. */
export interface RouteSpec {
  readonly summary: string
  readonly scope: Scope
  /**
   * How the handler keeps a limited caller to its devices, as a sentence for the reference. Without it, such a caller is denied.
   * The handler gets the limit as `sender.limit`, or as `exchange.caller.limit` in a `direct` route.
   */
  readonly limited?: string
  /** The parameter `payload` is accepted only from tokens with this scope. */
  readonly payloadScope?: Scope
  /** Query parameters that test payloads or properties, and so need the scope `inspect`. */
  readonly contentFilters?: readonly string[] | undefined
  /** Default: `this`. */
  readonly nodes?: Nodes
  /** With `all`: the answers of the nodes are combined to one with the same schema. */
  readonly combined?: true
  /** Only over HTTP. The request may contain secrets, so it is not forwarded, and its body is not audited. */
  readonly direct?: true
  /** Changes nothing, although it is no GET and needs more than the scope `read`. So it is not audited. */
  readonly onlyReads?: true
  readonly parameters?: z.ZodObject
  readonly query?: z.ZodObject
  readonly body?: z.ZodType
  /** Largest body in bytes. Default: 64 KiB. */
  readonly bodyBytes?: number
  /** It may take longer than a few seconds. */
  readonly slow?: true
  /** With `pages`, it describes one item. */
  readonly answer: z.ZodType
  /** Content type of an answer that is a string. Default: the answer is an object, sent as JSON. */
  readonly type?: string
  /** The format of the answer is defined elsewhere, and does not allow the field `schemaVersion`. */
  readonly unversioned?: true
}

/** Gives each address of a group its schemas. They are created on first use, as a broker without an admin listener needs none. */
export function contractOf<Name extends string, const Specs extends Record<Name, RouteSpec>>(
  addresses: Record<Name, RouteAddress>,
  declare: () => Specs,
): { readonly [Key in Name]: Specs[Key] & RouteAddress } {
  let specs: Specs | undefined
  const contract = {}
  for (const [name, address] of Object.entries<RouteAddress>(addresses)) {
    const get = (): object => ({ ...address, ...(specs ??= declare())[name as Name] })
    Object.defineProperty(contract, name, { enumerable: true, get })
  }
  return contract as never
}

/** The type of a schema, or of an object with these fields. */
export type Infer<Schema extends z.ZodType | z.ZodRawShape> = Readonly<
  z.output<Schema extends z.ZodRawShape ? z.ZodObject<Schema> : Schema>
>

export type DeepReadonly<Value> = Value extends object
  ? { readonly [Key in keyof Value]: DeepReadonly<Value[Key]> }
  : Value

/** The answer of a route that asks all nodes. */
export interface OfNodes<Part> {
  /** One without a cluster. */
  readonly nodes: readonly (Part & { readonly node: string })[]
  /** Nodes of the cluster that did not answer. */
  readonly unreachable?: readonly string[]
}

/** Callers give numbers and booleans as such, although a URL contains them as text. */
type UrlFields<Input, Output> = {
  readonly [Key in keyof Input]: Key extends keyof Output
    ? Output[Key] extends number | boolean | undefined
      ? Output[Key] | Extract<undefined, Input[Key]>
      : Input[Key]
    : never
}
type UrlInput<Schema> = UrlFields<z.input<Schema>, z.output<Schema>>

/** The fields of path, query and body in one object. `node` names the node that answers. */
export type SpecInput<Spec> = { readonly node?: string | undefined } & (Spec extends { parameters: infer Path }
  ? UrlInput<Path>
  : unknown) &
  (Spec extends { query: infer Query } ? UrlInput<Query> : unknown) &
  (Spec extends { body: infer Body } ? DeepReadonly<z.input<Body>> : unknown)

/** JSON has no `undefined`: an optional field is present or absent. */
type Present<Value> = { [Key in keyof Value]: Exclude<Value[Key], undefined> }

export type SpecAnswer<Spec> = Spec extends { answer: infer Answer }
  ? Spec extends { nodes: 'pages' }
    ? ListPage<z.output<Answer>>
    : Spec extends { nodes: 'all'; summary: string; combined?: never }
      ? OfNodes<z.output<Answer>>
      : Present<z.output<Answer>>
  : never
