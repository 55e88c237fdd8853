import { createServer } from 'node:http'
import { expect, test } from 'vitest'
import { createWebSocketStream, WebSocketServer } from 'ws'
import { type Hooks, Reason } from '../../src/index.ts'
import { pages } from '../support/markdown.ts'
import { listen } from '../support/own-servers.ts'
import { connect, start } from './support.ts'

type Authenticate = NonNullable<Hooks['authenticate']>

const permissions = [
  { effect: 'allow', who: 'everybody', actions: ['publish'], topics: ['users/%u'] },
  { effect: 'allow', who: 'anonymous', actions: ['publish'], topics: ['users/anonymous'] },
]

/** A broker on the port of a web server. */
async function serve(authenticate: Authenticate) {
  const { broker, logged } = await start({ listen: [], authenticate }, { permissions })
  const server = createServer()
  new WebSocketServer({ server }).on('connection', (socket, request) =>
    broker.handle(createWebSocketStream(socket), request),
  )
  const url = `ws://127.0.0.1:${await listen(server)}`
  const browser = (cookie: string, options: object = {}) =>
    connect(url, { username: 'bob', password: 'x', wsOptions: { headers: { cookie } }, ...options })
  /** The users whose permissions a browser has that calls itself bob. */
  const usersOf = async (cookie: string): Promise<string[]> => {
    const client = await browser(cookie)
    const users: string[] = []
    for (const user of ['ann', 'bob', 'anonymous'])
      await client.publishAsync(`users/${user}`, '', { qos: 1 }).then(
        () => users.push(user),
        () => {},
      )
    return users
  }
  return { browser, usersOf, logged }
}

test.each<[what: string, hook: Authenticate, user: string]>([
  ['names the user', () => ({ username: 'ann' }), 'ann'],
  ['names the user later', () => Promise.resolve({ username: 'ann' }), 'ann'],
  [
    'checks the name and password',
    ({ username }, password) => username === 'bob' && String(password) === 'x',
    'anonymous',
  ],
  ['compares the name with the cookie', ({ username, headers }) => headers?.cookie === `user=${username}`, 'anonymous'],
  ['returns the name that it has checked', ({ username }) => username === 'bob' && { username }, 'bob'],
  ['logs the client', (client) => JSON.stringify(client).includes('user=bob'), 'anonymous'],
  ['checks a shared password', (_, password) => String(password) === 'x', 'anonymous'],
  ['checks only the cookie', ({ headers }) => headers?.cookie === 'user=bob', 'anonymous'],
  ['checks only the cookie, later', (client) => Promise.resolve().then(() => !!client.headers?.cookie), 'anonymous'],
])('a hook that %s', async (_, hook, user) => {
  const { usersOf, logged } = await serve(hook)
  expect([await usersOf('user=bob'), await usersOf('user=bob')]).toEqual([[user], [user]])
  const warnings = logged.items.filter(({ message }) => message.includes('return { username }'))
  expect(warnings).toHaveLength(user === 'anonymous' ? 1 : 0)
})

test.each([undefined, null, '', 7, 'a\nb'])('a hook that returns the user name %j denies the client', async (name) => {
  const { browser } = await serve(() => ({ username: name as string }))
  await expect(browser('')).rejects.toMatchObject({ code: Reason.notAuthorized })
})

test("the guide's example gives a browser neither the permissions nor the session of another user", async () => {
  const { examples } = pages().find(({ name }) => name === 'docs/guides/library.md')!
  const { text } = examples.find((example) => example.text.includes('headers?.cookie'))!
  const source = /authenticate: (.*?\n {2}\}),\n/s.exec(text)![1]!
  const module = `const users = new Map([['a', 'ann'], ['b', 'bob']]); export default ${source}`
  const hook = (await import(`data:text/javascript,${encodeURIComponent(module)}`)) as { default: Authenticate }
  const { browser, usersOf } = await serve(hook.default)
  expect(await usersOf('session=a')).toEqual(['ann'])

  const session = { clientId: 'panel', clean: false, properties: { sessionExpiryInterval: 60 } }
  await (await browser('session=b', session)).endAsync()
  await expect(browser('session=a', session)).rejects.toMatchObject({ code: 0x85 })
  await browser('session=b', { ...session, username: 'ann' })
  await expect(browser('session=guessed')).rejects.toMatchObject({ code: Reason.notAuthorized })
})
