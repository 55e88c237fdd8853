import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../src/fleet/devices/settings.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'

const devices = 60
const topics = [new DeviceTopic('site/%d')]

const connected = (idOf: (number: number) => string) => (cluster: TestCluster) => {
  const clients = new Map<number, ReturnType<TestCluster['client']>>()
  return (number: number) => {
    if (!clients.has(number)) clients.set(number, cluster.client('a', idOf(number), { username: `meter-${number}` }))
    clients.get(number)!.publish('t', 'x', 0)
  }
}

/** Each gives the function that makes a device report on node `a`. */
const fleets = {
  'stays connected': connected((number) => `meter-${number}`),
  'stays connected with a random id': connected((number) => `mqttjs_abcd${number}`),
  'is behind a gateway'(cluster: TestCluster) {
    const gateway = cluster.client('a', 'gateway', { username: 'gateway' })
    return (number: number) => void gateway.publish(`site/meter-${number}`, 'x', 0)
  },
  'wakes for a second'(cluster: TestCluster) {
    return (number: number) => {
      const id = `meter-${number}`
      const client = cluster.client('a', id, { username: id, clean: false, expirySeconds: 10_000 })
      client.publish('t', 'x', 0)
      cluster.time.after(1000, () => client.disconnect())
    }
  },
}

test.each(Object.entries(fleets))(
  'a device that %s costs another node a tenth of a row for each report',
  (_, fleet) => {
    let linkBytes = 0
    const cluster = new TestCluster(['a', 'b'], {
      logIns: true,
      keeps: { segmentBytes: 2 ** 24, checkpointBytes: 2 ** 24 },
      crosses: (_from, _to, sent) => (linkBytes += sent.length),
    })
    const lists = [...cluster.machines.values()].map(({ broker }) => broker.devices)
    const configure = (settings: object) => {
      for (const list of lists) list.configure({ ...defaultDeviceSettings, topics, ...settings })
    }
    const report = fleet(cluster)
    /** Each device reports once a minute. @returns the bytes for each device and hour */
    const run = (minutes: number) => {
      const { store } = cluster.machine('b')
      const [link, log] = [linkBytes, store.next]
      for (let at = 0; at < minutes * devices; at++) {
        const untilMs = cluster.time.now() + 60_000 / devices
        report(1000 + (at % devices))
        cluster.run(untilMs - cluster.time.now())
      }
      const hours = (devices * minutes) / 60
      return { link: (linkBytes - link) / hours, log: (store.next - log) / hours }
    }
    // With so short a time, nothing is held back.
    configure({ silentAfterMs: 360_000 })
    run(4)
    const eachReport = run(1)
    configure({})
    const byDefault = run(16)
    for (const list of lists) list.disable()
    const withoutList = run(1)
    for (const place of ['link', 'log'] as const) {
      const [before, after] = [eachReport, byDefault].map((bytes) => bytes[place] - withoutList[place])
      expect(after, place).toBeGreaterThan(0)
      expect(after, place).toBeLessThan(before! / 10)
    }
  },
)
