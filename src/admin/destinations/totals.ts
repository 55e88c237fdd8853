import type { GroupSummary, SourceSummary } from '../../api/destinations.ts'
import { sum } from '../../api/units.ts'

/** A queue or stream has the first of these states that one of its partitions has. */
const states = ['full', 'pending', 'moved', 'active'] as const

/** Adds up what is known about different partitions of a queue or stream. */
export function totalOf<Summary extends SourceSummary>(parts: readonly Summary[]): Summary {
  const all = parts.flatMap(({ partitions = [] }) => partitions)
  // At the end of a move, two nodes have a partition.
  const newest = all.toSorted((a, b) => Number(b.state === 'moved') - Number(a.state === 'moved'))
  const partitions = [...new Map(newest.map((one) => [one.partition, one])).values()]
  const state = states.find((state) => partitions.some((one) => one.state === state)) ?? parts[0]!.state
  const lacksSome = parts.some(({ partitionCount = 0 }) => partitions.length < partitionCount)
  return {
    ...parts[0]!,
    node: [...new Set(partitions.map(({ node }) => node))].sort().join(),
    state: state === 'active' && lacksSome ? 'partial' : state,
    messages: sum(partitions, ({ messages }) => messages),
    bytes: sum(partitions, ({ bytes }) => bytes),
    received: sum(partitions, ({ received }) => received),
    ...deliveryTotals(partitions),
    partitions: partitions.sort((a, b) => a.partition - b.partition),
  }
}

export function groupTotalOf(parts: readonly GroupSummary[]): GroupSummary {
  return {
    group: parts[0]!.group,
    offset: sum(parts, ({ offset }) => offset),
    lag: sum(parts, ({ lag }) => lag),
    ...deliveryTotals(parts),
    partitions: parts.flatMap(({ partitions = [] }) => partitions),
  }
}

type Deliveries = Pick<GroupSummary, 'consumers' | 'inFlight' | 'acknowledged' | 'redelivered'>

function deliveryTotals(parts: readonly Deliveries[]): Deliveries {
  return {
    // A consumer is attached to every partition.
    consumers: Math.max(0, ...parts.map(({ consumers }) => consumers)),
    inFlight: sum(parts, ({ inFlight }) => inFlight),
    acknowledged: sum(parts, ({ acknowledged }) => acknowledged),
    redelivered: sum(parts, ({ redelivered }) => redelivered),
  }
}
