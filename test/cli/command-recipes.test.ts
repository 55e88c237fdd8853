import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { AuthFiles } from '../support/auth.ts'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'

// Runs the commands of docs/guides/recipes.md as they are written, against imitations of the firmware.

interface Firmware {
  readonly clientId: string
  readonly filter: string
  readonly reportTopic: string
  answers(topic: string, payload: string, works: boolean): [topic: string, payload: object][]
}

const lora = 'application/APP/device'
const firmware: Record<string, Firmware> = {
  Tasmota: {
    clientId: 'DVES_0A0B0C',
    filter: 'cmnd/tasmotas/#',
    reportTopic: 'tele/tasmota_0A0B0C/STATE',
    answers(topic, payload, works) {
      expect([topic, payload]).toEqual(['cmnd/tasmotas/Upgrade', '1'])
      const started = (Version: string): [string, object] => ['tele/tasmota_0A0B0C/INFO1', { Info1: { Version } }]
      return [
        started('14.2.0(release-tasmota)'),
        ['stat/tasmota_0A0B0C/RESULT', { Upgrade: 'Version 14.2.0 from http://example.com/tasmota.bin.gz' }],
        ['stat/tasmota_0A0B0C/UPGRADE', { Upgrade: 'Successful. Restarting' }],
        started('15.0.1(release-minimal)'),
        started('15.0.1(release-safeboot)'),
        works ? started('15.0.1(release-tasmota)') : ['stat/tasmota_0A0B0C/UPGRADE', { Upgrade: 'Failed HTTP error' }],
      ]
    },
  },
  Shelly: {
    clientId: 'shellyplus1-b2',
    filter: 'shellyplus1-b2/rpc',
    reportTopic: 'shellyplus1-b2/events/rpc',
    answers(_, payload, works) {
      const { id, src } = JSON.parse(payload) as { id: number; src: string }
      const outcome = (isGood: boolean) => (isGood ? { result: { was_on: false } } : { error: { code: -105 } })
      return [
        [`${src}/rpc`, { id: id - 1, ...outcome(!works) }],
        [`${src}/rpc`, { id, ...outcome(works) }],
      ]
    },
  },
  ChirpStack: {
    clientId: '5f0c2a9be1d34c77',
    filter: 'application/+/device/+/command/+',
    reportTopic: `${lora}/70b3d57ed0001a2b/event/up`,
    answers(topic, payload, works) {
      const { id, devEui, confirmed } = JSON.parse(payload) as { id: string; devEui: string; confirmed: boolean }
      expect([topic, confirmed]).toEqual([`${lora}/${devEui}/command/down`, true])
      return [
        [`${lora}/${devEui}/event/txack`, { queueItemId: id, fCntDown: 3 }],
        [`${lora}/0000000000000001/event/ack`, { queueItemId: id, acknowledged: !works }],
        [`${lora}/${devEui}/event/ack`, { queueItemId: 'an earlier downlink', acknowledged: !works }],
        [`${lora}/${devEui}/event/ack`, { queueItemId: id, acknowledged: works }],
      ]
    },
  },
}

test.each(Object.entries(firmware))('the command for %s tells a success from a failure', async (title, device) => {
  const section = readFileSync('docs/guides/recipes.md', 'utf8').split(`\n## ${title}\n`)[1]!
  const block = (language: string): string => section.split('```' + language)[1]!.split('```')[0]!
  const words = Array.from(block('sh').matchAll(/'([^']*)'|[^\s\\]+/g), ([word, quoted]) => quoted ?? word)
  const given = parse(block('yaml')) as { devices?: object }
  const { devices } = new AuthFiles().config(JSON.stringify({ devices: given.devices }))
  const broker = await startAdministered({ config: { durability: 'memory', devices } })
  const client = await RawClient.connect(broker, 4, { clientId: device.clientId })
  await client.publish(device.reportTopic, '{}').subscribe(device.filter, 0)
  for (const works of [true, false]) {
    const command = broker.start([...words.slice(1), '--wait'])
    const { topic, payload } = await client.expect('publish')
    const answers = device.answers(String(topic), String(payload), works)
    for (const [topic, answer] of answers) client.publish(topic, JSON.stringify(answer))
    expect([await command.code, JSON.parse(command.out.text)]).toEqual([works ? 0 : 1, answers.at(-1)![1]])
  }
})
