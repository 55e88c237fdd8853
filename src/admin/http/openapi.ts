// zod writes the schemas. The rest describes the routes: their scopes, and how the responses of several nodes are combined.

import { z } from 'zod'
import { codesByStatus, commonCodes, type RestErrorCode, routeCodes } from '../api/error-codes.ts'
import { openApiContract } from '../api/health.ts'
import { pageSchema } from '../api/pages.ts'
import { paths } from '../api/paths.ts'
import { previewParameters } from './preview.ts'
import { titles } from './responses.ts'
import { bind, type Route } from './route.ts'
import { namedSchemas } from './schema-names.ts'

const node = {
  name: 'node',
  in: 'query',
  description: 'Name of the node that handles the request. Default: see the description.',
  schema: { type: 'string' },
}

const nodesTexts: Record<NonNullable<Route['nodes']>, string> = {
  this: 'Handled by the node that receives the request.',
  first: 'Handled by the node that holds the item.',
  pages: 'Combines the items from all nodes.',
  all: 'Combines the responses from all nodes.',
}

/** The route that describes all routes, itself included. */
export function openApiRoutes(routes: readonly Route[], version: string): readonly Route[] {
  // Building it delays clients, and the route needs no token.
  let document: ReturnType<typeof openApi> | undefined
  const own: Route[] = bind(openApiContract, { read: () => (document ??= openApi([...routes, ...own], version)) })
  return own
}

/** A route with its place in `paths.ts`. */
interface NamedRoute extends Route {
  readonly group: string
  readonly member: string
  /** Begins the names of its schemas, such as `DevicesList`. */
  readonly typeName: string
}

/** Creates the OpenAPI 3.1 document from the schemas that check the requests. */
function openApi(served: readonly Route[], version: string) {
  const routes = withNames(served)
  const operations: Record<string, Record<string, object>> = {}
  for (const one of routes) {
    const path = one.path.replace(/:([a-zA-Z]+)/g, '{$1}')
    operations[path] = { ...operations[path], [one.method.toLowerCase()]: operation(one) }
  }
  return {
    openapi: '3.1.0',
    info: { title: 'godwit REST API', version, license: { name: 'MIT', identifier: 'MIT' } },
    tags: [...new Set(routes.map(({ group }) => group))].sort().map((name) => ({ name })),
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer' }, password: { type: 'http', scheme: 'basic' } },
      schemas: responseSchemas(routes),
      requestBodies: requestBodies(routes),
    },
    paths: operations,
  }
}

function withNames(routes: readonly Route[]): NamedRoute[] {
  const capitalized = (text: string): string => text[0]!.toUpperCase() + text.slice(1)
  const names = new Map(
    Object.entries(paths).flatMap(([group, members]) =>
      Object.entries(members).map(([member, { method, path }]) => [
        `${method} ${path}`,
        { group, member, typeName: capitalized(group) + capitalized(member) },
      ]),
    ),
  )
  return routes.map((route) => ({ ...route, ...names.get(`${route.method} ${route.path}`)! }))
}

const schemaUri = (name: string): string => `#/components/schemas/${name}`

function responseSchemas(routes: readonly NamedRoute[]): Record<string, object> {
  const registry = z.registry<{ id: string }>()
  for (const [id, schema] of Object.entries(namedSchemas())) registry.add(schema, { id })
  const impact = z.record(z.string(), z.int()).describe('The counts of what the request would affect.')
  registry.add(answerSchema(z.object({ impact }), 'this').describe('With `preview=true`.'), { id: 'ImpactPreview' })
  for (const { answer, unversioned, combined, nodes = 'this', typeName } of routes) {
    const schema = unversioned ? answer : answerSchema(answer, combined ? 'this' : nodes)
    // Routes may share a schema, but each instance has only one name.
    registry.add(schema.clone(), { id: `${typeName}Response` })
  }
  const { schemas } = z.toJSONSchema(registry, { io: 'output', unrepresentable: 'any', uri: schemaUri })
  return Object.fromEntries(Object.entries(schemas).map(([name, { $schema: _, $id: __, ...schema }]) => [name, schema]))
}

/** They are not among the schemas, where openapi-typescript would require each field that has a default. */
function requestBodies(routes: readonly NamedRoute[]): Record<string, object> {
  const bodies: Record<string, object> = {}
  for (const { body, typeName } of routes)
    if (body) {
      const schema = { title: `${typeName}Request`, ...inputSchema(body) }
      bodies[schema.title] = { required: !body.safeParse({}).success, content: { 'application/json': { schema } } }
    }
  return bodies
}

function operation(route: NamedRoute) {
  const { summary, scope, payloadScope, nodes = 'this', parameters, query, body, typeName, type, path, method } = route
  const withPayload = payloadScope === undefined ? '' : `; with \`payload=true\`: ${payloadScope}`
  const filters = route.contentFilters?.map((name) => `\`${name}\``).join(' or ')
  const withFilters = filters === undefined ? '' : `; with ${filters}: inspect`
  const withLimit = route.limited === undefined ? '' : ` For a caller with a device limit: ${route.limited}`
  const json = type ?? 'application/json'
  const success = { $ref: schemaUri(`${typeName}Response`) }
  const preview = { $ref: schemaUri('ImpactPreview') }
  return {
    operationId: `${method.toLowerCase()}${path.replace(/[^a-zA-Z0-9]+([a-zA-Z0-9]?)/g, (_, next: string) => next.toUpperCase())}`,
    tags: [route.group],
    summary,
    description: `Scope: ${scope}${withPayload}${withFilters}. ${nodesTexts[nodes]}${withLimit}`,
    ...(scope === 'public' ? {} : { security: [{ token: [scope] }, { password: [scope] }] }),
    parameters: [
      ...parametersOf('path', parameters),
      ...parametersOf('query', query),
      ...(route.direct ? [] : [node]),
      ...(route.impact ? previewParameters : []),
    ],
    ...(body && { requestBody: { $ref: `#/components/requestBodies/${typeName}Request` } }),
    responses: {
      200: {
        description: 'Success',
        content: { [json]: { schema: route.impact ? { anyOf: [success, preview] } : success } },
      },
      ...errorResponses(route),
      default: { description: 'Another error, such as a request that is too large', content: problemContent() },
    },
  }
}

/** A response for each status, with the codes that it can have. */
function errorResponses({ group, member, scope, direct, nodes, impact }: NamedRoute): Record<string, object> {
  const ofGroup = routeCodes[group as keyof typeof paths] as
    Partial<Record<string, readonly RestErrorCode[]>> | undefined
  const own = ofGroup?.[member] ?? []
  const codes = new Set([
    ...commonCodes.any,
    ...(scope === 'public' ? [] : commonCodes.authenticated),
    ...(direct ? [] : commonCodes.forwarded),
    ...(nodes === 'pages' ? commonCodes.paged : []),
    ...(impact ? commonCodes.previewed : []),
    ...own,
  ])
  const responses: Record<string, object> = {}
  for (const [status, all] of Object.entries(codesByStatus)) {
    const possible = all.filter((code) =>
      status === '409' && code === 'unavailable' ? own.includes(code) : codes.has(code),
    )
    if (possible.length > 0)
      responses[status] = { description: titles[Number(status)], content: problemContent(possible) }
  }
  return responses
}

function problemContent(codes?: readonly string[]): object {
  const problem = { $ref: schemaUri('Problem') }
  const narrowed = { type: 'object', properties: { error: { type: 'string', enum: codes } }, required: ['error'] }
  return { 'application/problem+json': { schema: codes ? { allOf: [problem, narrowed] } : problem } }
}

function answerSchema(answer: z.ZodType, nodes: NonNullable<Route['nodes']>): z.ZodType {
  const version = { schemaVersion: z.int().describe('Increases when a field is removed or changes.') }
  if (nodes !== 'all') return withFields(nodes === 'pages' ? pageSchema(answer) : answer, version)
  return z.object({
    ...version,
    nodes: z.array(withFields(answer, { node: z.string() })),
    unreachable: z.array(z.string()).optional().describe('Nodes that did not respond.'),
  })
}

/** Adds fields to the schema of an object; other schemas stay as they are. */
function withFields(schema: z.ZodType, fields: z.ZodRawShape): z.ZodType {
  return schema instanceof z.ZodObject ? schema.extend({ ...fields, ...schema.shape }) : schema
}

function parametersOf(place: 'path' | 'query', fields: z.ZodObject | undefined): object[] {
  const { properties = {}, required = [] } = fields ? inputSchema(fields) : {}
  return Object.entries(properties).map(([name, field]) => {
    const { description, ...schema } = field as z.core.JSONSchema.BaseSchema
    return { name, in: place, required: place === 'path' || required.includes(name), description, schema }
  })
}

function inputSchema(schema: z.ZodType): z.core.JSONSchema.BaseSchema {
  const { $schema: _, ...rest } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })
  return rest
}
