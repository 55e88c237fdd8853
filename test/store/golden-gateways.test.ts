import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import { queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
import { DeviceTopic } from '../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../src/fleet/devices/settings.ts'
import { TestCluster } from '../cluster/support/test-cluster.ts'
import { send, shown } from '../fleet/commands/stored/kit.ts'
import { listOf } from '../fleet/devices/kit.ts'
import { saveFolder } from './golden/folders.ts'
import { sizes } from './golden/make-state.ts'
import { goldenPart } from './golden/parts.ts'
import { machinesOf } from './golden/whole-state.ts'
import { finish } from '../../src/base/util/steps.ts'

// A store with a gateway, its devices, commands for them, and messages with their publisher. Format 12 has added these.

const here = fileURLToPath(new URL('golden/', import.meta.url))
const options = {
  logIns: true,
  withBroker: ({ devices }: FleetBroker) =>
    devices.configure({ ...defaultDeviceSettings, topics: [new DeviceTopic('z/%d')] }),
}
const draft = {
  topic: 'z/%d/set',
  expiresSeconds: 86_400,
  expectsAnswer: true,
  answerTopic: 'result/%d/+',
  answerIf: 'payload.id == 7',
  succeedsIf: 'payload.ok',
  stopAfter: { amount: 50, isPercent: true },
  sender: 'the user ann',
}
const sensorsOf = (broker: FleetBroker) =>
  listOf(broker)
    .filter(({ naming }) => naming === 'topic')
    .sort((one, other) => one.id.localeCompare(other.id))
const logOf = ({ destinations }: FleetBroker) => destinations.hosted.get('$stream/reports')!.destination.logs[0]!

goldenPart('state', (to) => makeGateways(join(to, 'gateways')))

describe.each(readdirSync(here).filter((name) => existsSync(join(here, name, 'gateways'))))('%s', (name) => {
  function start() {
    const cluster = machinesOf([join(here, name, 'gateways')], options)
    cluster.restart('a')
    cluster.run(5000)
    return { cluster, broker: cluster.machine('a').broker }
  }

  test('a gateway has its devices and their waiting command before they report again', () => {
    const { cluster, broker } = start()
    const gateway = { client: 'hub', kind: 'mqtt', isConnected: false, devices: 2 }
    expect(sensorsOf(broker)).toMatchObject(['fan', 'lamp'].map((id) => ({ id, user: 'home', gateway })))
    const hub = cluster.client('a', 'hub', { username: 'home' })
    cluster.subscribe(hub, 'z/+/set')
    cluster.run(6000)
    expect(hub.received.map(({ topic }) => topic)).toEqual(['z/lamp/set'])
  })

  test('commands have their conditions, their stop and their outcomes', () => {
    const { broker } = start()
    // The older samples have the stop as a final result. A rollout that can be resumed shows why its device would wait now.
    const reason = ['state-12', 'state-13'].includes(name) ? 'not-subscribed' : 'offline'
    expect(broker.commands.stopped).toMatchObject([draft])
    expect(broker.commands.latest(2).map((command) => shown(broker, command))).toEqual([
      ['acknowledged gateway-acknowledged unconfirmed', 'waiting offline open'],
      ['answered error-answer failed', `cancelled ${reason} failed`],
    ])
  })

  test('a segment, the end of a stream and a dead letter have their publisher', () => {
    const { broker } = start()
    const [log, { deadLetters }] = [logOf(broker), broker.parts]
    const publisher = { client: 'hub', user: 'home' }
    expect(log.segments).not.toEqual([])
    for (const offset of [0, log.end - 1]) expect(log.read(offset, true)!.message.origin).toMatchObject(publisher)
    expect(Array.from(deadLetters.numbers(), (seq) => deadLetters.letter(seq))).toMatchObject([{ publisher }])
  })
})

function makeGateways(to: string): void {
  const cluster = new TestCluster(['a'], { ...options, keeps: sizes })
  const { broker, process, disk } = cluster.machine('a')
  cluster.run(3000)
  process.enter(() => {
    const { pending } = broker.destinations
    pending.define('$stream/reports', { ...streamDefaults, filter: 'z/+' }, () => {})
    pending.define(
      '$queue/last',
      { ...queueDefaults, filter: 'z/+', maxMessages: 1, overflow: 'dead-letter' },
      () => {},
    )
  })
  cluster.run(1000)
  const hub = cluster.client('a', 'hub', { username: 'home' })
  cluster.subscribe(hub, 'z/fan/set')
  cluster.publish(hub, 'z/fan', ['on'])
  process.enter(() => finish(logOf(broker).closeTail()))
  cluster.publish(hub, 'z/lamp', ['on'])
  cluster.run(6000)
  send(broker, sensorsOf(broker), draft)
  cluster.run(1000)
  cluster.publish(hub, 'result/fan/7', ['{"id":7,"ok":false}'])
  send(broker, sensorsOf(broker), { topic: draft.topic, expiresSeconds: draft.expiresSeconds })
  cluster.run(3000)
  saveFolder(disk, 'a'.charCodeAt(0), to)
}
