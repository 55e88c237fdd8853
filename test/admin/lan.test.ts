import { hostname } from 'node:os'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { AdminEvent } from '../../src/clients/access/audit.ts'
import { atAddress } from '../../src/admin/dashboard/link.ts'
import { gated } from '../../src/admin/http/gate.ts'
import { isAllowedHost, listenerNames } from '../../src/admin/http/hosts.ts'
import { lanAddress } from '../../src/admin/http/lan.ts'
import { openAdmin } from '../../src/admin/http/listener.ts'
import { temporaryFolder } from '../support/broker.ts'
import { FakeControl } from './fake-control.ts'
import { controlled, exchange, recordedLog } from './kit.ts'

describe('the address of a client', () => {
  async function ask(address: string, lan: boolean, accept?: string) {
    const events: AdminEvent[] = []
    const served = { bodyBytes: 0, answer: () => Promise.resolve({ status: 200, headers: {}, body: '' }) }
    const options = { host: '0.0.0.0', lan, publicUrl: undefined, audited: (event: AdminEvent) => events.push(event) }
    const header = (name: string) => ({ accept, 'x-forwarded-for': '192.168.1.2' })[name]
    const open = gated(options, () => Promise.resolve(served))
    const opened = await open({ method: 'GET', target: '/', remote: `${address}:4000`, header })
    return { ...(await opened.answer(Buffer.alloc(0))), events }
  }

  test.each('127.0.0.1 10.255.0.1 172.16.0.1 172.31.255.1 192.168.1.2 169.254.1.1 100.64.0.1 100.127.0.1'.split(' '))(
    '%s is in the local network',
    async (address) => expect(await ask(address, true)).toMatchObject({ status: 200, events: [] }),
  )

  test.each('203.0.113.9 172.15.0.1 172.32.0.1 192.169.0.1 100.63.0.1 100.128.0.1 101.0.0.1 unknown'.split(' '))(
    '%s is refused, but only with lan',
    async (address) => {
      expect(await ask(address, true)).toMatchObject({ status: 403, events: [{ event: 'refused', error: 'address' }] })
      expect((await ask(address, true, 'text/html')).body).toContain(`your address <code>${address}</code>`)
      expect((await ask(address, false)).status).toBe(200)
    },
  )
})

test.each([
  ['raspberrypi.local:18083', true],
  ['PI.local.', true],
  ['pi:18083', true],
  ['pi.example.org', true],
  ['a.b.home.arpa', true],
  ['broker.internal', true],
  ['broker.lan:80', true],
  ['other', false],
  ['local', false],
  ['pi.local.example.com', false],
  ['example.milan', false],
  ['a b;.local', false],
])('a listener for other machines accepts the host %s: %s', (header, isAllowed) => {
  expect(isAllowedHost(header, { host: '0.0.0.0', machineName: 'Pi.example.org' }, undefined)).toBe(isAllowed)
  expect(isAllowedHost(header, listenerNames('127.0.0.1'), undefined)).toBe(false)
})

test.each([
  [{ lo: ['127.0.0.1'], docker0: ['172.17.0.1'], wlan0: ['fe80::1', '192.168.1.7'] }, '192.168.1.7'],
  [{ eth0: ['169.254.3.4'], tailscale0: ['100.70.0.1'], wlan0: ['10.0.0.7'] }, '10.0.0.7'],
  [{ eth0: ['203.0.113.9'], tailscale0: ['100.70.0.1'] }, '100.70.0.1'],
  [{ lo: ['127.0.0.1'], 'br-12ab': ['172.18.0.1'] }, undefined],
])('the link of a machine with %j has the address %s', (interfaces, address) => {
  expect(lanAddress(new Map(Object.entries(interfaces)))).toBe(address)
  expect(atAddress('http://0.0.0.0:18083', address)).toBe(`http://${address ?? '0.0.0.0'}:18083`)
  expect(atAddress('http://pi.local:18083', address)).toBe('http://pi.local:18083')
})

test('a browser gets pages with the remedy, and other clients get JSON', async () => {
  const where = { host: '0.0.0.0', lan: true, port: 0, chosen: true, tokenFile: undefined, data: temporaryFolder() }
  const admin = await openAdmin({ ...where, ...controlled(new FakeControl()), log: recordedLog().log, audited() {} })
  onTestFinished(() => admin.close())
  const get = (path: string, host: string, accept = 'text/html,*/*;q=0.8') =>
    exchange(admin.url, `GET ${path} HTTP/1.1\r\nhost: ${host}\r\naccept: ${accept}\r\nconnection: close\r\n\r\n`)

  expect(await get('/livez', hostname())).toMatch(/^HTTP\/1.1 200 /)
  const refused = await get('/', '<script>.example.com')
  expect(refused).toMatch(/^HTTP\/1.1 403 .*text\/html.*&#60;script&#62;.example.com.*admin.publicUrl/s)
  expect(refused).not.toContain('<script>')
  expect(await get('/dashboard', 'pi.local')).toMatch(/^HTTP\/1.1 404 .*<a href="\/">/s)
  expect(await get('/', 'example.com', '*/*')).toMatch(/^HTTP\/1.1 403 .*"error":"host"/s)
  for (const path of ['/v1/cluster', '/metrics'])
    expect(await get(path, 'pi.local')).toMatch(/^HTTP\/1.1 401 .*"error":"unauthorized"/s)
})
