import type { ComponentChildren, VNode } from 'preact'
import { parseCondition } from '../../api/attribute-conditions.ts'
import type { DeviceSummary } from '../../api/devices.ts'
import { deviceStates } from '../components/device-counts.tsx'
import { Select, type Values } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { number, plural, visible, words } from '../format.ts'
import { useHasTenants } from '../in-use.ts'
import { goTo, linkTo } from '../router.ts'

type Row = NonNullable<DeviceSummary['by']>[number]

interface BreakdownProps {
  /** The query of the page. `by` is an attribute, `group` or `tenant`. */
  readonly query: Values
  readonly attributes: readonly string[]
  readonly summary: DeviceSummary
}

/** The device counts for each value of an attribute, like `godwit devices summary --by`. */
export function Breakdown({ query, attributes, summary: { by: rows, otherValues } }: BreakdownProps): VNode {
  const { by = '' } = query
  const hasTenants = useHasTenants()
  const options = [...new Set(['', ...attributes, 'group', ...(hasTenants ? ['tenant'] : []), by])]
  const link = (row: Row, text: string, state?: string): ComponentChildren => {
    const narrowed = filterFor(by, row.value, query.where)
    return narrowed ? <a href={linkTo('devices', { ...query, ...narrowed, state })}>{text}</a> : text
  }
  const columns: Column<Row>[] = [
    { head: visible(by), cell: (row) => link(row, row.value === null ? '(none)' : visible(row.value)) },
    { head: 'Share', cell: (row) => <Share row={row} most={rows![0]!.total} />, wide: true },
    { head: 'Devices', cell: (row) => row.total, right: true },
    ...deviceStates.map((state) => ({
      head: words(state).replace(/^./, (first) => first.toUpperCase()),
      cell: (row: Row) => row.states[state] && link(row, number(row.states[state]), state),
      right: true,
    })),
    { head: 'Connected', cell: (row) => row.connected, right: true, wide: true },
  ]
  return (
    <div class="breakdown">
      <Select
        label="Break down by"
        name="by"
        options={options}
        defaultValue={by}
        labels={Object.fromEntries(options.map((name) => [name, visible(name, 60) || 'nothing']))}
        onChange={(by) => void goTo(linkTo('devices', { ...query, by }))}
      />
      {rows && (
        <Table rows={rows} columns={columns}>
          No device matches.
        </Table>
      )}
      {otherValues ? <p class="hint">Not shown: {plural(otherValues, 'less common value')}.</p> : null}
    </div>
  )
}

function Share({ row: { states, total }, most }: { row: Row; most: number }): VNode {
  return (
    <div class="share" style={{ width: `${(100 * total) / most}%` }}>
      {deviceStates.map((state) => states[state] > 0 && <i data-state={state} style={{ flexGrow: states[state] }} />)}
    </div>
  )
}

/** Undefined: no filter in a link selects exactly the devices with this value. */
function filterFor(by: string, value: string | null, where: string | undefined): Values | undefined {
  if (by === 'group' || by === 'tenant') return value === null ? undefined : { [by]: value }
  const text = `${by}=${value ?? ''}`
  const parsed = parseCondition(text)
  if (parsed?.name !== by || parsed.value !== (value ?? '') || value?.includes('*')) return undefined
  const condition = text.replace(/[\\,]/g, '\\$&')
  if (where === undefined) return { where: condition }
  return { where: `,${where},`.includes(`,${condition},`) ? where : `${where},${condition}` }
}
