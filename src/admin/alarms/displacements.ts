import type { Displacement } from '../../cluster/failover/displacements.ts'
import type { AlarmCause } from './alarm.ts'

/** Names both machines by their cluster addresses, which are equal if `cluster.advertise` was copied too. */
export function displacementAlarm({ node, displaced, by }: Displacement): AlarmCause {
  const newcomer = displaced.address === by.address ? 'that advertises the same address' : `at ${by.address}`
  return {
    alarm: 'node-displaced',
    names: { node },
    text: `node ${node} at ${displaced.address} was running, and has stopped because a second machine ${newcomer} started with the same node name and took over its replica`,
    remedy:
      'stop the second machine, start the first once the node is taken-over, and give the second its own cluster.node and an empty data directory; to keep the second instead, restart it',
  }
}
