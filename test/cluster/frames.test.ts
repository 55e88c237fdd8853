import { expect, test } from 'vitest'
import { leaseFrames, tunnelFrames } from '../../src/cluster/failover/frames.ts'
import {
  absentSubscriptionFrames,
  forwardingFrames,
  lostSubscriberFrames,
} from '../../src/cluster/forwarding/frames.ts'
import { settingsFrames } from '../../src/cluster/frames.ts'
import { gossipFrames, tableEntry } from '../../src/cluster/gossip/frames.ts'
import { handoverFrames } from '../../src/cluster/handover/frames.ts'
import { membershipFrames } from '../../src/cluster/membership/frames.ts'
import { retainedFrames } from '../../src/cluster/retained/frames.ts'
import { helloFrame, helloMagic, transportFrames } from '../../src/cluster/transport/frames.ts'
import type { LinkFrame } from '../../src/cluster/transport/link-frame.ts'
import { FrameType } from '../../src/cluster/transport/wire.ts'
import { RecordReader, RecordWriter } from '../../src/store/records/codec.ts'
import type { Codec } from '../../src/store/tables/table.ts'

// The bytes are those of release 0.6.0. If an example needs other bytes, nodes of that release cannot read the frame any more.

const sender = { seq: 1, incarnation: 2, refutation: 3, digest: { hash: 0xffff_fffe, deadHash: 5, size: 6 } }
const update = (status: string, more = {}) => ({
  node: 'b',
  address: 'h:1',
  incarnation: 7,
  refutation: 8,
  status,
  accusers: [],
  removedSecondsAgo: 0,
  ...more,
})
const digest = { nodeHash: 300, incarnation: 2, version: 3, low: -4, high: 5 }
const retainedDigest = {
  wantsAnswer: false,
  wantsBuckets: false,
  durable: false,
  topics: 300,
  root: Int32Array.of(-1, 2),
}
const storedTable = { node: 'c', version: { incarnation: 2, version: 3 } }
const conditions = new Map([['f', { properties: [['a', 'b']], partition: 3 }]])
const snapshot = {
  epoch: 300,
  expirySeconds: 60,
  username: 'u',
  subscriptions: [['f', -2]],
  conditions: new Map(),
  incoming: [3],
  queueNext: 5,
  perhapsSent: 4,
  endLeftMs: Infinity,
  willLeftMs: 2,
  will: {
    qos: 1,
    retain: true,
    topic: 'w',
    delaySeconds: 1,
    expirySeconds: -1,
    payload: Uint8Array.of(9),
    left: { remote: 'r', atMs: 8 },
  },
  receivedUpTo: [['a', 10]],
  directSince: [['b', 11]],
  ranges: [['a', 12, 13]],
  authName: 'n',
  account: 'x',
  feeds: { positions: [{ id: 1, filter: 'f', grant: 2, after: 't' }], updated: [['t', 1]] },
  queueBytes: 2 ** 30,
  runs: [['b', '7+2']],
  recordsDirect: true,
  inherited: [14],
  offlineMs: 0,
}

// prettier-ignore
const frames: [name: string, frame: LinkFrame<unknown>, body: unknown, typeAndBody: string][] = [
  ['transport welcome', transportFrames.welcome, {}, '02'],
  ['transport goodbye', transportFrames.goodbye, { end: 'refused', why: 'old', laterStart: 300 }, '030772656675736564036f6c64ac02'],
  ['transport goodbye', transportFrames.goodbye, { end: 'closed', why: '' }, '0306636c6f73656400'],
  ['membership ping', membershipFrames.ping, { ...sender, isFullList: true, updates: [update('alive'), update('suspect', { accusers: ['c', 'd'] }), update('dead')] }, '10010203feffffff05000000060103016203683a31070800016203683a310708010201630164016203683a31070802'],
  ['membership ack', membershipFrames.ack, { ...sender, isAlive: true, isFullList: false, updates: [] }, '11010203feffffff0500000006010000'],
  ['membership pingRequest', membershipFrames.pingRequest, { ...sender, target: 'c', isFullList: false, updates: [] }, '12010203feffffff050000000601630000'],
  ['membership leaving', membershipFrames.leaving, { ...sender, isFullList: false, updates: [update('left', { removedSecondsAgo: 9 }), update('evicted')] }, '13010203feffffff05000000060002016203683a3107080309016203683a3107080400'],
  ['gossip changes', gossipFrames.changes, { node: 'a', incarnation: 2, since: 3, count: 4 }, '200161020304'],
  ['gossip snapshot', gossipFrames.snapshot, { node: 'a', incarnation: 2, version: 3, flags: { begins: true }, size: 4, start: 5, end: 6, hash: { low: -7, high: 8 }, count: 9 }, '230161020301040506f9ffffff0800000009'],
  ['gossip digest', gossipFrames.digest, { type: 'checksum', low: -1, high: 2 }, '2100ffffffff02000000'],
  ['gossip digest', gossipFrames.digest, { type: 'all', round: 0, after: 6, until: 400, digests: [digest] }, '21010006900301ac020203fcffffff05000000'],
  ['gossip digest', gossipFrames.digest, { type: 'newer', digests: [digest] }, '210201ac020203fcffffff05000000'],
  ['gossip digest', gossipFrames.digest, { type: 'verify', round: 7 }, '210307'],
  ['gossip digest', gossipFrames.digest, { type: 'verified', round: 7, after: 0, until: 2 ** 53 - 1, digests: [] }, '21040700ffffffffffffff0f00'],
  ['gossip request', gossipFrames.request, { ...digest, position: 6, changes: 7 }, '22ac020203fcffffff050000000607'],
  ['gossip confirmation', gossipFrames.confirmation, { nodeHash: 300, incarnation: 2, version: 3, frames: 4 }, '24ac02020304'],
  ['forwarding streams', forwardingFrames.streams, [{ id: 7, resendFrom: 300 }], '300107ac02'],
  ['forwarding unserved', forwardingFrames.unserved, { index: 1, seq: 300, group: 'g' }, '3301ac020167'],
  ['forwarding barrier', forwardingFrames.barrier, { id: 7, isOfSent: false }, '350700'],
  ['forwarding barrier', forwardingFrames.barrier, { id: 7, isOfSent: true, isMove: true }, '35070101'],
  [
    'forwarding barrier',
    forwardingFrames.barrier,
    { id: 7, isOfSent: true, isMove: false, isOfTable: true },
    '3507010001',
  ],
  ['forwarding barrierPassed', forwardingFrames.barrierPassed, { id: 7, serial: 300 }, '3607ac02'],
  ['forwarding fullSubscriptions', forwardingFrames.fullSubscriptions, [['a', 3], ['b', 0]], '37016103016200'],
  ['forwarding stalled', forwardingFrames.stalled, true, '3801'],
  ['retained digest', retainedFrames.digest, { ...retainedDigest, wantsAnswer: true, wantsBuckets: true, receipt: { handled: 5, refused: 4 } }, '4105ac02ffffffff020000000504'],
  ['retained digest', retainedFrames.digest, { ...retainedDigest, durable: true, buckets: new Int32Array(2048).fill(7) }, '410aac02ffffffff02000000' + '07000000'.repeat(2048)],
  ['retained bucket', retainedFrames.bucket, { bucket: 258, flags: { isLast: false, isFull: true }, topics: [['t', { ms: 300, count: 2, node: 'a' }]] }, '420201020174ac02020161'],
  ['retained request', retainedFrames.request, { bucket: 258, names: ['t', 'u'] }, '43020101740175'],
  ['retained applied', retainedFrames.applied, 300, '44ac02'],
  ['retained restamped', retainedFrames.restamped, 't', '450174'],
  ['handover invite', handoverFrames.invite, { id: 7, clientId: 'c' }, '58070163'],
  ['handover sessionRequest', handoverFrames.sessionRequest, { id: 7, clientId: 'c', clean: true }, '5007016301'],
  ['handover sessionRequest', handoverFrames.sessionRequest, { id: 7, clientId: 'c', clean: false, owner: {} }, '500701630000'],
  ['handover offer', handoverFrames.offer, { id: 7, clientId: 'c', isRelayed: true, owner: { user: 'u', account: 'x' } }, '51070163010101750178'],
  ['handover snapshot', handoverFrames.snapshot, { id: 7, snapshot: { ...snapshot, offlineMs: 15, conditions } }, '5207ac020000000000004e40010175010166feffffff01030504000000000000f07f000000000000004001250177000000000000f03f0109017200000000000020400101610a0101620b0101610c0d016e01780101016602000000017401017401808080800401016203372b3201010000000000002c400000000000002e4001016601016101620103'],
  ['handover heldIds', handoverFrames.heldIds, { id: 7, heldIds: [[258, 300]] }, '5a07010201ac02'],
  ['handover offeredState', handoverFrames.offeredState, { id: 7, state: { subscriptions: [['f', -2]], conditions, expirySeconds: 60, endLeftMs: Infinity, heldIds: [[1, 2]], epochs: [300, 14] } }, '5b07010166feffffff0000000000004e40000000000000f07f01010002020000000000c072400000000000002c4001016601016101620103'],
  ['handover progress', handoverFrames.progress, { id: 7, entries: 1, bytes: 300, confirmed: true, uninformed: ['c'], spaceBytes: Infinity }, '570701ac0201010163'],
  ['handover progress', handoverFrames.progress, { id: 7, entries: 1, bytes: 300, confirmed: false, uninformed: [], spaceBytes: 5 }, '570701ac02000005'],
  ['handover complete', handoverFrames.complete, { id: 7 }, '5407'],
  ['handover complete', handoverFrames.complete, { id: 7, unreachable: [] }, '54070000'],
  ['handover complete', handoverFrames.complete, { id: 7, unreachable: ['c'] }, '540701010163'],
  ['handover committed', handoverFrames.committed, { id: 7, isKnown: true }, '550701'],
  ['handover released', handoverFrames.released, { id: 7 }, '5907'],
  ['handover refused', handoverFrames.refused, { id: 7, reason: 2 }, '560702'],
  ['lease request', leaseFrames.request, { requestedMs: 1.5 }, 'b0000000000000f83f'],
  ['lease grant', leaseFrames.grant, { requestedMs: 1.5, currentForMs: 3000 }, 'b1000000000000f83f000000000070a740'],
]

// prettier-ignore
const contents: [name: string, fields: Codec<unknown>, value: unknown, hex: string][] = [
  ['hello', helloFrame, { magic: helloMagic, clusterId: 'c', oldest: 4, newest: 5, features: [], node: 'a', incarnation: 2, address: 'h:1', creditBytes: 300 }, 'd6776974016304050001610203683a31ac02'],
  ['table entry', tableEntry, { key: 'k', value: 300 }, '016bac02'],
  ['tunnel open', tunnelFrames, { type: 'open', isFromOpener: true, number: 300, bytes: Buffer.of(97) }, '0101ac020161'],
  ['tunnel data', tunnelFrames, { type: 'data', isFromOpener: false, number: 300, bytes: Buffer.of(8,9) }, '0200ac02020809'],
  ['tunnel close', tunnelFrames, { type: 'close', isFromOpener: true, number: 300, bytes: Buffer.of() }, '0301ac0200'],
  ['settings', settingsFrames, { type: 'settings', settings: [{ section: 's', key: 'k', digest: 'd', effect: 3 }] }, '01010173016b016403'],
  ['lost filters', lostSubscriberFrames, { type: 'filters', claim: 'c', filters: ['t'], recorded: undefined }, '010163010174'],
  ['lost filters, recorded', lostSubscriberFrames, { type: 'filters', claim: 'c', filters: ['t'], recorded: { epoch: 300, filters: ['t'] } }, '010163010174ac02010174'],
  ['lost wait', lostSubscriberFrames, { type: 'wait', node: 'b', leftMs: 300, claims: ['c'], routes: [['t', true]] }, '020162ac0201016301017401'],
  ['absent versions', absentSubscriptionFrames, { type: 'versions', tables: [storedTable] }, '000101630203'],
  ['absent subscription', absentSubscriptionFrames, { type: 'subscription', ...storedTable, key: 'k', value: 300 }, '0101630203016bac02'],
  ['absent end', absentSubscriptionFrames, { type: 'end' }, '02'],
  ['absent member', absentSubscriptionFrames, { type: 'member', ...storedTable, address: 'h:1' }, '030163020303683a31'],
]

function hexOf(fields: Codec<unknown>, value: unknown): string {
  const writer = new RecordWriter()
  fields.write(writer, value)
  return writer.view().toString('hex')
}

function valueOf(fields: Codec<unknown>, hex: string): unknown {
  return fields.read(new RecordReader().over(Buffer.from(hex, 'hex'), 0, hex.length / 2))
}

test.each(frames)('the frame %s keeps its bytes', (_name, frame, body, hex) => {
  expect(Buffer.of(frame.type).toString('hex') + hexOf(frame.body, body)).toBe(hex)
  expect(valueOf(frame.body, hex.slice(2))).toEqual(body)
})

test.each(contents)('the content %s keeps its bytes', (_name, fields, value, hex) => {
  expect(hexOf(fields, value)).toBe(hex)
  expect(valueOf(fields, hex)).toEqual(value)
})

test('each type of frame has an example, unless it is written by hand', () => {
  const declared = new Set(frames.map(([, frame]) => frame.type))
  const others = Object.entries(FrameType).flatMap(([name, type]) => (declared.has(type) ? [] : name))
  expect(others).toEqual(['credit', 'part', 'publish', 'acknowledged', 'retained', 'entry', 'channel'])
})

// prettier-ignore
const refused: [fault: string, fields: Codec<unknown>, hex: string][] = [
  ['not a hello of a node', helloFrame, '00000000'],
  ['a hello with wire versions 5 to 4', helloFrame, 'd6776974' + '000504000001' + '0001'],
  ['a hello without credit', helloFrame, 'd6776974' + '000405000001' + '0000'],
  ['5 stands for none of', membershipFrames.ping.body, hexOf(membershipFrames.ping.body, { ...sender, isFullList: false, updates: [update('alive')] }).replace(/00$/, '05')],
  ['a table without an owner', gossipFrames.changes.body, '00010000'],
  ['a table without an incarnation', gossipFrames.changes.body, '0161000000'],
  ['the highest incarnation is not allowed', gossipFrames.confirmation.body, '01ffffffffffffff0f0000'],
  ['a version of more than 53 bits', gossipFrames.changes.body, '016101ffffffffffffff0f01'],
  ['invalid positions in a snapshot', gossipFrames.snapshot.body, '016101000000' + '0201' + '000000000000000000'],
  ['digests are out of order', gossipFrames.digest.body, hexOf(gossipFrames.digest.body, { type: 'all', round: 0, after: 0, until: 400, digests: [digest, digest] })],
  ['there is no bucket 1024', retainedFrames.request.body, '0004'],
  ['a session holds the packet id 0', handoverFrames.heldIds.body, '0701000002'],
]

test.each(refused)('a reader refuses: %s', (fault, fields, hex) => {
  expect(() => valueOf(fields, hex)).toThrow(fault)
})
