import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import { columnLine, columnStatement, type NewField, withColumns } from '../../api/new-fields.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Card, Code } from '../components/display.tsx'
import { Field, Select, type Values } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { visible } from '../format.ts'
import '../styles/outputs.css'
import { typeIn } from './cells.ts'
import { columnTypes } from './draft.ts'

const fieldColumn: Column<NewField> = { head: 'Field', cell: ({ field }) => <Code text={field} /> }
const topicColumn: Column<NewField> = { head: 'Seen on', cell: ({ topic }) => <Code text={topic} />, wide: true }

interface NewFieldsProps {
  /** Of the output. */
  readonly name: string
  readonly isStored: boolean
  readonly fields: readonly NewField[]
}

/** The fields that arrive at an output and are in none of its columns. */
export function NewFields({ name, isStored, fields }: NewFieldsProps): VNode {
  const remedy: Column<NewField>[] = isStored
    ? [
        { head: 'Type', cell: ({ type }) => type },
        { head: 'Action', cell: (field) => <AddColumn name={name} field={field} />, right: true },
      ]
    : [{ head: 'SQL and line', cell: (field) => <FileChange {...field} /> }]
  return (
    <Card title="New fields">
      <p class="hint">
        These fields arrive, but have no column of their own.
        {!isStored && (
          <>
            {' '}
            To store one, run its SQL, add its line to <code>columns</code> in the configuration, and reload.
          </>
        )}
      </p>
      <Table
        columns={[fieldColumn, topicColumn, ...remedy]}
        rows={fields}
        rowKey={({ field }) => field}
        isStacked={!isStored}
      />
    </Card>
  )
}

function FileChange(field: NewField): VNode {
  return (
    <>
      <code class="lines">{visible(columnStatement(field), 2000)}</code>
      <code class="lines">{visible(columnLine(field), 2000)}</code>
    </>
  )
}

function AddColumn({ name, field }: { name: string; field: NewField }): VNode {
  const add = ({ column = '', type }: Values): Promise<string> =>
    addColumn(name, { ...field, column: column.trim(), type: type as NewField['type'] })
  const question = `Store ${field.field} from now on? Existing rows get NULL. godwit cannot change the type later.`
  return (
    <Action label="Add column" scope="admin" question={question} run={add}>
      <ColumnChoice {...field} />
    </Action>
  )
}

function ColumnChoice(proposed: NewField): VNode {
  const [field, setField] = useState(proposed)
  return (
    <>
      <Field
        label="Column"
        name="column"
        required
        value={field.column}
        onInput={({ currentTarget }) => setField({ ...field, column: currentTarget.value })}
      />
      <Select
        label="Type"
        name="type"
        options={[...new Set([proposed.type, ...columnTypes])]}
        defaultValue={proposed.type}
        onChange={(type) => setField({ ...field, type: type as NewField['type'] })}
      />
      <p>
        godwit runs this statement:
        <code class="lines">{visible(columnStatement({ ...field, column: field.column.trim() }), 2000)}</code>
      </p>
    </>
  )
}

/** The table comes first, because the output would be blocked by a column that the table lacks. */
async function addColumn(name: string, field: NewField): Promise<string> {
  const { show, update, checkTable, createTable } = api.storedOutputs
  const { definition: former, revision } = await call(show, { name })
  const definition = withColumns(former, [field])
  // A change that is refused must not leave a column behind.
  await call(update, { name, definition, revision, dryRun: true })
  const request = { name, definition, types: { [field.column]: field.type } }
  const planned = await call(checkTable, request)
  if (planned.statement !== undefined && planned.statement !== columnStatement(field))
    throw new Error('The table needs other changes too. Choose Change on the output page to see them.')
  const { problem, columns } =
    planned.statement === undefined ? planned : await call(createTable, { ...request, addColumns: true })
  if (problem !== undefined) throw new Error(problem)
  await call(update, { name, definition, revision })
  const stores = `${name} stores ${field.field} from now on`
  return planned.statement === undefined
    ? `${stores}. The table already had the column ${field.column}, with the type ${typeIn(columns, field.column)}.`
    : `The column ${field.column} was added. ${stores}.`
}
