import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { OperatorGuide } from '../../support/operator-guide.ts'
import { freePort, startGodwit, temporary } from '../../support/program.ts'
import { newPage, useBrowser } from './browser.ts'

useBrowser()

const require = createRequire(import.meta.url)
const library = join(dirname(require.resolve('@stomp/stompjs')), '../esm6')
const html = `<script type="importmap">{ "imports": { "@stomp/stompjs": "/stompjs/index.js" } }</script>
<script type="module" src="/panel.js"></script><body></body>`

/** Serves a page on loopback that runs `script` as a module. @returns its URL */
async function serve(script: string): Promise<string> {
  const server = createServer(({ url = '' }, response) => {
    if (url === '/') return void response.setHeader('content-type', 'text/html').end(html)
    readFile(url === '/panel.js' ? script : join(library, url.replace('/stompjs/', ''))).then(
      (text) => response.setHeader('content-type', 'text/javascript').end(text),
      () => response.writeHead(404).end(),
    )
  })
  onTestFinished(() => void server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
}

test('the page of the STOMP guide logs in, and shows the message of a device', async () => {
  const name = 'docs/guides/stomp.md'
  const guide = new OperatorGuide()
  await guide.saveExample(name, 'panel.js')
  await guide.follow(name, (text) => text.slice(0, text.indexOf('## Consume a queue in Python')))
  const page = await newPage()
  page.on('dialog', (dialog) => void dialog.accept(readFileSync(join(guide.folder, 'backend.password'), 'utf8').trim()))
  await page.goto(await serve(join(guide.folder, 'panel.js')))
  // The page does not show when it has subscribed, so the device repeats its message.
  const shown = async (): Promise<string> => {
    await guide.type('godwit pub -u meter-1 --pw-file meter-1.password -q 1 -t devices/meter-1/alarm -m overheated')
    return page.locator('body').innerText()
  }
  await expect.poll(shown, { timeout: 60_000 }).toBe('/topic/devices.meter-1.alarm overheated')
})

/** Sends text and bytes through a queue, rejects the bytes once, and then causes an ERROR. */
const roundTrip = (url: string): string => `
import { Client } from '@stomp/stompjs'
const client = new Client({ brokerURL: '${url}' })
const seen = []
window.seen = new Promise((resolve) => {
  client.onWebSocketClose = () => resolve(seen)
})
client.onStompError = ({ headers }) => seen.push(headers.message)
client.onConnect = () => {
  seen.push(client.webSocket.protocol, client.connectedVersion)
  client.webSocket.addEventListener('message', ({ data }) => typeof data === 'string' || seen.push('binary frame'))
  client.publish({ destination: '/queue/jobs', body: 'Grüße', headers: { note: 'a:b\\nc' } })
  client.publish({ destination: '/queue/jobs', binaryBody: new Uint8Array([0, 255, 0]), headers: { receipt: 'sent' } })
  client.watchForReceipt('sent', () => client.subscribe('/queue/jobs', work, { ack: 'client-individual', 'prefetch-count': '1' }))
}
function work(message) {
  const { note, redelivered } = message.headers
  seen.push(note === undefined ? [...message.binaryBody] : [message.body, note])
  if (note === undefined && redelivered !== 'true') return message.nack()
  message.ack()
  if (note === undefined) client.subscribe('/queue/jobs', work, { selector: 'size > 1' })
}
client.activate()`

test('@stomp/stompjs with its defaults exchanges text and bytes, and gets the cause of an error', async () => {
  const script = join(temporary(), 'panel.js')
  const config = join(dirname(script), 'godwit.yaml')
  const url = `ws://127.0.0.1:${await freePort()}`
  writeFileSync(config, JSON.stringify({ listeners: [{ url, stomp: true }] }))
  writeFileSync(script, roundTrip(url))
  await startGodwit(['--config', config])
  const page = await newPage()
  await page.goto(await serve(script))
  const seen = await page.evaluate<unknown[]>('window.seen')
  expect(seen.filter((one) => one === 'binary frame')).toHaveLength(2)
  expect(seen.filter((one) => one !== 'binary frame')).toEqual([
    'v12.stomp',
    '1.2',
    ['Grüße', 'a:b\nc'],
    [0, 255, 0],
    [0, 255, 0],
    expect.stringContaining('selector'),
  ])
})
