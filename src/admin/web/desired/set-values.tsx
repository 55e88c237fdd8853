import type { VNode } from 'preact'
import type { DesiredRequest } from '../../api/desired.ts'
import { api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { secondsOf } from '../components/bulk.tsx'
import { Notices } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { number, plural, visible } from '../format.ts'
import { useHasTenants } from '../in-use.ts'
import { goTo, linkTo } from '../router.ts'
import { outcomeOf } from './outcome.tsx'

/** Sets values for a selection of devices, after a preview. */
export function SetValues({ names }: { names: readonly string[] }): VNode {
  const hasTenants = useHasTenants()
  const send = (form: Values, dryRun: boolean) => call(api.desired.set, { ...requestOf(form, names), dryRun })
  const preview = async (form: Values): Promise<VNode> => {
    const { selection, total, drifted, warnings } = await send(form, true)
    return (
      <>
        <p class="notice good">
          This applies to {plural(total, 'device')} ({visible(selection)}), of which {number(drifted)} must change. It
          also applies to devices that match later.
        </p>
        <Notices texts={warnings} />
      </>
    )
  }
  const run = async (form: Values): Promise<string | VNode> => {
    const accepted = await send(form, false)
    if (accepted.warnings.length === 0) await goTo(linkTo('change', { id: accepted.id }))
    return outcomeOf(`Set the values for ${plural(accepted.total, 'device')}.`, accepted)
  }
  return (
    <Action
      label="Set values"
      submit="Save"
      scope="command"
      primary
      question="Enter the values to set, and the conditions that a device must meet. An empty value stays as it is."
      preview={preview}
      needsPreview
      run={run}
    >
      <fieldset class="pairs">
        <legend>Values</legend>
        {names.map((name, at) => (
          <Field key={name} label={name} name={`value-${at}`} />
        ))}
      </fieldset>
      <fieldset class="pairs">
        <legend>Devices</legend>
        <Field label="Device ID" name="id" placeholder="e.g. meter-*" />
        <Field label="User" name="user" />
        <Field label="Group" name="group" />
        <Field label="Attributes" name="where" placeholder="e.g. site=north" />
        {hasTenants && <Field label="Tenant" name="tenant" />}
        <Field label="All devices" name="all" type="checkbox" value="true" />
      </fieldset>
      <fieldset class="pairs">
        <legend>Stages (optional)</legend>
        <Field label="Stop after failures" name="stopAfterFailures" placeholder="e.g. 3, or 5%" />
        <Field label="Max in progress" name="maxInProgress" type="number" min={1} />
        <Field label="Report within" name="answerWithin" placeholder="e.g. 1h" />
      </fieldset>
    </Action>
  )
}

/** @throws Error */
function requestOf(form: Values, names: readonly string[]): DesiredRequest {
  const { id, user, group, where, tenant, all, stopAfterFailures, maxInProgress, answerWithin } = form
  const values = names.flatMap((name, at) => {
    const value = form[`value-${at}`]
    return value === undefined ? [] : [[name, value] as const]
  })
  if (values.length === 0) throw new Error('Enter at least one value.')
  const hasCondition = (id ?? user ?? group ?? where ?? tenant) !== undefined
  if (hasCondition === (all !== undefined)) throw new Error('Either enter a condition, or check All devices.')
  return {
    to: hasCondition ? { id, user, group, where, tenant } : { all: true },
    values: Object.fromEntries(values),
    stopAfterFailures,
    maxInProgress: maxInProgress === undefined ? undefined : Number(maxInProgress),
    answerWithin: secondsOf('Report within', answerWithin),
  }
}
