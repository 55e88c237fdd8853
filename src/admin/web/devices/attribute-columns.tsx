import type { VNode } from 'preact'
import type { DeviceItem } from '../../api/devices.ts'
import { api, type InputOf } from '../../api/index.ts'
import { Action } from '../components/action.tsx'
import { Field, type Values } from '../components/form.tsx'
import type { Column } from '../components/table.tsx'
import { visible } from '../format.ts'
import { useAnswer } from '../polling.ts'

const storageKey = 'device-columns'
const defaultColumns = 8
const unwrappedChars = 40
/** The column dialog and the breakdown offer the attributes of the first devices of the search. */
const offered = { devices: 200, attributes: 30 } as const

/** The attributes that were chosen in this browser. */
export function chosenAttributes(): string[] {
  return new URLSearchParams(localStorage.getItem(storageKey) ?? '').getAll('name')
}

/** The attributes to offer for a search. */
export function useAttributeNames(search: InputOf<typeof api.devices.list>): string[] {
  const { data } = useAnswer(api.devices.list, { ...search, limit: offered.devices }, 'rare')
  return commonAttributes(data?.items ?? [], offered.attributes)
}

/** Without a choice, the most common attributes of the shown devices. Those with long values come last. */
export function attributeColumns(chosen: readonly string[], rows: readonly DeviceItem[]): Column<DeviceItem>[] {
  const columnOf = (name: string): Column<DeviceItem> => {
    const cell = ({ attributes }: DeviceItem): string | undefined =>
      Object.hasOwn(attributes, name) ? attributes[name] : undefined
    return { head: visible(name), cell, nowrap: rows.every((row) => (cell(row) ?? '').length <= unwrappedChars) }
  }
  if (chosen.length > 0) return chosen.map(columnOf)
  return commonAttributes(rows, defaultColumns)
    .map(columnOf)
    .sort((a, b) => Number(b.nowrap) - Number(a.nowrap))
}

/** The names that most devices have, in alphabetical order. */
function commonAttributes(devices: readonly DeviceItem[], most: number): string[] {
  const counts = new Map<string, number>()
  for (const { attributes } of devices)
    for (const name of Object.keys(attributes)) counts.set(name, (counts.get(name) ?? 0) + 1)
  return [...counts.keys()]
    .sort()
    .sort((a, b) => counts.get(b)! - counts.get(a)!)
    .slice(0, most)
    .sort()
}

interface ChoiceProps {
  readonly names: readonly string[]
  readonly chosen: readonly string[]
  readonly onChange: (chosen: string[]) => void
}

export function ChooseColumns({ names: found, chosen, onChange }: ChoiceProps): VNode {
  const run = (values: Values): Promise<string> => {
    const names = [...new Set(Object.values(values) as string[])]
    localStorage.setItem(storageKey, new URLSearchParams(names.map((name) => ['name', name])).toString())
    onChange(names)
    return Promise.resolve('The columns were saved in this browser.')
  }
  return (
    <Action
      label="Columns"
      submit="Save"
      scope="read"
      question={`Choose the attributes to show. If you choose none, the table shows the ${defaultColumns} most common ones.`}
      run={run}
    >
      <div class="pairs">
        {[...new Set([...chosen, ...found])].map((name) => (
          <Field
            key={name}
            label={visible(name)}
            name={`attribute-${name}`}
            type="checkbox"
            value={name}
            defaultChecked={chosen.includes(name)}
          />
        ))}
      </div>
      <Field label="Another attribute" name="other" />
    </Action>
  )
}
