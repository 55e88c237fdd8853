import type { CopyAdvice } from '../../api/replica.ts'
import { bytesText } from '../../api/units.ts'
import type { AbsentCopy } from '../../cluster/failover/absent-copies.ts'
import type { CopyCondition } from '../../cluster/failover/copy-condition.ts'

const conditionTexts: Record<CopyCondition, string> = {
  current: 'it is current, and the log says why if no node takes it over',
  leased: 'it is not taken over yet, because the node still writes to it, or did so less than a minute ago',
  outdated: 'it is not taken over, because it is older than the last start of the node',
  behind: 'it is not taken over, because it may lack the newest messages: the node was still copying',
  unconfirmed: 'it is not taken over, because the node may have acknowledged later messages without the database',
}

/** What the replica has of an unreachable node, and how to use it. */
export function copyAdvice(node: string, copy: AbsentCopy): CopyAdvice {
  const remedy =
    'start the node, or check the network; if it is lost, make sure that it is off, and restore its copy instead of evicting it: ' +
    `godwit start --node ${node} --data EMPTY_DIRECTORY, with the usual options of a node`
  const { condition } = copy
  if (condition === 'unknown')
    return { node, condition, text: `the replica may have a copy of node ${node}, but has not answered`, remedy }
  const { bytes, standIn, unwrittenSinceMs, missingSpaceBytes } = copy
  const unwrittenSince = unwrittenSinceMs === undefined ? undefined : new Date(unwrittenSinceMs).toISOString()
  const age = unwrittenSince === undefined ? '' : `, not written since ${unwrittenSince}`
  const found = `the replica has a copy of node ${node} (${bytesText(bytes)}${age})`
  if (missingSpaceBytes !== undefined) {
    const missing = bytesText(missingSpaceBytes)
    const text = `${found}; it is current, but this node lacks ${missing} of disk space to take it over`
    const freeSpace = `free ${missing} on the volume of this node's data directory, and the takeover begins by itself`
    return { node, condition, bytes, missingSpaceBytes, unwrittenSince, text, remedy: `${freeSpace}; or ${remedy}` }
  }
  const isClaimed = condition === 'leased' && standIn !== undefined
  const why = isClaimed ? `node ${standIn} is taking it over` : conditionTexts[condition]
  return { node, condition, bytes, unwrittenSince, text: `${found}; ${why}`, remedy }
}
