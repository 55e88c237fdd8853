import { expect, test } from 'vitest'
import { Census } from '../../../src/fleet/devices/census.ts'
import { expiryNoticeOf, isExpiring } from '../../../src/fleet/devices/certificates.ts'
import { DeviceTopic } from '../../../src/fleet/devices/gateways/device-topic.ts'
import type { InProcessClient } from '../../support/in-process-broker.ts'
import { dayMs, peerCertificate, Site } from './kit.ts'

const hourMs = 3_600_000

function watchedSite(settings: object = {}) {
  const site = new Site({ lamp: {} }, { silentAfterMs: dayMs, ...settings })
  const census = new Census(site.broker.parts.clock)
  site.broker.devices.observe(census)
  const countOn = (day: number, connected?: InProcessClient): number => {
    site.nowMs = day * dayMs
    connected?.send({ cmd: 'pingreq' })
    site.skip(0)
    return census.expiringCertificates
  }
  return { site, countOn }
}

// The days are counted from the start of the certificate.
test.for([
  { lifetime: 365, connect: 1, stays: false, counts: { 343: 0, 345: 1, 371: 1, 373: 0 } },
  { lifetime: 365, connect: 1, stays: true, counts: { 343: 0, 345: 1, 500: 1 } },
  { lifetime: 90, connect: 68, stays: false, counts: { 89: 0, 91: 1, 98: 0 } },
  { lifetime: 90, connect: 68, stays: true, counts: { 89: 0, 91: 0 } },
  { lifetime: 90, connect: 70, stays: false, counts: { 71: 1, 96: 1, 98: 0 } },
  { lifetime: 7, connect: 6, stays: true, counts: { 6.5: 1, 20: 1 } },
  { lifetime: 1, connect: 0.8, stays: false, counts: { 0.9: 1, 9: 0 } },
  { lifetime: 1, connect: 0.6, stays: false, counts: { 1.62: 0, 1.7: 1, 9: 0 } },
])(
  'a certificate of $lifetime days, presented on day $connect by a device that stays: $stays',
  async ({ lifetime, connect, stays, counts }) => {
    const { site, countOn } = watchedSite()
    const certificate = await peerCertificate(0, lifetime * dayMs)
    site.suspend(connect * dayMs)
    const client = site.present(certificate, 'lamp')
    if (!stays) client.close()
    site.advance(5000)
    const days = Object.keys(counts).map(Number)
    expect(
      Object.fromEntries(days.sort((a, b) => a - b).map((day) => [day, countOn(day, stays ? client : undefined)])),
    ).toEqual(counts)
    expect(site.device('lamp')!.isConnected).toBe(stays)
  },
)

test.for([1, 7, 90])('no device counts that renews a certificate of %i days after two thirds', (days) => {
  const lifetimeMs = days * dayMs
  const renewalMs = (lifetimeMs * 2) / 3
  for (let connectMs = 0; connectMs < 3 * lifetimeMs; connectMs += lifetimeMs / 50) {
    const fromMs = connectMs - (connectMs % renewalMs)
    const certificate = { fromMs, expiresMs: fromMs + lifetimeMs }
    expect(expiryNoticeOf(certificate, connectMs, undefined)).toBeUndefined()
    const asleep = expiryNoticeOf(certificate, connectMs, { sinceMs: connectMs, lateMs: connectMs + dayMs })
    for (const sleepMs of [hourMs, lifetimeMs * 0.3, dayMs - 1])
      expect(isExpiring(asleep, connectMs + sleepMs)).toBe(false)
  }
})

test('the last connection decides, and only a verified certificate counts', async () => {
  const { site, countOn } = watchedSite()
  const [old, renewed] = await Promise.all([200, 600].map((days) => peerCertificate(0, days * dayMs)))
  site.suspend(190 * dayMs)
  const proxied = { isProxied: true, subject: { CN: 'lamp' }, authorized: true } as const
  const seen = [old, renewed, old, undefined, old, { ...old!, authorized: false }, old, proxied].map(
    (certificate, at) => {
      site.present(certificate, 'lamp').close()
      const expiresMs = site.device('lamp')!.certificateExpiresMs
      return `${expiresMs && Math.round(expiresMs / dayMs)} ${countOn(191 + at)}`
    },
  )
  expect(seen).toEqual(['200 1', '600 0', '200 1', 'undefined 0', '200 1', 'undefined 0', '200 1', 'undefined 0'])
})

test.for(['gateway', 'mqttjs_0123abcd'])(
  'the gateway %s counts once, and its devices have no certificate',
  async (id) => {
    const { site, countOn } = watchedSite({ topics: [new DeviceTopic('z/%d', 'sensors')] })
    const gateway = site.present(await peerCertificate(0, 200 * dayMs), id, 'lamp')
    for (const topic of ['z/a', 'z/b', 'z/a', 'z/b']) gateway.publish(topic, 'x')
    expect(site.device('a')).toMatchObject({ naming: 'topic', certificateExpiresMs: undefined })
    expect(countOn(190, gateway)).toBe(1)
  },
)

test('the reports of a device do not read its certificate again', async () => {
  const { site } = watchedSite()
  const certificate = await peerCertificate(0, 200 * dayMs)
  const client = site.present(certificate, 'lamp')
  site.advance(5000)
  Object.defineProperty(client.connection.transport, 'certificate', { get: () => expect.unreachable() })
  client.publish('t')
  site.skip(hourMs)
  client.close()
  expect(site.device('lamp')).toMatchObject({
    isConnected: false,
    certificateExpiresMs: Date.parse(certificate.valid_to),
  })
})
