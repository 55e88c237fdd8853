import { describe, expect, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { brokerWithQueue, cells, startAdministered } from './administered.ts'

describe('why', () => {
  test('a queued message, on a terminal', async () => {
    const { run } = await brokerWithQueue()
    const { code, out, err } = await run(['why', 'lamp', 'plant/light', '--from', 'switch'], { terminal: true })
    expect([code, err]).toEqual([0, ''])
    expect(out).toContain('plant/# (QoS 1)')
    expect(out).toContain('no ACL rules apply')
    expect(out).toMatch(
      /recent messages on this topic:\n +\d\d:\d\d:\d\d +dropped +offline\n +queued +position 1, 2 bytes\n/,
    )
    expect(out).toMatch(/\nqueued: it is offline; position 2: 1 message is in its queue\n$/)
  })

  test('in a pipe and as JSON', async () => {
    const { run } = await brokerWithQueue()
    const { out } = await run(['why', 'lamp', 'plant/light', '--qos', '0'])
    const text = 'no: it is offline, and QoS 0 messages are not queued; publish with QoS 1'
    expect(cells(out).at(-1)).toEqual(['answer', 'no', text, 'alone'])
    const json = JSON.parse((await run(['why', 'lamp', 'nowhere', '--json'])).out) as object
    expect(json).toMatchObject({ schemaVersion: 1, client: 'lamp', node: 'alone', answer: 'no' })
  })

  test('clients without a session: exit code 4, and the answer says so', async () => {
    const { run } = await brokerWithQueue()
    const nobody = await run(['why', 'lmap', 'plant/light'])
    expect(nobody).toMatchObject({ code: 4, err: '' })
    expect(cells(nobody.out).at(-1)?.[2]).toContain('no: lmap has no session')
    expect((await run(['why', 'lamp', 'plant/light', '--from', 'swich'])).code).toBe(4)
  })

  test('a filter is not a topic', async () => {
    const { run } = await startAdministered()
    expect(await run(['why', 'lamp', 'plant/#'])).toMatchObject({ code: 2 })
  })
})

describe('a missing Session Expiry Interval', () => {
  const why = ['why', 'backend', 'readings/1']
  const remedy = 'set the MQTT 5 property Session Expiry Interval in CONNECT'
  const expiry = (sessionExpiryInterval: number) => ({ properties: { sessionExpiryInterval } })

  test.for([
    ['MQTT 5, Clean Start off', 5, { clean: false }, true],
    ['MQTT 5, Clean Start off, an interval of 0', 5, { clean: false, ...expiry(0) }, true],
    ['MQTT 5, Clean Start off, an interval', 5, { clean: false, ...expiry(60) }, false],
    ['MQTT 5, Clean Start on', 5, { clean: true }, false],
    ['MQTT 3.1.1, a persistent session', 4, { clean: false }, false],
    ['MQTT 3.1.1, a clean session', 4, { clean: true }, false],
  ] as const)('%s', async ([, version, options, isExplained]) => {
    const broker = await startAdministered()
    const backend = await RawClient.connect(broker, version, { clientId: 'backend', ...options })
    await backend.subscribe('readings/#', 1)
    const online = (await broker.run(why)).out
    await backend.disconnect()
    const offline = (await broker.run(why)).out
    const device = (await broker.run(['devices', 'show', 'backend'])).out
    expect([
      online.includes('its session will end at the disconnect') && online.includes(remedy),
      offline.includes('no: its session ended at the disconnect') && offline.includes(remedy),
      device.includes('Session Expiry Interval was missing or 0'),
    ]).toEqual([isExplained, isExplained, isExplained])
  })

  test('is explained for a client outside the device registry, and after a restart', async () => {
    const data = temporaryFolder()
    const broker = await startAdministered({}, data)
    for (const clientId of ['backend', 'unlisted'])
      await (await RawClient.connect(broker, 5, { clientId, clean: false })).disconnect()
    expect(await broker.run(['devices', 'rm', 'unlisted', '--yes'])).toMatchObject({ code: 0 })
    expect((await broker.run(['why', 'unlisted', 'readings/1'])).out).toContain(remedy)
    await broker.node.close()
    const restarted = await startAdministered({}, data)
    const { code, out } = await restarted.run(why)
    expect(code).toBe(4)
    expect(out).toContain(remedy)
  })
})
