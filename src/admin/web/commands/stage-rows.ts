import type { CommandItem } from '../../api/commands.ts'

type Stage = NonNullable<CommandItem['stages']>[number]

/** One bar of the chart. */
interface StageRow extends Stage {
  readonly label: string
  /** The last stage that has begun. */
  readonly isLatest: boolean
}

/** Enough for a million devices, as long as the stages double. */
const mostRows = 20

/** A low `maxInProgress` gives hundreds of stages. The API then combines some, so their numbers are not known. */
export function stageRows(stages: readonly Stage[]): StageRow[] {
  const latest = Math.max(0, stages.findLastIndex(hasBegun))
  if (stages.length <= mostRows)
    return stages.map((stage, at) => ({ ...stage, label: `Stage ${at + 1}`, isLatest: at === latest }))
  const groups = [
    ['Earlier stages', stages.slice(0, latest)],
    ['Latest stage', stages.slice(latest, latest + 1)],
    ['Later stages', stages.slice(latest + 1)],
  ] as const
  return groups.flatMap(([label, group], at) =>
    group.length === 0 ? [] : [{ ...group.reduce(joined), label, isLatest: at === 1 }],
  )
}

/** The number of devices to which the command was offered. */
export function reachedIn({ size, statuses }: Stage): number {
  return size - statuses.waiting - statuses['not-sent']
}

function hasBegun(stage: Stage): boolean {
  return reachedIn(stage) > 0
}

function joined(a: Stage, b: Stage): Stage {
  const statuses = { ...a.statuses }
  for (const status of Object.keys(statuses) as (keyof typeof statuses)[]) statuses[status] += b.statuses[status]
  return { size: a.size + b.size, statuses }
}
