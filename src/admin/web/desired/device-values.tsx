import type { VNode } from 'preact'
import type { DeviceItem } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, Code } from '../components/display.tsx'
import { Field } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { time, visible } from '../format.ts'
import { useDesiredSettings } from '../in-use.ts'
import { useAnswer } from '../polling.ts'
import { linkTo } from '../router.ts'
import { outcomeOf } from './outcome.tsx'

/** The desired and reported values of a device. Nothing if `devices.desired` is not configured. */
export function DesiredValues({ device }: { device: DeviceItem }): VNode | null {
  const names = useDesiredSettings().data?.attributes ?? []
  return names.length === 0 ? null : <Values device={device} names={names} />
}

function Values({ device, names }: { device: DeviceItem; names: readonly string[] }): VNode {
  const { id, user = '', tenant = '' } = device
  const to = { id, user, tenant }
  // More often than the rest of the page, so that a person can watch a change arrive.
  const { attributes, desired } = useAnswer(api.devices.show, to).data ?? device
  const [values, reported] = [new Map(Object.entries(desired?.values ?? {})), new Map(Object.entries(attributes))]
  const originOf = (name: string): VNode | undefined => {
    const value = values.get(name)
    if (value === undefined) return undefined
    return (
      <>
        <a href={linkTo('change', { id: value.change })}>{value.forDevice ? 'this device' : 'a selection'}</a>
        <small>{time(value.desiredSince)}</small>
      </>
    )
  }
  const reportOf = (name: string): VNode => {
    const value = values.get(name)
    return (
      <>
        <Code text={value ? (value.reported ?? undefined) : reported.get(name)} />
        {value?.reportedSince && <small>since {time(value.reportedSince)}</small>}
      </>
    )
  }
  const actionsOf = (name: string): VNode => (
    <>
      <Action
        label="Set"
        submit="Save"
        scope="command"
        question={`Set ${name} of ${id}. This value overrides those for selections.`}
        run={async ({ value = '' }) =>
          outcomeOf(`Set the desired ${name}.`, await call(api.desired.set, { to, values: { [name]: value } }))
        }
      >
        <Field label="Value" name="value" defaultValue={values.get(name)?.desired ?? ''} required />
      </Action>
      {values.get(name)?.forDevice && (
        <Destructive
          label="Remove"
          scope="command"
          question={`Remove the desired ${name} of ${id}? A value for a selection then applies. Without one, the device keeps its setting.`}
          route={api.desired.unset}
          input={() => ({ to, attributes: [name] })}
          done={(removal) => outcomeOf(`Removed the desired ${name}.`, removal)}
        />
      )}
    </>
  )
  const columns: Column<string>[] = [
    { head: 'Attribute', cell: (name) => name },
    { head: 'Desired', cell: (name) => <Code text={values.get(name)?.desired} /> },
    { head: 'Reported', cell: reportOf },
    { head: 'Set for', cell: originOf },
    { head: 'Actions', cell: actionsOf, right: true },
  ]
  const state = desired && (
    <span class="total">
      <Badge state={desired.state} /> since {time(desired.since)}
    </span>
  )
  return (
    <Card title="Desired values" actions={state}>
      {desired?.why && (
        <p class={`notice ${desired.state === 'stuck' ? 'bad' : 'warn'}`}>Not in sync: {visible(desired.why)}.</p>
      )}
      <Table isStacked columns={columns} rows={names} rowKey={(name) => name} />
    </Card>
  )
}
