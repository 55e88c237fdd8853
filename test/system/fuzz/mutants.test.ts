import { expect, test } from 'vitest'
import { MessageRate } from '../../../src/clients/limits/rates/message-rates.ts'
import { ClientPermissions } from '../../../src/clients/access/rules/permissions.ts'
import { Act } from '../../../src/clients/access/rules/rules.ts'
import { HookRunner } from '../../../src/clients/connections/hook-runner.ts'
import { Connection } from '../../../src/mqtt/connection.ts'
import { PacketDecoder } from '../../../src/mqtt/packets.ts'
import { ByteReader } from '../../../src/base/message/reader.ts'
import { TopicTable } from '../../../src/base/message/topic.ts'
import { SubscriptionTree } from '../../../src/routing/tree.ts'
import { Ledger } from '../../../src/sessions/ledger.ts'
import type { Session } from '../../../src/sessions/session.ts'
import { DiskStore } from '../../../src/store/disk-store.ts'
import { patch } from '../../sim/patch.ts'
import { campaign } from './campaign.ts'
import { brokerSetups } from './broker-setups.ts'
import { MqttHandler } from '../../../src/broker/mqtt-handler.ts'

// Mutation tests of the fuzzer: each bug replaces a method of the broker at run time, and the fuzzer must detect it.

const mostFrames = 150_000

/** True once in `times` calls. */
function onceIn(times: number): () => boolean {
  let calls = 0
  return () => ++calls % times === 0
}

/** @param on the broker configuration that reveals the bug; default: any */
const mutants: readonly (readonly [what: string, kind: RegExp, inject: () => () => void, on?: string])[] = [
  [
    'the length of a field is not checked',
    /a fault of ours/,
    () =>
      patch(
        ByteReader.prototype,
        'skipPrefixed',
        () =>
          function (this: ByteReader) {
            const length = this.u16()
            this.at += length
            return this.at - length
          },
      ),
  ],
  [
    'a decoder throws a TypeError',
    /a fault of ours/,
    () =>
      patch(
        PacketDecoder.prototype,
        'subscribe',
        (decode) =>
          function (this: PacketDecoder, ...frame) {
            const packet = decode.apply(this, frame)
            if (packet.packetId > 255) throw new TypeError('an id of two bytes')
            return packet
          },
      ),
  ],
  [
    'packets are processed while a hook is pending',
    /not let in|wrong answers|a fault of ours|leak|sessions/,
    () =>
      patch(
        HookRunner.prototype,
        'authenticate',
        (run) =>
          function (this: HookRunner, { info, waiting }, password, then) {
            run.bind(this)({ info }, password, (result) => {
              if (waiting?.state !== 'closed') then(result)
            })
          },
      ),
    'tight, with hooks that answer later',
  ],
  [
    'a connection that closes before CONNACK is not removed',
    /leak: \d+ connections/,
    () =>
      patch(
        MqttHandler.prototype,
        'closed',
        (closed) =>
          function (this: MqttHandler, from, fault) {
            if (from.session !== undefined) closed.call(this, from, fault)
          },
      ),
  ],
  [
    'UNSUBSCRIBE sometimes leaves a subscription in the tree',
    /leak|ledger/,
    () => {
      const skip = onceIn(100)
      return patch(
        SubscriptionTree.prototype,
        'unsubscribe',
        (unsubscribe) =>
          function (this: SubscriptionTree<Session>, ...entry) {
            return skip() ? false : unsubscribe.apply(this, entry)
          },
      )
    },
  ],
  [
    'a message that exceeds the packet limit of a client is not counted as lost',
    /ledger: copies/,
    () =>
      patch(
        Ledger.prototype,
        'lose',
        (lose) =>
          function (this: Ledger, loss, ...copy) {
            if (loss !== 'too-large') lose.call(this, loss, ...copy)
          },
      ),
  ],
  [
    'a topic is sometimes confused with another one',
    /an honest pair|leak/,
    () => {
      const mistake = onceIn(500)
      return patch(
        TopicTable.prototype,
        'at',
        (at) =>
          function (this: TopicTable, ...place) {
            return mistake() ? this.named('t') : at.apply(this, place)
          },
      )
    },
  ],
  [
    'SUBACK has one reason code too few',
    /wrong answers/,
    () =>
      patch(
        Connection.prototype,
        'suback',
        (suback) =>
          function (this: Connection<Session>, packetId, granted, ...why) {
            suback.call(this, packetId, granted.length > 2 ? granted.slice(1) : granted, ...why)
          },
      ),
  ],
  [
    'deliveries for wildcard subscriptions are not checked',
    /rules/,
    () => patch(ClientPermissions.prototype, 'receivesAll', () => () => true),
    'with rules',
  ],
  [
    'the permission to retain is not checked',
    /rules/,
    () =>
      patch(
        ClientPermissions.prototype,
        'may',
        (may) =>
          function (this: ClientPermissions, actions, topic) {
            return may.call(this, actions & ~Act.retain, topic)
          },
      ),
    'with rules',
  ],
  ['rate limits are not applied', /rates/, () => patch(MessageRate.prototype, 'take', () => () => true), 'with rates'],
  [
    'a subscription is sometimes not stored',
    /a restart/,
    () => {
      const skip = onceIn(20)
      return patch(
        DiskStore.prototype,
        'subscribed',
        (subscribed) =>
          function (this: DiskStore, ...entry) {
            return skip() ? 0 : subscribed.apply(this, entry)
          },
      )
    },
    'on a disk',
  ],
  [
    'the end of a session is sometimes not stored',
    /a restart/,
    () => {
      const skip = onceIn(20)
      return patch(
        DiskStore.prototype,
        'ended',
        (ended) =>
          function (this: DiskStore, session) {
            return skip() ? 0 : ended.call(this, session)
          },
      )
    },
    'on a disk',
  ],
]

/** The bugs that the first frames of a campaign reveal. The others take seconds each. */
const quick = /hook is pending|closes before CONNACK|rate limits/

for (const [what, kind, inject, on] of mutants)
  test(`detects: ${what}`, { tags: quick.test(what) ? [] : ['full'], timeout: 600_000 }, async () => {
    const undo = inject()
    try {
      const kinds = brokerSetups.filter(({ name }) => on === undefined || name === on)
      // `campaign` rejects when not even the first clients can connect.
      const message = await campaign({ frames: mostFrames, seed: 1, kinds, minimises: false }).then(
        ({ found }) => found?.finding.message,
        (fault: Error) => fault.message,
      )
      expect(message).toMatch(kind)
    } finally {
      undo()
    }
  })
