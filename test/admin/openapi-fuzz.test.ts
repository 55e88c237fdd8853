import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { resolvedOpenApi } from '../support/openapi.ts'
import { SeededRandom } from '../support/random.ts'
import { RawClient } from '../support/raw.ts'
import { bySize } from '../support/size.ts'

interface Schema {
  readonly type?: string
  readonly enum?: readonly unknown[]
  readonly const?: unknown
  readonly minimum?: number
  readonly maximum?: number
  readonly anyOf?: readonly Schema[]
  readonly items?: Schema
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
}
interface Operation {
  readonly parameters: readonly { name: string; in: string; required?: boolean; schema: Schema }[]
  readonly requestBody?: { readonly content: Readonly<Record<string, { readonly schema: Schema }>> }
  readonly responses: Readonly<
    Record<string, { readonly content: Readonly<Record<string, { readonly schema: Schema }>> }>
  >
}

/** Names that exist in the broker, and texts that are often handled wrongly. */
const texts = [
  'sensor-1',
  'a/b',
  'a/+',
  '#',
  'home/temperature',
  '$share/g/a/#',
  'alone',
  '',
  ' ',
  '/',
  '../..',
  '%',
  '%00',
  '\u0000',
  '\u001b[2J',
  '<img src=x onerror=alert(1)>',
  "' OR 1=1",
  '🦢/ü',
  '-1',
  '1e999',
  'NaN',
  'null',
  '[]',
  '{}',
  '0x10',
  'toString',
  '__proto__',
  'x'.repeat(3000),
]

function valueOf(schema: Schema, random: SeededRandom): unknown {
  if (random.once(8)) return random.pick([null, true, -1, 1.5, 1e300, [], {}, [[]], ...texts])
  if (schema.const !== undefined) return schema.const
  if (schema.enum) return random.pick(schema.enum)
  if (schema.anyOf) return valueOf(random.pick(schema.anyOf), random)
  if (schema.type === 'array') return Array.from({ length: random.below(4) }, () => valueOf(schema.items ?? {}, random))
  if (schema.type === 'object')
    return Object.fromEntries(
      Object.entries(schema.properties ?? {})
        .filter(([name]) => schema.required?.includes(name) || !random.once(2))
        .map(([name, field]) => [name, valueOf(field, random)]),
    )
  if (schema.type === 'boolean') return random.once(2)
  if (schema.type === 'integer' || schema.type === 'number') {
    const least = Math.max(schema.minimum ?? 0, -1000)
    return random.pick([least, least + random.below(50), schema.maximum ?? 10, (schema.maximum ?? 10) + 1])
  }
  return random.pick(texts)
}

/** Random names of clients would rarely exist. Half of the requests have these. */
const existing: Readonly<Record<string, string>> = { client: 'sensor-1', from: 'sensor-1' }

const textOf = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value))

/** Requests for each operation and seed. */
const rounds = bySize(5, 40)

describe('each operation of the OpenAPI document', () => {
  test.each(bySize([1], [1, 2]))(
    'answers random requests as the document says, and the broker keeps working (seed %i)',
    { tags: ['slow'] },
    async (seed) => {
      const data = temporaryFolder()
      const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined }
      const broker = await startBroker({ data, config: { admin } })
      const sensor = await RawClient.connect(broker, 5, { clientId: 'sensor-1', clean: false })
      for (const topic of texts.filter((text) => /^[^$+#\p{C}][^+#\p{C}]*$/u.test(text)))
        sensor.publish(topic, '1', { retain: true })
      await sensor.expectQuiet()
      const url = broker.node.admin!
      const authorization = `Bearer ${readFileSync(join(data, 'admin-token'), 'utf8').trim()}`
      const { paths } = (await resolvedOpenApi(url)) as {
        paths: Record<string, Record<string, Operation>>
      }
      const random = new SeededRandom(seed)
      const succeeded = new Set<string>()
      const reads = Object.keys(paths).filter(
        (path) => 'get' in paths[path]! && !path.includes('{') && !path.startsWith('/v1/cluster/'),
      )
      // Each new operation changes the random requests of the later ones, so a few rounds may all be refused.
      const needsMore = (method: string, path: string): boolean =>
        method === 'get' && reads.includes(path) && !succeeded.has(`get ${path}`)
      for (const [path, operations] of Object.entries(paths))
        for (const [method, operation] of Object.entries(operations))
          for (let round = 0; round < (needsMore(method, path) ? 60 : rounds); round++) {
            const { target, body } = requestOf(path, operation, random)
            const response = await fetch(url + target, {
              method: method.toUpperCase(),
              headers: { authorization, ...(body !== undefined && { 'content-type': 'application/json' }) },
              ...(body !== undefined && { body }),
            })
            const request = `${method} ${target} ${body ?? ''}`.slice(0, 500)
            // 503 and 504: not ready, or another node did not answer.
            expect([response.status < 500 || response.status > 502, request]).toEqual([true, request])
            if (response.status === 200) succeeded.add(`${method} ${path}`)
            checkAnswer(await bodyOf(response), response, operation, request)
          }
      // Random requests that are always refused would test little.
      for (const path of reads) expect([...succeeded], path).toContain(`get ${path}`)
      expect(broker.log.filter(({ level }) => level === 'error')).toEqual([])
      await RawClient.connect(broker, 5, { clientId: 'afterwards' })
    },
  )
})

function requestOf(path: string, operation: Operation, random: SeededRandom): { target: string; body?: string } {
  const query = new URLSearchParams()
  let target = path
  // Half of the requests have only what is required, so that many succeed.
  const isPlain = random.once(2)
  for (const { name, in: place, required = false, schema } of operation.parameters) {
    if (place === 'path') target = target.replace(`{${name}}`, encodeURIComponent(textOf(valueOf(schema, random))))
    else if (required || (!isPlain && random.once(3)))
      query.set(name, (isPlain ? existing[name] : undefined) ?? textOf(valueOf(schema, random)))
  }
  if (query.size > 0) target += `?${query.toString()}`
  const body = operation.requestBody?.content['application/json']?.schema
  return body ? { target, body: JSON.stringify(valueOf(body, random)) } : { target }
}

/** An event stream has no end. */
async function bodyOf(response: Response): Promise<string> {
  if (response.headers.get('content-type') !== 'text/event-stream') return response.text()
  await response.body!.cancel()
  return ''
}

const schemas = new WeakMap<Schema, z.ZodType>()

function checkAnswer(text: string, { status, headers }: Response, operation: Operation, request: string): void {
  const type = headers.get('content-type')?.split(';')[0] ?? ''
  // `default` would also accept a code that the operation does not declare.
  const content = operation.responses[[408, 413, 431].includes(status) ? 'default' : status]?.content ?? {}
  const described = Object.entries(content).find(([name]) => name.split(';')[0] === type)?.[1].schema
  expect(described, `${request}: ${status} with ${type}: ${text.slice(0, 200)}`).toBeDefined()
  if (!type.endsWith('json')) return
  const schema = schemas.get(described!) ?? z.fromJSONSchema(described as never)
  schemas.set(described!, schema)
  const { error } = schema.safeParse(JSON.parse(text))
  expect(error?.issues, `${request}: ${text.slice(0, 500)}`).toBeUndefined()
}
