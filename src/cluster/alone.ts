import type { Cluster, Forwarded } from '../coordination/port/cluster-port.ts'
import { noChannel } from '../coordination/port/channel.ts'

const notForwarded: Forwarded = { nodes: 0, recorded: false, wait: undefined }

/** The cluster port of a node without a cluster. */
export const alone: Cluster = {
  alone: true,
  id: '',
  ready: true,
  hasJoined: true,
  draining: false,
  isMember: () => false,
  onDrain() {},
  setBroker() {},
  whenReady: (then) => then(),
  channel: () => noChannel,
  *restore() {},
  locateSession: (_request, then) => then({ epoch: 0 }),
  subscriptionChanged() {},
  persistenceChanged() {},
  sessionBarrier: () => undefined,
  subscribeBarrier: () => undefined,
  forward: () => notForwarded,
  isOutOfReach: () => false,
  missedBy: () => undefined,
  nodes: { isDraining: () => false },
  leases: { risk: () => undefined, awaitsEvicted: () => false },
  handover: {
    began() {},
    ended() {},
    isHidden: () => false,
    awaitsMerge: () => false,
    isSettled: () => true,
    creationIdOf: () => undefined,
    sessionsElsewhere: () => ({ creationIds: [], known: 'all' }),
    heldIds: { received() {}, released() {} },
  },
  retained: {
    retains: () => true,
    forwarded() {},
    forwardedUnretained() {},
    subscribed() {},
    unsubscribed() {},
    isCopying: () => false,
    hasAllOf: () => true,
  },
  sharedMembers: { onChange() {}, nodesOf: () => [], move: () => false },
  forwarding: {
    assignSerial() {},
    refusal: () => undefined,
    subscriptions: { hasPersistent: () => false },
    isSubscribed: () => false,
    membersOf: () => 0,
    hasCapacityIn: () => false,
    move: () => false,
  },
}
