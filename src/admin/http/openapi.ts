// zod writes the schemas. The rest describes the routes: their scopes, and how the responses of several nodes are combined.

import { z } from 'zod'
import { openApiContract } from '../api/health.ts'
import { pageSchema } from '../api/pages.ts'
import { problemSchema } from '../api/problem.ts'
import { previewParameters } from './preview.ts'
import { bind, type Route } from './route.ts'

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

/** Creates the OpenAPI 3.1 document from the schemas that check the requests. */
export function openApi(routes: readonly Route[], version: string) {
  const paths: Record<string, Record<string, object>> = {}
  for (const one of routes) {
    const path = one.path.replace(/:([a-zA-Z]+)/g, '{$1}')
    paths[path] = { ...paths[path], [one.method.toLowerCase()]: operation(one) }
  }
  return {
    openapi: '3.1.0',
    info: { title: 'godwit REST API', version, license: { name: 'MIT', identifier: 'MIT' } },
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer' }, password: { type: 'http', scheme: 'basic' } },
    },
    paths,
  }
}

function operation(route: Route) {
  const { summary, scope, payloadScope, nodes = 'this', parameters, query, body, answer, type, path, method } = route
  const withPayload = payloadScope === undefined ? '' : `; with \`payload=true\`: ${payloadScope}`
  const filters = route.contentFilters?.map((name) => `\`${name}\``).join(' or ')
  const withFilters = filters === undefined ? '' : `; with ${filters}: inspect`
  const json = type ?? 'application/json'
  return {
    operationId: `${method.toLowerCase()}${path.replace(/[^a-zA-Z0-9]+([a-zA-Z0-9]?)/g, (_, next: string) => next.toUpperCase())}`,
    summary,
    description: `Scope: ${scope}${withPayload}${withFilters}. ${nodesTexts[nodes]}`,
    ...(scope === 'public' ? {} : { security: [{ token: [scope] }, { password: [scope] }] }),
    parameters: [
      ...parametersOf('path', parameters),
      ...parametersOf('query', query),
      ...(route.direct ? [] : [node]),
      ...(route.impact ? previewParameters : []),
    ],
    ...(body && {
      requestBody: {
        required: !body.safeParse({}).success,
        content: { 'application/json': { schema: jsonSchema(body, 'input') } },
      },
    }),
    responses: {
      200: {
        description: 'Success',
        content: {
          [json]: {
            schema: jsonSchema(
              route.unversioned ? answer : answerSchema(answer, route.combined ? 'this' : nodes),
              'output',
            ),
          },
        },
      },
      default: {
        description: 'Refused',
        content: { 'application/problem+json': { schema: jsonSchema(problemSchema, 'output') } },
      },
    },
  }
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
  const { properties = {}, required = [] } = fields ? jsonSchema(fields, 'input') : {}
  return Object.entries(properties).map(([name, field]) => {
    const { description, ...schema } = field as z.core.JSONSchema.BaseSchema
    return { name, in: place, required: place === 'path' || required.includes(name), description, schema }
  })
}

function jsonSchema(schema: z.ZodType, io: 'input' | 'output'): z.core.JSONSchema.BaseSchema {
  const { $schema: _, ...rest } = z.toJSONSchema(schema, { io, unrepresentable: 'any' })
  return rest
}
