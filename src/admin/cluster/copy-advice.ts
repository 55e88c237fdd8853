import type { CopyAdvice } from '../api/replica.ts'
import { bytesText } from '../../base/util/quantities.ts'
import type { AbsentCopy } from '../../cluster/failover/absent-copies.ts'
import type { CopyCondition } from '../../cluster/failover/copy-condition.ts'

const conditionTexts: Record<CopyCondition, string> = {
  current: 'it is current; if no node takes it over, the log explains why',
  leased: 'it has not been taken over yet, because the node is still writing to it, or did so less than a minute ago',
  outdated: "it will not be taken over, because it predates the node's last start",
  behind: 'it will not be taken over, because it may lack the newest messages: the node was still copying',
  unconfirmed: 'it will not be taken over, because the node may have acknowledged later messages without the database',
}

/** What the replica has of an unreachable node, and how to use it. */
export function copyAdvice(node: string, copy: AbsentCopy): CopyAdvice {
  const remedy =
    'start the node, or check the network; if it is lost, make sure that it is off, and restore its copy instead of evicting it: ' +
    `godwit start --node ${node} --data EMPTY_DIRECTORY, with the usual options of a node`
  const { condition } = copy
  if (condition === 'unknown')
    return { node, condition, text: `the replica may have a copy of node ${node}, but has not responded`, remedy }
  const { bytes, standIn, unwrittenSinceMs, missingSpaceBytes, missingMemoryBytes } = copy
  const unwrittenSince = unwrittenSinceMs === undefined ? undefined : new Date(unwrittenSinceMs).toISOString()
  const age = unwrittenSince === undefined ? '' : `, not written since ${unwrittenSince}`
  const found = `the replica has a copy of node ${node} (${bytesText(bytes)}${age})`
  const lacks = [...lackOfSpace(missingSpaceBytes), ...lackOfMemory(missingMemoryBytes)]
  if (lacks.length > 0) {
    const text = `${found}; it is current, but this node lacks ${lacks.map(({ what }) => what).join(' and ')} to take it over`
    const makeRoom = `${lacks.map(({ action }) => action).join(' and ')}, and the takeover will start automatically`
    const missing = { missingSpaceBytes, missingMemoryBytes }
    return { node, condition, bytes, ...missing, unwrittenSince, text, remedy: `${makeRoom}; or ${remedy}` }
  }
  const isClaimed = condition === 'leased' && standIn !== undefined
  const why = isClaimed ? `node ${standIn} is taking it over` : conditionTexts[condition]
  return { node, condition, bytes, unwrittenSince, text: `${found}; ${why}`, remedy }
}

interface Lack {
  readonly what: string
  readonly action: string
}

function lackOfSpace(bytes: number | undefined): Lack[] {
  if (bytes === undefined) return []
  const size = bytesText(bytes)
  return [{ what: `${size} of disk space`, action: `free ${size} on this node's data volume` }]
}

function lackOfMemory(bytes: number | undefined): Lack[] {
  if (bytes === undefined) return []
  return [{ what: `about ${bytesText(bytes)} of memory`, action: 'add or restart a node with more memory' }]
}
