import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { expect, test } from 'vitest'
import { publicUrl } from '../../../src/node/config/public-url.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'

test.each([
  ['https://Example.com:443', 'https://example.com/'],
  ['http://example.com:8080/a/b', 'http://example.com:8080/a/b/'],
  ...[
    'example.com',
    'ws://a',
    'https://u:p@a',
    'https://a/?b',
    'https://a/#b',
    'https://a/b;c',
    'https://a/v1',
    'https://a//b',
  ].map((text) => [text, undefined]),
])('the public URL %s is %s', (text, expected) => {
  expect(publicUrl.safeParse(text).data).toBe(expected)
})

test('a log-in through a proxy that keeps or removes host and path', async () => {
  const origin = 'https://example.com:8443'
  const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined, publicUrl: `${origin}/g/` }
  const { node } = await startBroker({ data: temporaryFolder(), config: { admin } })
  const own = new URL(node.admin!)
  const logIn = async (host: string, path: string, from: string): Promise<string | number | undefined> => {
    const [page, code] = node.dashboardLink()!.split('#login=')
    expect(page).toBe(admin.publicUrl)
    const headers = { host, origin: from, 'content-type': 'application/json' }
    const sent = request(own, { method: 'POST', path, headers, agent: false }).end(JSON.stringify({ code }))
    const [answer] = (await once(sent, 'response')) as [IncomingMessage]
    return (
      answer.resume().headers['set-cookie']?.[0]?.replace(/.*Path=| HttpOnly;| SameSite=Strict/g, '') ??
      answer.statusCode
    )
  }
  for (const host of ['example.com:8443', 'example.com', own.host])
    for (const path of ['/v1/login', '/g/v1/login']) expect(await logIn(host, path, origin)).toBe('/g/v1; Secure;')
  expect(await logIn(own.host, '/v1/login', own.origin)).toBe('/v1;')
  for (const other of ['https://example.com', 'http://example.com:8443', 'https://other.example'])
    for (const host of ['example.com:8443', 'example.com', own.host])
      expect(await logIn(host, '/v1/login', other)).toBe(403)
  expect(await logIn('other.example', '/v1/login', origin)).toBe(403)
  expect((await fetch(`${own.origin}/g`, { redirect: 'manual' })).headers.get('location')).toBe('/g/')
})
