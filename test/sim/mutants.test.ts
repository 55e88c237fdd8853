import { expect, onTestFinished, test } from 'vitest'
import { AckGate } from '../../src/clients/connections/ack-gate.ts'
import { Message } from '../../src/base/message/message.ts'
import { SendPages } from '../../src/mqtt/send-pages.ts'
import { SendBuffer } from '../../src/mqtt/send-buffer.ts'
import { PacketSender } from '../../src/mqtt/sender.ts'
import { RetainedStore } from '../../src/retain/retained.ts'
import { MergedDelivery } from '../../src/routing/delivery.ts'
import { SubscriptionTree } from '../../src/routing/tree.ts'
import { Ledger } from '../../src/sessions/ledger.ts'
import type { Session } from '../../src/sessions/session.ts'
import { Sessions } from '../../src/sessions/sessions.ts'
import { TimingWheel } from '../../src/sessions/wheel.ts'
import { patch, searchFailure } from './patch.ts'
import { runSeed } from './seeds.ts'

// Checks that the simulation detects bugs. Each bug replaces a method of the broker at run time.

const mostSeeds = 200

/** True once in `times` calls. */
function onceIn(times: number): () => boolean {
  let calls = 0
  return () => ++calls % times === 0
}

const mutants: readonly (readonly [what: string, rule: RegExp, inject: () => () => void])[] = [
  [
    'an acknowledgement is sent before its record is durable',
    /ack before durable: (puback|pubrec|PUBCOMP)/,
    () => patch(AckGate.prototype, 'open', () => () => true),
  ],
  [
    'repeated messages have no DUP flag',
    /MQTT-3.3.1-1/,
    () =>
      patch(
        PacketSender.prototype,
        'send',
        (send) =>
          function (this: PacketSender, message, qos, retain, _dup, packetId, ids) {
            return send.call(this, message, qos, retain, false, packetId, ids)
          },
      ),
  ],
  [
    'packet ids are reused while they are in use',
    /packet id in use/,
    () =>
      patch(
        PacketSender.prototype,
        'send',
        (send) =>
          function (this: PacketSender, message, qos, retain, dup, packetId, ids) {
            return send.call(this, message, qos, retain, dup, packetId && 1 + (packetId % 3), ids)
          },
      ),
  ],
  [
    'UNSUBSCRIBE has no effect',
    /not subscribed/,
    () =>
      patch(
        SubscriptionTree.prototype,
        'unsubscribe',
        (unsubscribe) =>
          function (this: SubscriptionTree<Session>, session: Session, filter) {
            return session.online || unsubscribe.call(this, session, filter)
          },
      ),
  ],
  [
    'an empty retained message does not remove the old one',
    /not subscribed: .* as retained/,
    () => patch(RetainedStore.prototype, 'clear', () => () => false),
  ],
  [
    'a loss is not counted',
    /ledger/,
    () => {
      const forget = onceIn(10)
      return patch(
        Ledger.prototype,
        'lose',
        (lose) =>
          function (this: Ledger, ...loss) {
            if (!forget()) lose.apply(this, loss)
          },
      )
    },
  ],
  ['no local is ignored', /not subscribed/, () => maskGrants(~4)],
  ['retain as published is ignored', /MQTT-3.3.1-13/, () => maskGrants(~8)],
  ['retain as published is always on', /not subscribed: .* as retained/, () => maskGrants(~0, 8)],
  ['subscription ids are lost', /MQTT-3.3.4-3/, () => maskGrants(15)],
  ['QoS 2 is delivered as QoS 1', /MQTT-3.3.4-2/, () => maskGrants(~3, 1)],
  [
    'each message of a shared group goes to two members',
    /MQTT-4.8.2-4/,
    () =>
      patch(
        SubscriptionTree.prototype,
        'match',
        (match) =>
          function (this: SubscriptionTree<Session>, topic) {
            const { version, deliveries, groups } = match.call(this, topic)
            return { version, deliveries, groups: [...groups, ...groups] }
          },
      ),
  ],
  [
    'output pages are used by two connections at once',
    /payload|codec|acks in order/,
    () => {
      const page = Buffer.alloc(2048)
      return patch(
        SendPages.prototype,
        'take',
        (take) =>
          function (this: SendPages, bytes) {
            const own = take.call(this, bytes)
            return own.length > page.length ? own : page
          },
      )
    },
  ],
  ['output pages are not released', /pages lent/, () => patch(SendPages.prototype, 'release', () => () => {})],
  [
    'a will is published after DISCONNECT',
    /MQTT-3.14.4-3/,
    () =>
      patch(
        Sessions.prototype,
        'detach',
        (detach) =>
          function (this: Sessions, session) {
            detach.call(this, session, true)
          },
      ),
  ],
  [
    'a will is not published',
    /will lost/,
    () =>
      patch(
        Sessions.prototype,
        'detach',
        (detach) =>
          function (this: Sessions, session) {
            detach.call(this, session, false)
          },
      ),
  ],
  [
    'a session ends with its connection',
    /session lost/,
    () =>
      patch(
        Sessions.prototype,
        'detach',
        (detach) =>
          function (this: Sessions, session, withWill) {
            session.setExpiry(0)
            detach.call(this, session, withWill)
          },
      ),
  ],
  ['a session never ends', /leak/, () => patch(TimingWheel.prototype, 'advance', () => () => {})],
  [
    'the message expiry interval is not reduced',
    /MQTT-3.3.2-6/,
    () => patch(Message.prototype, 'expirySecondsLeft', () => () => 100),
  ],
  [
    'the broker writes to a stream that it has ended',
    /the broker wrote/,
    () =>
      patch(
        SendBuffer.prototype,
        'end',
        (end) =>
          function (this: SendBuffer) {
            end.call(this)
            this.shortPacket(0xd0, 0)
          },
      ),
  ],
]

/** The bugs that need the most seeds. */
const rare = /no DUP flag|ids are reused|empty retained message|after DISCONNECT/

// A bug counts as found if the expected rule is violated within the given number of seeds.
for (const [what, rule, inject] of mutants)
  test(`detects: ${what}`, { tags: rare.test(what) ? ['full'] : [] }, () => {
    onTestFinished(inject())
    expect(searchFailure(rule, mostSeeds, runSeed)).toMatch(rule)
  })

/** Changes bits of every grant (`packGrant`): QoS, no local 4, retain as published 8, subscription id from bit 16. */
function maskGrants(keep: number, set = 0): () => void {
  return patch(
    MergedDelivery.prototype,
    'add',
    (add) =>
      function (this: MergedDelivery<unknown>, packed) {
        return add.call(this, (packed & keep) | set)
      },
  )
}
