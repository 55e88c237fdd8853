import type { VNode } from 'preact'
import { Action } from '../../components/action.tsx'
import { Field } from '../../components/form.tsx'

const load = () => import('./csv-import.tsx')

export function ImportCsv(): VNode {
  return (
    <Action
      label="Import CSV"
      submit="Import"
      question="Adds one user per row to the built-in database. The header row names the columns: name, and optionally password, groups and tenant. Other columns become attributes."
      scope="admin"
      needsPreview
      preview={async (values) => (await load()).preview(values)}
      run={async (values) => (await load()).run(values)}
    >
      <Field label="File" name="file" type="file" required />
      <Field label="Generate missing passwords" name="generate" type="checkbox" />
      <Field label="Replace existing users" name="replace" type="checkbox" />
      <Field label="Rotate existing passwords" name="rotate" type="checkbox" />
      <Field label="Keep replaced passwords for" name="keepOld" placeholder="7d, or until-used" />
      <progress class="import-progress" aria-label="Progress" hidden />
    </Action>
  )
}
