import type { Cluster, Forwarded } from '../cluster-port/cluster-port.ts'
import { noChannel } from '../cluster-port/channel.ts'

const notForwarded: Forwarded = { nodes: 0, recorded: false, wait: undefined }

/** The cluster port of a node without a cluster. */
export const alone: Cluster = {
  alone: true,
  id: '',
  ready: true,
  draining: false,
  isMember: () => false,
  isDraining: () => false,
  replacementRisk: () => undefined,
  awaitsEvicted: () => false,
  onDrain() {},
  setBroker() {},
  whenReady: (then) => then(),
  channel: () => noChannel,
  restore() {},
  locateSession: (_request, then) => then({ epoch: 0 }),
  sessionBegan() {},
  sessionEnded() {},
  receivedQos2() {},
  releasedQos2() {},
  subscriptionChanged() {},
  persistenceChanged() {},
  sessionBarrier: () => undefined,
  subscribeBarrier: () => undefined,
  acceptsRetained: () => true,
  assignSerial() {},
  refusal: () => undefined,
  forward: () => notForwarded,
  missedBy: () => undefined,
  sharesWith: () => false,
  hasRoomIn: () => false,
  redeliver: () => false,
}
