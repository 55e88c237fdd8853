import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { started } from '../cli/started.ts'
import { resolvedOpenApi } from '../support/openapi.ts'

export interface Operation {
  readonly method: string
  readonly path: string
  readonly body: BodySchema | undefined
}

export interface BodySchema {
  readonly type?: string
  readonly properties?: Readonly<Record<string, BodySchema>>
  readonly items?: BodySchema
}

type Paths = Record<string, Record<string, { requestBody?: { content: Record<string, { schema: BodySchema }> } }>>

/** A node of `godwit start` with an audit log, which has all routes. */
export async function operatedNode() {
  const audit = 'audit: { file: audit.log }'
  const node = await started(audit)
  const folder = dirname(node.file)
  const read = (name: string): string => readFileSync(join(folder, name), 'utf8').trim()
  const url = /http:\/\/127\.0\.0\.1:\d+/.exec(node.command.out.text)![0]
  const token = read('data/admin-token')
  const ask = async (method: string, path: string, body?: object | string, headers: Record<string, string> = {}) => {
    const answer = await fetch(url + path, {
      method,
      headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json', ...headers },
      ...(body !== undefined && { body: typeof body === 'string' ? body : JSON.stringify(body) }),
    })
    return { status: answer.status, text: await answer.text(), headers: answer.headers }
  }
  const { paths } = (await resolvedOpenApi(url)) as { paths: Paths }
  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { requestBody }]): Operation => {
      return { method: method.toUpperCase(), path, body: requestBody?.content['application/json']?.schema }
    }),
  )
  return {
    ...node,
    url,
    token,
    ask,
    write: (text: string) => node.write(`${audit}\n${text}`),
    /** Those that accept a body. */
    operations: operations.filter(({ method }) => method !== 'GET'),
    /** Stops the node, and returns the lines of its audit log. */
    auditLines: async (): Promise<Record<string, unknown>[]> => {
      node.command.signal('SIGTERM')
      await node.command.code
      const lines = read('audit.log').split('\n')
      return lines.map((line) => JSON.parse(line) as Record<string, unknown>)
    },
  }
}
