import type { Displacement } from '../../cluster/failover/displacements.ts'
import type { AlarmCause } from './alarm.ts'

/** Names both machines by their cluster addresses, which are equal if `cluster.advertise` was copied too. */
export function displacementAlarm({ node, displaced, by }: Displacement): AlarmCause {
  const newcomer = displaced.address === by.address ? 'that advertises the same address' : `at ${by.address}`
  return {
    alarm: 'node-displaced',
    names: { node },
    text: `node ${node} at ${displaced.address} was running, and has stopped because a second machine ${newcomer} started with the same node name and took over its replica`,
    remedy: `if the name was copied by mistake, stop godwit on the second machine, wait until godwit cluster status shows ${node} as taken-over, start godwit on the first machine, and give the second one its own cluster.node and an empty data directory; if the second machine is meant to replace the first, disable godwit on the first one and restart node ${node} to clear this alarm`,
  }
}
