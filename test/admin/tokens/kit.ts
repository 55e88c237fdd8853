import { expect } from 'vitest'
import type { api, InputOf } from '../../../src/admin/api/index.ts'
import { AuthFiles } from '../../support/auth.ts'
import { groups, type Headers, peopleNode, writeUsers } from '../people/kit.ts'

export const bearer = (token: string): Headers => ({ authorization: `Bearer ${token}` })

export function tokenFiles(): AuthFiles {
  const files = new AuthFiles()
  writeUsers(files, { ann: { groups: ['admins'] } })
  return files
}

/** As `peopleNode`, with requests for tokens. */
export async function tokenNode(files = tokenFiles(), more: object = {}, data = 'data') {
  const site = await peopleNode(files, { groups }, more, data)
  const owner = site.read(`${data}/admin-token`)
  const post = async (token: string, path: string, body: object) => {
    const headers = { ...bearer(token), 'content-type': 'application/json' }
    const answer = await fetch(site.url + path, { method: 'POST', headers, body: JSON.stringify(body) })
    return { ...((await answer.json()) as Record<string, unknown>), status: answer.status }
  }
  return {
    ...site,
    files,
    owner,
    post,
    add: async (request: InputOf<typeof api.tokens.add>): Promise<string> => {
      const answer: Record<string, unknown> = await post(owner, '/v1/tokens', request)
      expect(answer).toMatchObject({ status: 200 })
      return answer['token'] as string
    },
    revoke: (name: string) => post(owner, '/v1/tokens/delete', { name }),
    listed: async () => ((await site.node.api.call('GET', '/v1/tokens')) as { items: Record<string, unknown>[] }).items,
  }
}
