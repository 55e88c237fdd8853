import { expect, test } from 'vitest'
import { copyAdvice } from '../../../src/admin/cluster/copy-advice.ts'
import { AbsentCopies } from '../../../src/cluster/failover/absent-copies.ts'
import { Deployment } from './deployment.ts'

const others = ['a', 'c']

/** Node b has a message for an offline session. Node a reads the copies of absent nodes. */
function continuing(timeoutSeconds = 2) {
  const site = new Deployment(['a', 'b', 'c'])
  site.settings = { whenUnreachable: 'continue', timeoutSeconds }
  site.devices.length = 0
  site.begin()
  site.persistentSubscriber('b', 's', 'u').disconnect()
  const store = (text: string) => site.publish(site.client('b', 'p'), 'u', [text])
  store('copied')
  const { cluster, process, room } = site.machine('a')
  const copies = new AbsentCopies(cluster, site.database.connect('a', process), process, room)
  return {
    site,
    store,
    advice: () => copyAdvice('b', copies.of('b')!),
    copies,
    isTakenOver: () => site.database.rows.get('b')!.standIn !== undefined,
    received: (): string[] => {
      site.run(3000)
      const client = site.client('a', 's', { clean: false, expirySeconds: 10_000 })
      site.run(1000)
      return client.texts
    },
  }
}

type Scene = ReturnType<typeof continuing>

function storeWithoutDatabase({ site, store }: Scene): void {
  site.database.cut.add('b')
  store('local')
}

test.each<[string, number, (scene: Scene) => void]>([
  ['is killed', 1, ({ site }) => site.crash('b')],
  ['stops in order', 2, ({ site }) => site.machine('b').stop()],
  [
    'is killed while it still waits for the database',
    5,
    ({ site }) => {
      site.database.cut.add('b')
      site.run(3000)
      site.crash('b')
    },
  ],
])('a node that %s is taken over (timeout: %i s)', (_what, timeoutSeconds, fail) => {
  const scene = continuing(timeoutSeconds)
  fail(scene)
  scene.site.until(scene.isTakenOver, 32_000)
  expect(scene.received()).toEqual(['copied'])
})

test.each([100, 1000])('a node that stops %i ms into an outage returns after its takeover', (ms) => {
  const scene = continuing()
  const { site } = scene
  const publisher = site.client('b', 'p')
  site.database.cut.add('b')
  publisher.publish('u', 'unacknowledged', 1)
  site.run(ms)
  // The process outlasts the timeout, as it does when its last commit gets no response.
  site.machine('b').stop(3000)
  site.until(scene.isTakenOver, 40_000)
  expect(publisher.acked).toEqual([])
  expect(scene.received()).toEqual(['copied'])
  site.database.cut.clear()
  const { exits, ready } = site.boot('b')
  expect({ exits, ready }).toEqual({ exits: [], ready: true })
})

test('a node is taken over when its copy has caught up after an outage', () => {
  const scene = continuing()
  storeWithoutDatabase(scene)
  scene.site.database.cut.clear()
  scene.site.run(3000)
  scene.site.crash('b')
  scene.site.until(scene.isTakenOver, 8000)
  expect(scene.received()).toEqual(['copied', 'local'])
})

test.each<[string, (scene: Scene) => void]>([
  [
    'is killed just after it has acknowledged without the database',
    (scene) => {
      storeWithoutDatabase(scene)
      scene.site.crash('b')
    },
  ],
  [
    'acknowledges behind a split of the network',
    (scene) => {
      scene.site.partition(['b'], others)
      storeWithoutDatabase(scene)
    },
  ],
  [
    'is killed again before it has copied what it has acknowledged alone',
    (scene) => {
      const { site } = scene
      storeWithoutDatabase(scene)
      site.crash('b')
      site.database.cut.clear()
      site.database.bytesPerMs = 0.001
      site.boot('b')
      site.run(1000)
      site.database.bytesPerMs = Infinity
      site.database.cut.add('b')
      site.crash('b')
    },
  ],
])('a node that %s is not taken over, and returns with all messages', (_what, fail) => {
  const scene = continuing()
  const { site } = scene
  fail(scene)
  site.run(65_000)
  expect([scene.isTakenOver(), scene.advice().condition]).toEqual([false, 'unconfirmed'])
  site.heal()
  site.database.cut.clear()
  if (!site.machine('b').isRunning) site.boot('b')
  expect(scene.received()).toEqual(['copied', 'local'])
})

test.each<[string, RegExp, (scene: Scene) => void]>([
  ['unconfirmed', /KiB, not written since 2\S+Z\).*without the database/, ({ site }) => site.destroy('b')],
  [
    'behind',
    /may lack the newest messages/,
    ({ site }) => {
      site.machine('b').replicator.rebuild()
      site.until(() => !site.database.rows.get('b')!.isCurrent)
      site.database.cut.add('b')
      site.crash('b')
    },
  ],
  [
    'outdated',
    /predates the node's last start/,
    ({ site }) => {
      site.machine('b').stop()
      site.machine('b').startUnreplicated()
      site.run(28_000)
      site.crash('b')
    },
  ],
  ['leased', /not been taken over yet/, ({ site }) => site.partition(['b'], others)],
  [
    'unknown',
    /may have a copy/,
    ({ site }) => {
      for (const node of others) site.database.cut.add(node)
      site.crash('b')
    },
  ],
])('a copy that is %s is described, and the advised start recovers its messages', (condition, text, fail) => {
  const scene = continuing()
  const { site } = scene
  fail(scene)
  site.run(15_000)
  expect(scene.isTakenOver()).toBe(false)
  expect(scene.advice()).toMatchObject({ condition, text: expect.stringMatching(text) as string })
  expect(scene.advice().remedy).toContain('godwit start --node b --data EMPTY_DIRECTORY')
  site.database.cut.clear()
  site.destroy('b')
  site.heal()
  site.boot('b')
  expect(scene.received()).toEqual(['copied'])
})

test('a node without a copy is not said to have one', () => {
  const { site, copies } = continuing()
  site.destroy('b')
  site.run(100)
  site.database.rows.delete('b')
  site.run(15_000)
  expect(copies.of('b')).toBeUndefined()
})

test('a replaced node that starts without the database keeps what it then acknowledges, and reports it', () => {
  const scene = continuing()
  const { site } = scene
  site.crash('b')
  site.until(scene.isTakenOver)
  site.run(5000)
  site.database.cut.add('b')
  const machine = site.boot('b')
  scene.store('local')
  site.database.cut.clear()
  site.until(() => !machine.isRunning)
  site.boot('b')
  expect(machine.exits).toEqual([
    expect.stringMatching(/lacks messages that were acknowledged here/),
    expect.stringMatching(/have diverged/),
  ])
  expect(machine.folder.wasReplaced).toBe(false)
})
