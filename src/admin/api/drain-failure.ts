import type { DrainReport } from './cluster.ts'
import { plural } from '../../base/util/quantities.ts'

/** What the operator can do after a failed drain. The commands and the alarm give the same advice. */
export const failedDrainRemedy =
  'fix the cause (godwit check alarms shows nodes that are down, or short of memory or disk space) and run godwit cluster drain again to finish, or restart the node to cancel'

/** What a drain has left on its node. Empty: the drain has succeeded. */
export function leftByDrain({ remaining, waiting, unmoved = [] }: DrainReport): string[] {
  return [
    ...(remaining > 0 ? [`${plural(remaining, 'session')} could not be moved`] : []),
    ...waiting.map(({ node, messages }) => `${plural(messages, 'message')} for ${node} could not be delivered`),
    ...unmoved.map((text) => `this could not be moved: ${text}`),
  ]
}

/** Why the node is still in the cluster, and what to do. Undefined: it has left. */
export function drainFailure(report: DrainReport): string | undefined {
  const left = leftByDrain(report)
  if (left.length === 0) return undefined
  return `${left.join('; ')}. The node has not left the cluster, and does not accept clients: ${failedDrainRemedy}`
}
