// @run slow
import { expect, test } from 'vitest'
import { topicMatches } from '../../../src/base/message/topic.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { configOf, parseConfig } from '../../cluster/support/node.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { SeededRandom } from '../../support/random.ts'
import { caseCount, givenSeed } from '../../support/size.ts'

// Two clusters get the same steps. In one, old firmware uses its own topics and the broker rewrites them. In the other, the
// clients translate their topics themselves. Each client must get the same responses and messages in both.

const nodes = ['a', 'b']
const ids = ['meter', 'other']
const rewrite = [
  { from: '#', to: 'devices/%c/$1', who: { clientIds: ['lamp'] } },
  { from: 'v1/+/data', to: 'devices/$1/telemetry' },
  { from: 'cmd/+/+', to: 'devices/$2/commands/$1' },
  { from: 'v1/+/cfg/#', to: 'devices/$1/config/$2' },
]
const permissions = [
  { effect: 'allow', who: 'everybody', actions: ['read', 'write'], topics: ['devices/%c/#', 'devices/+/telemetry'] },
  { effect: 'allow', who: { clientIds: ['backend'] }, actions: ['read', 'write'], topics: ['#'] },
  {
    effect: 'deny',
    who: { clientIds: [...ids, 'lamp'] },
    actions: ['receive', 'retain'],
    topics: ['devices/+/config/key'],
  },
]

/** A topic or filter of old firmware, and what new firmware uses instead. */
type Translated = readonly [old: string, ...replacements: string[]]

const newTopics = [...ids, 'lamp'].flatMap((id) =>
  ['telemetry', 'commands/on', 'config', 'config/key', 'config/a/b'].map((rest) => `devices/${id}/${rest}`),
)
const oldTopics = [...ids, 'lamp'].flatMap((id) => [
  `v1/${id}/data`,
  `cmd/on/${id}`,
  ...['', '/key', '/a/b'].map((rest) => `v1/${id}/cfg${rest}`),
])
const ofLamp = newTopics.filter((topic) => topic.startsWith('devices/lamp/'))

interface Firmware {
  readonly topics: readonly Translated[]
  /** No two of them have a replacement in common. */
  readonly filters: readonly Translated[]
}

const meterFirmware = (id: string): Firmware => ({
  topics: oldTopics.map((topic, at) => [topic, newTopics[at]!]),
  filters: [
    ['v1/+/data', 'devices/+/telemetry'],
    [`v1/${id}/#`, `devices/${id}/telemetry`, `devices/${id}/config/#`],
    [`v1/${id}/cfg/+`, `devices/${id}/config/+`],
    ['v1/lamp/cfg', 'devices/lamp/config'],
    [`cmd/+/${id}`, `devices/${id}/commands/+`],
    ['cmd/on/+', 'devices/+/commands/on'],
  ],
})

const firmware: Readonly<Record<string, Firmware>> = {
  meter: meterFirmware('meter'),
  other: meterFirmware('other'),
  lamp: {
    topics: ofLamp.map((topic) => [topic.slice('devices/lamp/'.length), topic]),
    filters: ['+/#', '+', 'config/#', 'commands/on'].map((filter) => [filter, `devices/lamp/${filter}`]),
  },
  backend: {
    topics: newTopics.map((topic) => [topic, topic]),
    filters: ['#', 'devices/+/telemetry', 'devices/meter/#'].map((filter) => [filter, filter]),
  },
}

class Fleet {
  readonly cluster: TestCluster
  readonly #isOld: boolean
  readonly #clients = new Map<string, TestClient>()
  /** What each client has seen, with the topics of old firmware. */
  readonly #seen: string[] = []

  constructor(isOld: boolean, seed: number) {
    this.#isOld = isOld
    const parsed = parseConfig({ permissions, ...(isOld && { rewrite }) })
    const config = { ...configOf({}, 'fsync'), permissions: parsed.permissions, rewrite: parsed.rewrite }
    this.cluster = new TestCluster(nodes, { joinsAll: true, stores: 'disk', configOf: () => config }, seed)
    this.cluster.run(3000)
  }

  #written([old, ...replacements]: Translated): string[] {
    return this.#isOld ? [old] : replacements
  }

  connect(id: string, node: string, clean: boolean, will: Translated): void {
    this.leave(id, 'disconnect')
    const options = { clean, expirySeconds: 10_000, will: { topic: this.#written(will)[0]!, payload: `will of ${id}` } }
    const client = this.cluster.dial(node, id, options)
    this.cluster.until(() => client.state !== 'new')
    this.#clients.set(id, client)
    this.#seen.push(`${id} connects: ${client.reason} ${client.present}`)
  }

  leave(id: string, how: 'disconnect' | 'drop'): void {
    this.#clients.get(id)?.[how]()
    this.cluster.run(200)
  }

  subscribe(id: string, filter: Translated, qos: 0 | 1 | 2): void {
    const client = this.#clients.get(id)
    if (client?.state !== 'connected') return
    for (const one of this.#written(filter)) this.cluster.subscribe(client, one, qos)
    this.#seen.push(`${id} subscribes to ${filter[0]}: ${client.granted}`)
  }

  unsubscribe(id: string, filter: Translated): void {
    for (const one of this.#written(filter)) this.#clients.get(id)?.unsubscribe(one)
  }

  publish(id: string, topic: Translated, text: string, qos: 0 | 1 | 2, retain: boolean): void {
    this.#clients.get(id)?.publish(this.#written(topic)[0]!, text, qos, { retain })
  }

  restart(): void {
    for (const id of this.#clients.keys()) this.leave(id, 'disconnect')
    for (const node of nodes) this.cluster.crash(node)
    for (const node of nodes) this.cluster.restart(node)
    this.cluster.run(6000)
  }

  /** What has happened since the last call. */
  take(): string[] {
    this.cluster.run(300)
    for (const [id, { received, acked }] of this.#clients) {
      for (const { topic, text, qos, retain } of received.splice(0)) {
        const old = this.#isOld ? topic : firmware[id]!.topics.find(([, replacement]) => replacement === topic)![0]
        this.#seen.push(`${id} receives ${old} "${text}" ${qos} ${retain}`)
      }
      for (const { reason } of acked.splice(0)) this.#seen.push(`${id} is answered ${reason}`)
    }
    return this.#seen.splice(0)
  }
}

function randomStep(random: SeededRandom, number: number): (fleet: Fleet) => void {
  const id = random.pick(Object.keys(firmware))
  const { topics, filters } = firmware[id]!
  const ownTopics = topics.filter(([, topic]) => id === 'backend' || topicMatches(`devices/${id}/#`, topic!))
  const [topic, filter] = [random.pick(random.once(4) ? topics : ownTopics), random.pick(filters)]
  const [qos, node, isRare] = [random.pick([0, 1, 1, 2] as const), random.pick(nodes), random.once(4)]
  const kind = random.below(100)
  if (number < 8 || kind < 18) return (fleet) => fleet.connect(id, node, isRare && qos === 0, topic)
  if (kind < 38) return (fleet) => fleet.subscribe(id, filter, qos)
  if (kind < 43) return (fleet) => fleet.unsubscribe(id, filter)
  if (kind < 48) return (fleet) => fleet.leave(id, isRare ? 'disconnect' : 'drop')
  if (kind < 49) return (fleet) => fleet.restart()
  return (fleet) => fleet.publish(id, topic, `message ${number}`, qos, isRare)
}

const seeds = givenSeed === undefined ? Array.from({ length: caseCount(1, 30) }, (_, at) => at + 1) : [givenSeed]

test.each(seeds)('old firmware with rewriting sees what new firmware sees without it, seed %i', (seed) => {
  const random = new SeededRandom(seed)
  const [rewriting, plain] = [new Fleet(true, seed), new Fleet(false, seed)]
  const history: string[] = []
  for (let number = 0; number < 400; number++) {
    const step = randomStep(random, number)
    step(rewriting)
    step(plain)
    const expected = plain.take()
    expect(rewriting.take(), `step ${number}`).toEqual(expected)
    history.push(...expected)
  }
  for (const sign of [/receives v1/, /receives .* true$/, /answered 135/, /subscribes .*: 135/, /connects: 0 true/])
    expect(
      history.filter((line) => sign.test(line)),
      String(sign),
    ).not.toEqual([])
  rewriting.cluster.audit()
})
