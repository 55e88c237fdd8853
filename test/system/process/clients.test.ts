import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startSocksProxy } from '../../cli/socks.ts'
import { Authority } from '../../support/authority.ts'
import { godwit, startGodwit, temporary } from '../../support/program.ts'

// The build replaces parts of mqtt.js, and the commands load TLS, WebSocket and SOCKS on demand. Tests of the source see neither.

test('the bundled pub, sub and rr work with each transport, also through a proxy', async () => {
  const cwd = temporary()
  const authority = await Authority.make('ours')
  const { cert, key } = await authority.issue('CN=server', { names: [{ type: 'ip', value: '127.0.0.1' }] })
  for (const [name, { pem }] of Object.entries({ cert, key, ca: authority.cert }))
    writeFileSync(join(cwd, `${name}.pem`), pem)
  const tls = { cert: 'cert.pem', key: 'key.pem' }
  const listeners = [
    { url: 'tcp://127.0.0.1:0' },
    { url: 'tls://127.0.0.1:0', tls },
    { url: 'ws://127.0.0.1:0/mqtt' },
    { url: 'wss://127.0.0.1:0/mqtt', tls },
  ]
  writeFileSync(join(cwd, 'godwit.yaml'), JSON.stringify({ listeners }))
  const { urls } = await startGodwit(['--config', 'godwit.yaml'], { cwd })
  const [plain, secure, ws, wss] = urls.map((url) => ['-h', '127.0.0.1', '-p', new URL(url).port])
  const proxy = await startSocksProxy()
  const trust = ['--cafile', 'ca.pem']
  const socks = ['--proxy', `socks5h://127.0.0.1:${proxy.port}`]
  const routes = {
    tls: [...secure!, ...trust],
    ws: [...ws!, '--ws'],
    socks: [...plain!, ...socks],
    all: [...wss!, '--ws', ...trust, ...socks],
  }
  for (const [topic, route] of Object.entries(routes)) {
    const run = (...args: string[]) => godwit([...args, ...route, '-t', topic, '-q', '2'], { cwd }).ended()
    const printed = (out: string) => ({ code: 0, out, err: '' })
    expect(await run('pub', '-r', '-m', 'kept'), topic).toEqual(printed(''))
    expect(await run('sub', '-C', '1'), topic).toEqual(printed('kept\n'))
  }
  const echo = ['rr', ...routes.all, '-t', 'echo', '-e', 'echo', '-m', 'asked']
  expect(await godwit(echo, { cwd }).ended()).toMatchObject({ code: 0, out: 'asked\n' })
  expect(proxy.requests).toHaveLength(5)
})
