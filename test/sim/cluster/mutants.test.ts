import { expect, test } from 'vitest'
import { Broker } from '../../../src/broker/broker.ts'
import { AckGate } from '../../../src/services/ack-gate.ts'
import { ImportBuffer } from '../../../src/cluster/handover/imported-session.ts'
import { SessionClaims } from '../../../src/cluster/handover/claims.ts'
import { ClusterNode } from '../../../src/cluster/cluster.ts'
import { Forwarding } from '../../../src/cluster/forwarding/forwarding.ts'
import { StreamReceiver } from '../../../src/cluster/forwarding/receiver.ts'
import { Link } from '../../../src/cluster/transport/link.ts'
import { PublishReader } from '../../../src/cluster/forwarding/publish-frame.ts'
import { PersistedTables } from '../../../src/cluster/forwarding/persisted-tables.ts'
import { OutgoingStream } from '../../../src/cluster/forwarding/stream.ts'
import { RetainedStore } from '../../../src/retain/retained.ts'
import { Sessions } from '../../../src/sessions/sessions.ts'
import type { Durability } from '../../../src/store/port.ts'
import { patch } from '../patch.ts'
import type { LoadProfile } from './fleet.ts'
import { runSeed, shapes } from './seeds.ts'

// Checks that the simulation detects bugs in forwarding, links, handover, expiry, durability and eviction. Each bug
// replaces a method at run time.

const mostSeeds = 2000
const falling = { crash: 25, publish: 70 }
const expiring = { move: 6, crash: 10, expires: 60 }
const classes = { crash: 25, publish: 70, classes: true }
const draining = { move: 6, leave: 12, drain: 6, wills: 80, publish: 20 }
const evicting = { move: 4, crash: 4, evict: 6 }
const [forwarding, moving] = shapes as [Partial<LoadProfile>, Partial<LoadProfile>]

/** A bug, the violated rule, the load profile, and the first seed to try; a seed soon after it detects the bug. */
type Mutant = readonly [
  what: string,
  rule: RegExp,
  profile: Partial<LoadProfile>,
  inject: () => () => void,
  from?: number,
]

const mutants: readonly Mutant[] = [
  [
    'PUBACK does not wait for the confirmation of the other node',
    /QoS [12] lost|group missed/,
    forwarding,
    () =>
      patch(
        OutgoingStream.prototype,
        'push',
        (push) =>
          function (this: OutgoingStream, message, terms, stored, linked) {
            return push.call(this, message, terms, stored, linked, undefined)
          },
      ),
    132,
  ],
  [
    'a node confirms forwarded messages before they are durable',
    /QoS [12] lost|group missed/,
    forwarding,
    () =>
      patch(
        Broker.prototype,
        'deliverForwarded',
        (deliverForwarded) =>
          function (this: Broker, ...arrival) {
            deliverForwarded.apply(this, arrival)
            return 0
          },
      ),
    681,
  ],
  [
    'the queue for another node is lost at a restart',
    /QoS [12] lost|group missed|leak: \d+ streams/,
    forwarding,
    () =>
      patch(
        Forwarding.prototype,
        'restore',
        (restore) =>
          function (this: Forwarding, sessions) {
            restore.call(
              this,
              sessions.filter(({ clientId }) => !clientId.startsWith('\0out/')),
            )
          },
      ),
  ],
  [
    'messages that were in flight on a broken link are not sent again',
    /QoS [12] lost|rest/,
    forwarding,
    () => patch(OutgoingStream.prototype, 'resume', () => () => {}),
  ],
  [
    'the first message that was in flight on a broken link is not sent again',
    /QoS [12] lost/,
    forwarding,
    () =>
      patch(
        OutgoingStream.prototype,
        'resume',
        (resume) =>
          function (this: OutgoingStream) {
            const { outbox } = this
            if (outbox.next - outbox.head > 1) outbox.drop(outbox.head, 'offline')
            resume.call(this)
          },
      ),
    18,
  ],
  [
    'the ids of received messages are lost at a restart',
    /exactly once/,
    falling,
    () =>
      patch(
        StreamReceiver.prototype,
        'restore',
        (restore) =>
          function (this: StreamReceiver, id, recovered) {
            restore.call(this, id, { ...recovered, incoming: [] })
          },
      ),
    47,
  ],
  [
    'credit is never renewed',
    /QoS [012] lost|rest/,
    forwarding,
    () => patch(Link.prototype, 'sendCredit', () => () => {}),
  ],
  [
    'SUBACK does not wait for the other nodes',
    /QoS [12] lost/,
    { publish: 50, subscribe: 40 },
    () => patch(ClusterNode.prototype, 'subscribeBarrier', () => () => undefined),
  ],
  [
    'a session is handed over without waiting for messages that are on their way to it',
    /QoS [12] lost|order|DUP|once/,
    moving,
    () => patch(Forwarding.prototype, 'fence', () => (_node, _extent, then) => then(true, 0)),
    117,
  ],
  [
    'messages that arrive during a handover are dropped',
    /QoS [12] lost/,
    moving,
    () => patch(ImportBuffer.prototype, 'deliver', () => () => false),
    16,
  ],
  [
    'the old node keeps a session that it has handed over',
    /rest|exactly once|DUP/,
    moving,
    () => patch(Sessions.prototype, 'handOver', () => () => 0),
  ],
  [
    'a session keeps its epoch when it moves',
    /two owners|rest|session lost/,
    moving,
    () =>
      patch(
        Sessions.prototype,
        'importSession',
        (adopt) =>
          function (this: Sessions, session) {
            session.epoch -= 2 ** 24
            return adopt.call(this, session)
          },
      ),
  ],
  [
    'other nodes are not told who owns a session',
    /session lost|rest/,
    moving,
    () => patch(SessionClaims.prototype, 'claim', () => () => {}),
  ],
  [
    'an older retained message replaces a newer one',
    /retained/,
    { ...forwarding, retains: 60 },
    () => patch(RetainedStore.prototype, 'admits', () => () => true),
    329,
  ],
  [
    'a forwarded message never expires',
    /^expired/,
    expiring,
    () =>
      patch(
        PublishReader.prototype,
        'read',
        (read) =>
          function (this: PublishReader, ...frame) {
            read.apply(this, frame)
            Object.assign(this.message, { expiresAtMs: Infinity })
          },
      ),
    123,
  ],
  [
    'an offline session never expires after a handover',
    /session expired/,
    draining,
    () =>
      patch(
        Sessions.prototype,
        'importSession',
        (adopt) =>
          function (this: Sessions, session) {
            session.endDueMs = Infinity
            return adopt.call(this, session)
          },
      ),
    90,
  ],
  [
    'the will delay restarts when the session moves',
    /will/,
    draining,
    () =>
      patch(
        Sessions.prototype,
        'importSession',
        (adopt) =>
          function (this: Sessions, session) {
            if (session.will) session.willDueMs += 1e6
            return adopt.call(this, session)
          },
      ),
    1211,
  ],
  [
    'a delayed will is published when its session moves',
    /MQTT-3.14.4-3/,
    draining,
    () =>
      patch(
        Sessions.prototype,
        'importSession',
        (adopt) =>
          function (this: Sessions, session) {
            if (session.will) session.willDueMs = 0
            return adopt.call(this, session)
          },
      ),
    29,
  ],
  [
    'messages with durability fsync are acknowledged after the write',
    /QoS [12] lost|group missed|stale retained/,
    classes,
    () => {
      const undos = [
        patch(
          AckGate.prototype,
          'open',
          (open) =>
            function (this: AckGate, client, lsn, durability) {
              return open.call(this, client, lsn, durability === 'fsync' ? 'os' : durability)
            },
        ),
        patch(
          AckGate.prototype,
          'hold',
          (hold) =>
            function (this: AckGate, client, lsn, send, packetId, reason, durability, wait) {
              hold.call(this, client, lsn, send, packetId, reason, durability === 'fsync' ? 'os' : durability, wait)
            },
        ),
      ]
      return () => {
        for (const undo of undos) undo()
      }
    },
    2376,
  ],
  [
    'a node confirms forwarded messages with durability fsync after the write',
    /QoS [12] lost|group missed|packet id in use/,
    classes,
    () => replaceDurability('fsync', 'os'),
    1412,
  ],
  [
    'a node confirms forwarded messages with durability os before the write',
    /QoS [12] lost|packet id in use/,
    classes,
    () => replaceDurability('os', 'memory'),
    267,
  ],
  [
    'an eviction does not report discarded messages',
    /given up/,
    evicting,
    () =>
      patch(
        ClusterNode.prototype,
        'evict',
        (evict) =>
          function (this: ClusterNode, node) {
            evict.call(this, node)
            return { messages: 0, bytes: 0 }
          },
      ),
    15,
  ],
  [
    'discarded messages of an eviction are not counted',
    /given up/,
    evicting,
    () =>
      patch(
        Forwarding.prototype,
        'evict',
        (evict) =>
          function (this: Forwarding, node) {
            const { evicted } = this
            const given = evict.call(this, node)
            this.evicted = evicted
            return given
          },
      ),
    15,
  ],
  [
    'an eviction also discards the queues for other nodes',
    /QoS [12] lost|group missed/,
    evicting,
    () =>
      patch(
        Forwarding.prototype,
        'evict',
        (evict) =>
          function (this: Forwarding, node) {
            for (const other of this.nodes())
              if (other.node !== node) for (const stream of other.streams) stream.dropAll()
            return evict.call(this, node)
          },
      ),
    170,
  ],
  [
    'an evicted node still owns its sessions',
    /rest/,
    evicting,
    () => patch(PersistedTables.prototype, 'forget', () => () => {}),
  ],
]

for (const [what, rule, profile, inject, from = 0] of mutants)
  test(`detects: ${what}`, { timeout: 300_000 }, () => {
    const undo = inject()
    try {
      for (let seed = from; seed < from + mostSeeds; seed++)
        try {
          runSeed(seed, undefined, profile)
        } catch (fault) {
          expect((fault as Error).message).toMatch(rule)
          return
        }
    } finally {
      undo()
    }
    expect.fail(`not found in seeds ${from} to ${from + mostSeeds - 1}`)
  })

/** Makes a peer confuse two durability classes. Returns a function that undoes this. */
function replaceDurability(durability: Durability, instead: Durability): () => void {
  return patch(
    PublishReader.prototype,
    'read',
    (read) =>
      function (this: PublishReader, ...frame) {
        read.apply(this, frame)
        if (this.durability === durability) this.durability = instead
      },
  )
}
