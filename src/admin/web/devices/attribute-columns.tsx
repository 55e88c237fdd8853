import type { VNode } from 'preact'
import type { DeviceItem } from '../../api/devices.ts'
import { api, type InputOf } from '../../api/index.ts'
import { Action } from '../components/action.tsx'
import { Loaded } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import type { Column } from '../components/table.tsx'
import { visible } from '../format.ts'
import { useAnswer } from '../polling.ts'

const storageKey = 'device-columns'
/** The dialog offers the attributes of the first devices of the search. */
const offered = { devices: 200, attributes: 30 } as const

/** The attributes that were chosen in this browser. */
export function chosenAttributes(): string[] {
  return new URLSearchParams(localStorage.getItem(storageKey) ?? '').getAll('name')
}

/** Without a choice, one column has all attributes. */
export function attributeColumns(chosen: readonly string[]): Column<DeviceItem>[] {
  if (chosen.length === 0) return [{ head: 'Attributes', cell: attributesOf, wide: true }]
  return chosen.map((name) => ({
    head: visible(name),
    cell: ({ attributes }) => (Object.hasOwn(attributes, name) ? visible(attributes[name]!, 80) : undefined),
  }))
}

function attributesOf({ attributes }: DeviceItem): string {
  const pairs = Object.entries(attributes).map(([name, value]) => `${name}=${value}`)
  return visible(pairs.join(', '), 80)
}

interface ChoiceProps {
  readonly search: InputOf<typeof api.devices.list>
  readonly chosen: readonly string[]
}

export function ChooseColumns({ onChange, ...choice }: ChoiceProps & { onChange: (chosen: string[]) => void }): VNode {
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
      question="Choose the attributes that get a column of their own."
      run={run}
    >
      <Choices {...choice} />
      <Field label="Another attribute" name="other" />
    </Action>
  )
}

function Choices({ search, chosen }: ChoiceProps): VNode {
  const box = (name: string): VNode => (
    <Field
      key={name}
      label={visible(name)}
      name={`attribute-${name}`}
      type="checkbox"
      value={name}
      defaultChecked={chosen.includes(name)}
    />
  )
  const othersOf = (devices: readonly DeviceItem[]): string[] => {
    const names = new Set(devices.flatMap(({ attributes }) => Object.keys(attributes)))
    return [...names]
      .filter((name) => !chosen.includes(name))
      .sort()
      .slice(0, offered.attributes)
  }
  return (
    <div class="pairs">
      {chosen.map(box)}
      <Loaded from={useAnswer(api.devices.list, { ...search, limit: offered.devices }, 'rare')}>
        {({ items }) => othersOf(items).map(box)}
      </Loaded>
    </div>
  )
}
