import type { VNode } from 'preact'
import { useLayoutEffect, useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import { extraColumn } from '../../api/new-fields.ts'
import type { OutputSummary } from '../../api/outputs.ts'
import type { ConnectorSummary, StoredDefinition, StoredOutput } from '../../api/stored-outputs.ts'
import { call } from '../api.ts'
import { Card, Empty, Loaded, Problem } from '../components/display.tsx'
import { Field, Form, Select, singleFilter, TextArea, type Values } from '../components/form.tsx'
import { toast } from '../components/toast.tsx'
import { plural, visible } from '../format.ts'
import { keptValues, useKept } from '../kept.ts'
import { useDebounced } from '../polling.ts'
import { goTo, linkTo } from '../router.ts'
import '../styles/outputs.css'
import { definitionOf, type Draft, filledRows, linesOf, settingsOf, type Target, typesOf, withTypes } from './draft.ts'
import { Expressions } from './expressions.tsx'
import { DraftRows } from './rows.tsx'
import type { useSamples } from './samples.ts'

interface EditorProps {
  readonly draft: Draft
  readonly onChange: (draft: Draft) => void
  readonly sampled: ReturnType<typeof useSamples>
  /** The output that is changed, as it was when the form was opened. */
  readonly stored: StoredOutput | undefined
  /** A removed output with the name of the draft. */
  readonly removed: OutputSummary | undefined
}

interface SettingsProps extends Pick<EditorProps, 'draft' | 'onChange' | 'stored'> {
  readonly connectors: readonly ConnectorSummary[]
  readonly onTarget: (target: Target) => void
  readonly onPropose: (() => void) | undefined
}

export function Settings({ draft, onChange, stored, connectors, onTarget, onPropose }: SettingsProps): VNode {
  const [hasMore] = useState(draft.more !== '')
  const labels = new Map(
    connectors.filter(({ kind }) => !stored || kind === stored.kind).map(({ name, to }) => [name, `${name} (${to})`]),
  )
  if (!stored || stored.kind === 'topic') labels.set('', 'Another topic')
  if (draft.connector && !labels.has(draft.connector))
    labels.set(draft.connector, `${draft.connector} (not configured)`)
  const choose = (chosen: string): void =>
    onTarget(
      chosen === ''
        ? { kind: 'topic', connector: undefined }
        : { kind: connectors.find(({ name }) => name === chosen)?.kind ?? draft.kind, connector: chosen },
    )
  return (
    <Card title="Settings" actions={onPropose && <button onClick={onPropose}>Propose again</button>}>
      <div class="output-settings">
        <Field
          label="Name"
          name="name"
          value={draft.name}
          readOnly={!!stored}
          onInput={({ currentTarget }) => onChange({ ...draft, name: currentTarget.value.trim() })}
        />
        <Select
          label="Send to"
          name="connector"
          options={[...labels.keys()]}
          labels={Object.fromEntries(labels)}
          defaultValue={draft.connector ?? ''}
          onChange={choose}
        />
        {settingsOf(draft.kind).map(({ key, label, shape, hint }) => {
          const value = draft.texts[key] ?? ''
          const onInput = (event: { currentTarget: { value: string } }): void =>
            onChange({ ...draft, texts: { ...draft.texts, [key]: event.currentTarget.value } })
          const field = { label, hint, name: key, value, onInput }
          return shape === 'lines' ? (
            <TextArea key={key} {...field} rows={value.split('\n', 8).length} />
          ) : (
            !shape && <Field key={key} {...field} />
          )
        })}
        <details open={hasMore}>
          <summary>More settings</summary>
          <TextArea
            label="Other keys, as JSON"
            hint='As in the configuration, such as {"maxBytes": "5G", "tenant": "acme"}'
            value={draft.more}
            onInput={({ currentTarget }) => onChange({ ...draft, more: currentTarget.value })}
          />
        </details>
      </div>
    </Card>
  )
}

/** The expressions of a draft with their results, and the button that saves it. Needs the kind as its `key`. */
export function Editor({ draft, onChange, sampled, stored, removed }: EditorProps): VNode {
  const { name, kind } = draft
  const { definition, mistake } = checked(draft, stored)
  const samples = sampled.samples?.messages ?? []
  const preview = useDebounced(api.storedOutputs.preview, definition && { name, definition, messages: samples })
  const error = mistake ?? preview.error

  const [key, setKey] = useKept('primaryKey', '')
  const types = typesOf(draft)
  const ofTable =
    kind === 'postgres' && definition ? { name, definition, types, key: linesOf(key.replaceAll(',', '\n')) } : undefined
  const table = useDebounced(api.storedOutputs.checkTable, ofTable)
  useLayoutEffect(() => {
    if (stored && table.data?.exists) onChange(withTypes(draft, table.data.columns))
  }, [table.data?.exists])
  const { types: proposed, untyped = [] } = table.data ?? {}
  useLayoutEffect(() => {
    if (untyped.length > 0) table.repeat()
  }, [sampled.samples?.newestAt])
  const shownTypes = { ...proposed, ...types }
  const typesByName = new Map(Object.entries(shownTypes))
  const columns = filledRows(draft.maps['columns']).map((one) => ({ ...one, type: typesByName.get(one.name) ?? '' }))
  const isMissing = table.data?.exists === false
  const { missingColumns = [] } = table.data ?? {}
  const addsColumns = missingColumns.length > 0
  const lasting = addsColumns ? undefined : table.data?.problem
  const tableProblem = error === undefined ? (table.error ?? lasting) : undefined
  const addLabel = missingColumns.length === 1 ? 'Add column and save' : 'Add columns and save'

  const save = async ({ unchecked, resume }: Values): Promise<void> => {
    if (definition === undefined) throw new Error(mistake ?? 'Enter a topic filter.')
    const kept = keptValues()
    const send = (dryRun: boolean): Promise<StoredOutput> =>
      stored
        ? call(api.storedOutputs.update, { name, definition, revision: stored.revision, dryRun })
        : call(api.storedOutputs.create, { name, definition, resume: !!resume, dryRun })
    if (ofTable && !unchecked) {
      // An output that is refused must not leave a table behind.
      await send(true)
      // A column cannot be removed again or get another type, so only the statement that is shown may run.
      const needsProposal = isMissing && columns.some((column) => !Object.hasOwn(types, column.name))
      if ((addsColumns || needsProposal) && table.isPending)
        throw new Error('The statement is being updated. Check it, and save again.')
      const { createTable, checkTable } = api.storedOutputs
      const shown = table.isPending ? ofTable : { ...ofTable, types: shownTypes }
      const { exists, problem } = addsColumns
        ? await call(createTable, { ...shown, addColumns: true })
        : await call(isMissing ? createTable : checkTable, shown)
      if (!exists || problem) {
        table.repeat()
        throw new Error(problem ?? 'The table does not exist yet.')
      }
    }
    await send(false)
    kept.clear()
    toast(`${name} was ${stored ? 'changed' : 'created'}.`)
    await goTo(linkTo('output', { name, follow: 'yes' }))
  }

  return (
    <>
      {settingsOf(kind)
        .filter(({ shape }) => shape === 'map')
        .map((setting) => (
          <Expressions
            setting={setting}
            rows={draft.maps[setting.key] ?? []}
            existing={table.data?.exists ? table.data.columns : undefined}
            addable={missingColumns}
            types={typesByName}
            messages={preview.data?.messages ?? []}
            error={error}
            onChange={(rows) => onChange({ ...draft, maps: { ...draft.maps, [setting.key]: rows } })}
          />
        ))}
      <Card title="Preview" actions={sampled.renew && <button onClick={sampled.renew}>Use newer messages</button>}>
        <div aria-busy={preview.isPending}>
          {definition === undefined && error === undefined ? (
            <Empty>Enter a topic filter.</Empty>
          ) : (
            <Loaded from={{ data: preview.data, error: error?.replace(/^definition\./, '') ?? sampled.error }}>
              {({ messages }) =>
                messages.length === 0 ? (
                  <Empty>No message yet. The next one of up to 64 KiB appears here.</Empty>
                ) : (
                  <DraftRows kind={kind} columns={[...(table.data?.columns ?? []), ...columns]} messages={messages} />
                )
              }
            </Loaded>
          )}
        </div>
      </Card>
      <Card title="Save" actions={ofTable && <button onClick={table.repeat}>Check the table again</button>}>
        <div aria-busy={table.isPending}>
          <Problem text={tableProblem} />
          {table.isPending && !table.data && !table.error && <p class="hint">Checking the table…</p>}
          {table.data?.exists && !table.data.problem && (
            <p class="notice good">The table exists, and has these columns.</p>
          )}
          {table.data?.statement !== undefined && (
            <p class="hint">
              {isMissing
                ? 'The table does not exist yet.'
                : `The table is missing ${plural(missingColumns.length, 'column')}.`}{' '}
              Saving runs this statement:
              <code class="lines">{visible(table.data.statement, 20_000)}</code>
              {isMissing &&
                table.data.statement.includes(`"${extraColumn}" jsonb`) &&
                `The column ${extraColumn} stores the fields that are not mapped to another column.`}
            </p>
          )}
          {untyped.length > 0 && (
            <p class="notice warn">
              No message shows the type of {visible(untyped.join(', '))}. Choose a type, or keep jsonb, which holds any
              value.
            </p>
          )}
        </div>
        <Form submit={isMissing ? 'Create table and save' : addsColumns ? addLabel : 'Save'} run={save}>
          {(key !== '' || (isMissing && definition?.onConflict !== undefined)) && (
            <Field
              label="Primary key"
              placeholder="device, time"
              value={key}
              onInput={({ currentTarget }) => setKey(currentTarget.value)}
            />
          )}
          {tableProblem && <Field type="checkbox" name="unchecked" label="Save anyway, and let messages wait" />}
          {removed && (
            <Field
              type="checkbox"
              name="resume"
              required
              label={`Also send the ${plural(removed.lagMessages, 'message')} of the removed output`}
            />
          )}
        </Form>
      </Card>
    </>
  )
}

/** Neither of the two: the draft has no filter yet. */
export function checked(
  draft: Draft,
  stored: StoredOutput | undefined,
): { definition?: StoredDefinition; mistake?: string } {
  try {
    const definition = definitionOf(draft)
    const known = stored ? filtersOf(stored.definition) : []
    for (const filter of filtersOf(definition))
      if (typeof filter === 'string' && !known.includes(filter)) singleFilter(filter, 'Enter one per line.')
    return filtersOf(definition).length === 0 ? {} : { definition }
  } catch (error) {
    return { mistake: (error as Error).message }
  }
}

/** The filters of a bridge can be maps. */
export function filtersOf(definition: StoredDefinition): unknown[] {
  return [definition.filter, definition.out, definition.both, definition.in].flatMap((filters) => filters ?? [])
}
