import type { VNode } from 'preact'
import type { CommandItem } from '../../api/commands.ts'
import { Card } from '../components/display.tsx'
import { number, plural, sum } from '../format.ts'
import { statusCounts, statuses } from '../pages/commands.tsx'
import { reachedIn, stageRows } from './stage-rows.ts'

/** A bar for each stage of a rollout. Its length is the size of the stage, and its parts are the statuses. */
export function Stages({ command: { stages = [], total, finished } }: { command: CommandItem }): VNode | null {
  if (stages.length === 0) return null
  const rows = stageRows(stages)
  const largest = Math.max(...rows.map(({ size }) => size))
  const reached = (
    <span class="total">
      {number(sum(rows, reachedIn))} of {plural(total, 'device')} reached
    </span>
  )
  return (
    <Card title="Stages" actions={reached}>
      <ol class="stages">
        {rows.map((row) => (
          <li key={row.label} aria-current={row.isLatest && !finished ? 'step' : undefined}>
            <b>{row.label}</b>
            <span class="size">{plural(row.size, 'device')}</span>
            <div class="share" style={{ width: `${(100 * row.size) / largest}%` }}>
              {statuses
                .filter((status) => row.statuses[status] > 0)
                .map((status) => (
                  <i key={status} data-state={status} style={{ flexGrow: row.statuses[status] }} />
                ))}
            </div>
            {statusCounts(row)}
          </li>
        ))}
      </ol>
    </Card>
  )
}
