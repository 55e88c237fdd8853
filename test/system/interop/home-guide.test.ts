// @run full first
import { expect, test } from 'vitest'
import { freePort } from '../../support/program.ts'
import { ServiceGuide } from '../../support/service-guide.ts'

const discovery = 'homeassistant/light/0x00158d0001a2b3c4/light/config'
const description = '{"schema":"json","state_topic":"zigbee2mqtt/lamp","command_topic":"zigbee2mqtt/lamp/set"}'
const bridgeState = 'zigbee2mqtt/bridge/state'

test(
  'in the home set-up, clients with the topics of Home Assistant and Zigbee2MQTT switch a lamp',
  { tags: ['full'] },
  async () => {
    const port = await freePort()
    const url = `mqtt://127.0.0.1:${port}`
    const pi = new ServiceGuide('docs/guides/home.md', (text) =>
      text
        .replace('0.0.0.0:1883', `127.0.0.1:${port}`)
        .replace('  listen: lan', '  listen: lan:0')
        .replace('silentAfter: 25h', 'silentAfter: 12s')
        .replace('godwit sub ', `godwit sub -p ${port} `),
    )
    await pi.followSection('Configure the broker')

    const zigbee = await pi.logIn(url, 'zigbee2mqtt', {
      will: { topic: bridgeState, payload: Buffer.from('{"state":"offline"}'), qos: 1, retain: true },
    })
    await zigbee.subscribeAsync(['zigbee2mqtt/#', 'homeassistant/#'])
    await zigbee.publishAsync(bridgeState, '{"state":"online"}', { qos: 1, retain: true })
    await zigbee.publishAsync(discovery, description, { qos: 1, retain: true })
    await expect(zigbee.subscribeAsync('tele/#')).rejects.toThrow('Subscribe error')
    await pi.followSection('Check the result')

    const assistant = await pi.logIn(url, 'homeassistant', {
      will: { topic: 'homeassistant/status', payload: Buffer.from('offline'), qos: 0, retain: false },
    })
    await assistant.subscribeAsync(['homeassistant/light/+/+/config', 'zigbee2mqtt/lamp', bridgeState])
    await expect.poll(() => assistant.received).toContain(`${discovery} ${description}`)
    await assistant.publishAsync('homeassistant/status', 'online')
    await assistant.publishAsync('zigbee2mqtt/lamp/set', '{"state":"ON"}')
    await expect
      .poll(() => zigbee.received.slice(-2))
      .toEqual(['homeassistant/status online', 'zigbee2mqtt/lamp/set {"state":"ON"}'])
    await zigbee.publishAsync('zigbee2mqtt/lamp', '{"state":"ON"}')
    await expect.poll(() => assistant.received).toContain('zigbee2mqtt/lamp {"state":"ON"}')
    await pi.followSection('Get notified when a sensor goes offline')
    await assistant.subscribeAsync('$events/silent/#')
    await expect.poll(() => assistant.received.join(), { timeout: 30_000 }).toContain('$events/silent/lamp {')
    zigbee.stream.destroy()
    await expect.poll(() => assistant.received).toContain(`${bridgeState} {"state":"offline"}`)

    await pi.followSection('Open the dashboard from your laptop')
    await pi.followSection('Add Tasmota and ESPHome devices')
    const plug = await pi.logIn(url, 'tasmota', {
      will: { topic: 'tele/plug/LWT', payload: Buffer.from('Offline'), qos: 1, retain: true },
    })
    await plug.subscribeAsync(['cmnd/plug/#', 'cmnd/tasmotas/#'])
    await assistant.publishAsync('cmnd/plug/POWER', 'ON')
    await expect.poll(() => plug.received).toEqual(['cmnd/plug/POWER ON'])

    await pi.killBrokers()
    await pi.type('godwit start')
    const restarted = await pi.logIn(url, 'homeassistant')
    await restarted.subscribeAsync('homeassistant/light/+/+/config')
    await expect.poll(() => restarted.received).toEqual([`${discovery} ${description}`])
  },
)
