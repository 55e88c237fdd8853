import { describe, expect, test } from 'vitest'
import type { Limits } from '../../../src/clients/limits/limits.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { defaultDeadLetterPolicy } from '../../../src/destinations/dead-letters.ts'
import { queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../src/destinations/stream/stream.ts'
import type { SessionOptions, TestClient } from '../../cluster/support/client.ts'
import { DestinationCluster } from '../../destinations/destination-cluster.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { missed } from '../../support/missed.ts'

const mebibyte = 2 ** 20
const persistent = { clean: false, expirySeconds: 100_000 }
const kilobyte = 'x'.repeat(1000)
const will = { topic: 'w', payload: kilobyte.repeat(5), delaySeconds: 10_000 }

/** The clients of one user. Their ids and topics begin with its name. */
class User {
  readonly name: string
  #publisher: TestClient | undefined = undefined

  constructor(
    readonly node: DestinationCluster,
    readonly username: string,
  ) {
    this.name = username.split('@')[0]!
  }

  get parts() {
    return this.node.machine('a').broker.parts
  }

  /** The client may be refused. */
  connect(id: string, options: SessionOptions = {}): TestClient {
    const client = this.node.dial('a', `${this.name}-${id}`, { ...options, username: this.username })
    this.node.until(() => client.state !== 'new')
    return client
  }

  /** Leaves a session without a connection. @returns the first error code, or 0 */
  leave(id: string, filter?: string, options: SessionOptions = {}): number {
    const client = this.connect(id, { ...persistent, ...options })
    if (client.reason !== 0) return client.reason
    if (filter !== undefined) this.node.subscribe(client, filter, 1)
    client.drop()
    return errorOf(client.granted ?? 0)
  }

  /** @returns the error code, or 0 */
  publish(topic: string, text: string, more?: Parameters<TestClient['publish']>[3]): number {
    if (this.#publisher?.state !== 'connected') this.#publisher = this.connect('publisher')
    const client = this.#publisher
    const id = client.publish(topic, text, 1, more)
    this.node.until(() => client.acked.at(-1)?.id === id)
    return errorOf(client.acked.at(-1)!.reason)
  }

  /** What a client gets that connects and subscribes. */
  read(id: string, filter?: string): string[] {
    const client = this.connect(id, persistent)
    if (filter !== undefined) client.subscribe(filter, 1, { 'stream-offset': 'earliest' })
    this.node.run(3000)
    return client.texts
  }

  get deadLetters(): string[] {
    const { deadLetters } = this.parts
    const letters = [...deadLetters.numbers()].map((number) => deadLetters.letter(number)!)
    return letters.filter(({ topic }) => topic.startsWith(this.name)).map(({ message }) => String(message.payload()))
  }

  restart(): void {
    this.#publisher = undefined
  }
}

function errorOf(code: number): number {
  return code < 0x80 ? 0 : code
}

interface Row {
  readonly limits: Partial<Limits>
  /** Called after each start. */
  readonly start?: (user: User) => void
  /** What the second user does before the first one begins. */
  readonly before?: (user: User) => void
  /** Takes one more item. @returns the error code, or 0 */
  readonly take: (user: User, count: number) => number
  /** True: the user has reached its share. Default: it was refused with 0x97. */
  readonly isFull?: (user: User, count: number) => boolean
  /** What the second user does afterwards. */
  readonly works: (user: User) => void
  /** Tenants cannot use it. */
  readonly noTenants?: true
}

function queuesWork(user: User): void {
  expect([user.leave('device', user.name), user.publish(user.name, 'important')]).toEqual([0, 0])
  expect(user.read('device')).toEqual(['important'])
}

function createsDestination(kind: string): Row['works'] {
  return (user) => {
    const address = `$${kind}/${user.name}`
    expect([user.leave('creator', `${address}/${user.name}`), user.publish(user.name, 'important')]).toEqual([0, 0])
    expect(user.read('reader', address)).toEqual(['important'])
  }
}

function retainedRow(limits: Partial<Limits>): Row {
  return {
    limits,
    take: (user, count) => user.publish(`${user.name}/${count}`, kilobyte, { retain: true }),
    works: (user) => {
      expect(user.publish(user.name, 'important', { retain: true })).toBe(0)
      expect(user.read('reader', user.name)).toEqual(['important'])
    },
  }
}

/** Each message after the first for an offline device becomes a dead letter. */
function deadLetterRow(limits: Partial<Limits>, messages: number): Row {
  const lose = (user: User, text: string): number => user.publish(user.name, text)
  return {
    limits: { queueMessages: 1, queueBytesTotal: 50_000, ...limits },
    start: ({ parts }) => (parts.deadLetters.policy = { ...defaultDeadLetterPolicy, messages }),
    before: (user) => {
      user.leave('absent', user.name)
      for (const text of ['queued', 'early']) lose(user, text)
    },
    take: (user, count) => (count === 0 ? user.leave('absent', user.name) : lose(user, kilobyte)),
    isFull: (user, count) => count % 150 === 149 && user.deadLetters.length < 100,
    works: (user) => {
      lose(user, kilobyte.repeat(2))
      user.node.run(100)
      expect(user.deadLetters).toEqual(['early', kilobyte.repeat(2)])
      expect([user.leave('device', 'other'), user.publish('other', 'important')]).toEqual([0, 0])
      expect(user.read('device')).toEqual(['important'])
    },
  }
}

function delayedRow(limits: Partial<Limits>): Row {
  return {
    limits: { queueBytesTotal: 10_000, ...limits },
    take: (user, count) => user.publish(`$delayed/${1000 + count}/t`, kilobyte),
    works: (user) => {
      queuesWork(user)
      expect([user.leave('reader', 'later'), user.publish('$delayed/1/later', kilobyte.repeat(2))]).toEqual([0, 0])
      expect(user.read('reader')).toEqual([kilobyte.repeat(2)])
    },
  }
}

/** The first user sends one half message in each transaction. */
function transactionRow(limits: Partial<Limits>): Row {
  return {
    limits: { queueBytesTotal: 10_000, ...limits },
    take: (user, count) => user.publish(`$tx/${count}/t`, kilobyte),
    works: (user) => {
      queuesWork(user)
      expect([user.leave('reader', 'order'), user.publish('$tx/1/order', kilobyte.repeat(2))]).toEqual([0, 0])
      expect(user.publish('$tx/1/$commit', '1')).toBe(0)
      expect(user.read('reader')).toEqual([kilobyte.repeat(2)])
    },
  }
}

function diskRow(address: '$queue/all' | '$stream/all'): Row {
  const defaults = address === '$queue/all' ? queueDefaults : streamDefaults
  return {
    limits: {},
    noTenants: true,
    start: ({ node }) => {
      const { disk, broker } = node.machine('a')
      disk.capacity = 24 * mebibyte
      broker.destinations.declare(address, defaults, 'api')
      broker.destinations.declare('$queue/small', queueDefaults, 'api')
      node.run(2000)
    },
    take: (user) => user.publish(address, kilobyte.repeat(100)),
    works: (user) => {
      queuesWork(user)
      expect([user.publish('$queue/small', 'job'), user.publish('state', 'on', { retain: true })]).toEqual([0, 0])
      expect(user.read('worker', '$queue/small')).toEqual(['job'])
    },
  }
}

const withStream: Row['start'] = ({ node }) =>
  node.machine('a').broker.destinations.declare('$stream/s', streamDefaults, 'api')

const rows: Record<string, Row> = {
  'queues of sessions': {
    limits: { queueBytesTotal: 100_000 },
    take: (user, count) => user.leave(`${count}`, user.name) || user.publish(user.name, kilobyte),
    isFull: ({ parts }) => missed(parts.ledger, 'queue-full') > 0,
    works: queuesWork,
  },
  'messages in flight': {
    limits: { queueBytesTotal: 100_000 },
    take: (user, count) => {
      if (count === 0) user.node.subscribe(user.connect('silent', { ...persistent, acks: false }), user.name, 1)
      return user.publish(user.name, kilobyte)
    },
    isFull: ({ parts }) => missed(parts.ledger, 'queue-full') > 0,
    works: queuesWork,
  },
  'dead letters': deadLetterRow({}, 100),
  'bytes of dead letters': deadLetterRow({ deadLetterBytes: 100_000 }, 100_000),
  'delayed messages': delayedRow({ delayedMessages: 100 }),
  'bytes of delayed messages': delayedRow({ delayedBytes: 100_000 }),
  transactions: transactionRow({ transactions: 100 }),
  'bytes of half messages': transactionRow({ transactionBytesTotal: 100_000 }),
  'retained messages': retainedRow({ retainedMessages: 100 }),
  'bytes of retained messages': retainedRow({ retainedBytes: 100_000 }),
  sessions: { limits: { sessionBytes: 50_000 }, take: (user, count) => user.leave(`${count}`), works: queuesWork },
  subscriptions: {
    limits: { sessionBytes: 50_000 },
    take: (user, count) => user.leave('collector', `${count}/${'x'.repeat(200)}`),
    works: queuesWork,
  },
  wills: {
    limits: { sessionBytes: 100_000 },
    take: (user, count) => user.leave(`${count}`, undefined, { will }),
    works: (user) => expect(user.leave('device', undefined, { will })).toBe(0),
  },
  'queues that clients create': {
    limits: { clientQueues: 100 },
    noTenants: true,
    take: (user, count) => user.leave('creator', `$queue/q${count}/${user.name}`),
    works: createsDestination('queue'),
  },
  'bytes of streams that clients create': {
    limits: {},
    noTenants: true,
    start: ({ node }) => (node.machine('a').disk.capacity = 24 * mebibyte),
    take: (user, count) => {
      const name = `${user.name}${count % 3}`
      if (count < 3) return user.leave('creator', `$stream/${name}/#`)
      return user.publish(`$stream/${name}`, kilobyte.repeat(100))
    },
    works: createsDestination('stream'),
  },
  'a stream without retention': diskRow('$stream/all'),
  'a queue without consumers': diskRow('$queue/all'),
  'consumer groups': {
    limits: { sessionBytes: 100_000 },
    noTenants: true,
    start: withStream,
    take: (user, count) => user.leave('member', `$share/g${count}/$stream/s`, { clean: true }),
    works: (user) => {
      user.publish('$stream/s', 'important')
      expect(user.read('member', '$share/other/$stream/s')).toEqual(['important'])
    },
  },
  'offsets of readers': {
    limits: { sessionBytes: 100_000 },
    noTenants: true,
    start: withStream,
    take: (user, count) => user.leave(`${count}`, '$stream/s'),
    works: (user) => {
      expect([user.leave('reader', '$stream/s'), user.publish('$stream/s', 'important')]).toEqual([0, 0])
      expect(user.read('reader')).toEqual(['important'])
    },
  },
  'message ids': {
    limits: { deduplicationSeconds: 3600, deduplicationIds: 50 },
    before: (user) => {
      user.leave('device', user.name)
      user.publish(user.name, 'first', { userProperties: { 'producer-id': 'p', 'message-id': '1' } })
    },
    take: (user, count) => user.publish('t', '', { userProperties: { 'producer-id': 'p', 'message-id': `${count}` } }),
    isFull: (_, count) => count % 150 === 149,
    works: (user) => {
      user.publish(user.name, 'again', { userProperties: { 'producer-id': 'p', 'message-id': '1' } })
      expect(user.read('device')).toEqual(['first'])
    },
  },
}

/** @returns the number of items that the user has asked for */
function fill(row: Row, user: User, from: number): number {
  for (let count = from; count < from + 1000; count++) {
    const code = row.take(user, count)
    expect(code).toBeOneOf(row.isFull ? [0] : [0, Reason.quotaExceeded])
    if (row.isFull ? row.isFull(user, count) : code !== 0) return count + 1
  }
  throw new Error('the user has no limit')
}

describe.each([
  ['two users', 'ann', 'bob', 0],
  ['two tenants', 'ann@north', 'bob@south', 1],
  ['two users of one tenant', 'ann@north', 'bob@north', 2],
])('%s: one takes all it can, and the other notices nothing', (_, first, second, turn) => {
  const cases = Object.entries(rows).filter(([, row]) => !(row.noTenants && first.includes('@')))
  for (const [name, row] of cases)
    for (const restarts of [false, true]) {
      // In the smaller sizes, each row runs once for each pair of users, and with a restart for one of the pairs.
      const isSelected = restarts === (row.noTenants ?? Object.keys(rows).indexOf(name) % 3 === turn)
      test(`${name}${restarts ? ', with a restart' : ''}`, { tags: [isSelected ? 'slow' : 'full'] }, () => {
        const keeps = { segmentBytes: mebibyte, reserveBytes: mebibyte }
        const node = new DestinationCluster('a', { logIns: true, limits: row.limits, keeps })
        const [ann, bob] = [new User(node, first), new User(node, second)]
        row.start?.(ann)
        row.before?.(bob)
        const count = fill(row, ann, 0)
        expect(count).toBeGreaterThan(10)
        if (restarts) {
          node.powerCycle('a')
          for (const user of [ann, bob]) user.restart()
          row.start?.(ann)
          fill(row, ann, count)
        }
        row.works(bob)
      })
    }
})

test('the first dead letters of further users replace those of the largest owner', () => {
  const node = new DestinationCluster('a', { logIns: true, limits: { queueMessages: 0 } })
  node.machine('a').broker.parts.deadLetters.policy = { ...defaultDeadLetterPolicy, messages: 20 }
  const users = ['bob', 'ann', 'eve', 'joe', 'kim'].map((name) => new User(node, name))
  for (const user of users) {
    user.leave('absent', user.name)
    for (let count = user.name === 'ann' ? 30 : 1; count > 0; count--) user.publish(user.name, 'lost')
  }
  node.run(100)
  expect(users.map(({ deadLetters }) => deadLetters.length)).toEqual([1, 16, 1, 1, 1])
})

test('a user at its share can resume its sessions, and all room is free again when they have ended', () => {
  const node = new DestinationCluster('a', { logIns: true, limits: { sessionBytes: 24_000, sessionExpirySeconds: 60 } })
  const ann = new User(node, 'ann')
  for (let count = 0; count < 40; count++) ann.leave('collector', `t/${count}`, { will })
  ann.publish('t/1', 'queued', { retain: true, expiry: 10 })
  fill(rows['sessions']!, ann, 0)
  expect(ann.connect('0', { ...persistent, will: { topic: 'w', payload: 'gone' } }).present).toBe(true)
  for (const { connection } of ann.parts.sessions.values()) connection?.destroy()
  node.run(70_000)
  expect(ann.parts.sessions.quotas.all.filter(({ used, owners }) => used !== 0 || owners !== 0)).toEqual([])
})

test('a stream that is full accepts messages again after it is trimmed', () => {
  const node = new DestinationCluster('a', { keeps: { segmentBytes: mebibyte, reserveBytes: mebibyte } })
  const [ann, row] = [new User(node, 'ann'), rows['a stream without retention']!]
  row.start!(ann)
  fill(row, ann, 0)
  expect(ann.parts.store.full).toBe(false)
  node.machine('a').broker.destinations.declare('$stream/all', { ...streamDefaults, maxMessages: 10 }, 'api')
  node.run(30_000)
  expect(row.take(ann, 0)).toBe(0)
})

test('queues, streams and groups that clients have created end when nobody reads them, except a queue with messages', () => {
  const node = new DestinationCluster('a', { limits: { unusedSeconds: 60 } }).configure('$stream/s')
  const ann = new User(node, 'ann')
  const destinations = () => node.machine('a').broker.destinations.hosted
  const stream = () => node.destination('$stream/s') as MessageStream
  stream().seekGroup('operator', 'latest')
  for (const filter of ['$queue/left/none', '$queue/unread/t', '$stream/left/t', '$share/left/$stream/s'])
    ann.leave('creator', filter, { clean: true, expirySeconds: 0 })
  ann.leave('reader', '$stream/offset/t')
  ann.publish('t', 'job')
  // The time adds up across restarts.
  node.run(30_000)
  node.powerCycle('a')
  for (const filter of ['$queue/read/t', '$share/read/$stream/s']) node.consume('a', filter)
  node.run(20_000)
  expect([destinations().size, stream().readers.size]).toEqual([6, 3])
  node.run(20_000)
  expect([...destinations().keys()].sort()).toEqual(['$queue/read', '$queue/unread', '$stream/offset', '$stream/s'])
  expect([...stream().readers].map(({ group }) => group)).toEqual(['operator', 'read'])
  expect(missed(ann.parts.ledger, 'expired')).toBe(0)
})

test('each of very many queues gets its turn in the ticks', { tags: ['slow'] }, () => {
  const server = new InProcessBroker({
    limits: { clientQueues: 3000, subscriptionsPerSession: 2500, unusedSeconds: 1 },
  })
  const subscriptions = Array.from({ length: 2500 }, (_, at) => ({ topic: `$queue/q${at}/t`, qos: 1 as const }))
  server.client('creator').send({ cmd: 'subscribe', messageId: 1, subscriptions }).close()
  expect(server.broker.destinations.hosted.size).toBe(2500)
  server.advance(1500)
  expect(server.broker.destinations.hosted.size).toBe(0)
})
