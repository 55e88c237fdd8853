import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createWebSocketStream, WebSocketServer } from 'ws'
import { start, watch } from '../../library/support.ts'
import { listen } from '../../support/own-servers.ts'
import { root } from '../../support/program.ts'
import { newPage, useBrowser } from './browser.ts'

useBrowser()

test('a page uses the port of its web server with its cookie, and a foreign page cannot', async () => {
  const { broker, logged } = await start({
    listen: [],
    authenticate: ({ headers }) => headers?.cookie === 'session=ann',
  })
  const library = readFileSync(join(root, 'node_modules/mqtt/dist/mqtt.min.js'))
  const server = createServer(({ url }, response) => {
    if (url === '/mqtt.js') return void response.end(library)
    if (url === '/log-in') response.setHeader('set-cookie', 'session=ann; HttpOnly')
    response.setHeader('content-type', 'text/html').end('<script src="/mqtt.js"></script>')
  })
  new WebSocketServer({ server }).on('connection', (socket, request) =>
    broker.handle(createWebSocketStream(socket), request),
  )
  const port = await listen(server)
  const page = await newPage()
  const exchangeAt = async (url: string): Promise<unknown> => {
    await page.goto(url)
    return page.evaluate(`mqtt.connectAsync('ws://127.0.0.1:${port}', { reconnectPeriod: 0 }).then(async (client) => {
      const got = new Promise((resolve) => client.on('message', (_, payload) => resolve(String(payload))))
      await client.subscribeAsync('to-page')
      await client.publishAsync('from-page', 'hello', { qos: 1 })
      return got
    }, (error) => error.message)`)
  }
  broker.publish({ topic: 'to-page', payload: 'welcome', retain: true })
  const got = await watch(broker, 'from-page')

  expect(await exchangeAt(`http://127.0.0.1:${port}/`)).toContain('Not authorized')
  expect(await exchangeAt(`http://127.0.0.1:${port}/log-in`)).toBe('welcome')
  expect(await got.until(1)).toEqual(['from-page=hello'])
  expect(await exchangeAt(`http://raspberrypi.local:${port}/`)).toContain('Not authorized')
  expect(logged.items.at(-1)!.message).toContain('pages from http://raspberrypi.local')
})
