import { expect, onTestFinished, test } from 'vitest'
import { createTestBroker } from '../../src/library/testing/index.ts'
import { resolvedOpenApi } from '../support/openapi.ts'

interface Operation {
  readonly tags: readonly string[]
  readonly responses: Record<string, { content: Record<string, { schema: ProblemSchema }> }>
}
interface ProblemSchema {
  readonly allOf?: readonly { properties: { error: { enum?: readonly string[] } } }[]
}
interface Document {
  readonly tags: readonly { name: string }[]
  readonly paths: Record<string, Record<string, Operation>>
  readonly components: { readonly schemas: Record<string, object> }
}

function codesOf({ responses }: Operation): Record<string, readonly string[] | undefined> {
  const entries = Object.entries(responses).map(([status, { content }]) => [
    status,
    content['application/problem+json']?.schema.allOf?.[1]?.properties.error.enum,
  ])
  return Object.fromEntries(entries) as never
}

test('the OpenAPI document has named schemas, tags, and the error codes of each operation', async () => {
  const broker = await createTestBroker()
  onTestFinished(() => broker.close())
  const { paths, tags, components } = (await (await fetch(`${broker.apiUrl}/v1/openapi.json`)).json()) as Document
  await resolvedOpenApi(broker.apiUrl)

  expect(paths['/v1/sessions']!['get']).toMatchObject({
    operationId: 'getV1Sessions',
    tags: ['sessions'],
    parameters: expect.arrayContaining(
      ['limit', 'cursor', 'node'].map((name): unknown => expect.objectContaining({ name, in: 'query' })),
    ) as unknown,
    responses: {
      200: { content: { 'application/json': { schema: { $ref: '#/components/schemas/SessionsListResponse' } } } },
    },
  })
  expect(components.schemas['DevicesListResponse']).toMatchObject({
    properties: { items: { items: { $ref: '#/components/schemas/Device' } } },
  })
  const references = JSON.stringify([paths, components])
  expect(Object.keys(components.schemas).filter((name) => !references.includes(`/schemas/${name}"`))).toEqual([])

  const used = Object.values(paths).flatMap((methods) => Object.values(methods).flatMap((operation) => operation.tags))
  expect([...new Set(used)].sort()).toEqual(tags.map(({ name }) => name))

  expect(codesOf(paths['/v1/devices/{id}']!['get']!)).toMatchObject({
    401: ['unauthorized'],
    404: ['no-such-device', 'no-such-node'],
    409: ['ambiguous'],
  })
  expect(codesOf(paths['/livez']!['get']!)).not.toHaveProperty('401')
})
