import type { VNode } from 'preact'
import type { DraftPreview } from '../../api/stored-outputs.ts'
import { Card, Empty } from '../components/display.tsx'
import { verbatim } from '../components/form.tsx'
import { plural, visible } from '../format.ts'
import { misfitOf, type PreviewRow, readsField, rowOf, typeIn } from './cells.ts'
import { columnTypes, type DraftColumn, type Setting } from './draft.ts'

interface ExpressionsProps extends DraftPreview {
  readonly setting: Setting
  readonly rows: readonly DraftColumn[]
  /** The columns of the table, if it exists. */
  readonly existing: readonly { name: string; type: string }[] | undefined
  /** The columns that saving adds to that table. */
  readonly addable: readonly string[]
  /** The types of the columns that saving creates, chosen or proposed. */
  readonly types: ReadonlyMap<string, string>
  readonly error: string | undefined
  readonly onChange: (rows: readonly DraftColumn[]) => void
}

/** Edits columns, tags or fields. */
export function Expressions({
  setting: { key, label, hint },
  rows,
  existing,
  addable,
  types,
  messages,
  error,
  onChange,
}: ExpressionsProps): VNode {
  const hasTypes = key === 'columns'
  const noun = label.toLowerCase()
  const results = hasTypes ? messages.flatMap(({ preview }) => preview.map(rowOf)) : []
  const add = (): void => onChange([...rows, { name: '', expression: '' }])
  return (
    <Card title={`${label}s`} actions={<button onClick={add}>Add {noun}</button>}>
      {rows.length === 0 ? (
        <Empty>{hint}</Empty>
      ) : (
        <div class={hasTypes ? 'expressions typed' : 'expressions'}>
          <div class="heads" aria-hidden="true">
            <span>Name</span>
            <span>Expression</span>
            {hasTypes && <span>{existing ? 'Type in the table' : 'Type'}</span>}
          </div>
          {rows.map((row, at) => {
            const [name, which] = [row.name.trim(), `${noun} ${at + 1}`]
            const edit = (part: keyof DraftColumn) => (event: { currentTarget: { value: string } }) =>
              onChange(rows.with(at, { ...row, [part]: event.currentTarget.value }))
            const isNew = existing === undefined || addable.includes(name)
            const type = isNew ? (row.type ?? types.get(name)) : typeIn(existing, name)
            const fault = error?.split(`definition.${key}.${name}: `)[1]
            const note = fault ?? misfitNote(name, type ?? '', results) ?? missingNote(row.expression, messages)
            const noteId = note && `${key}-note-${at}`
            return (
              <div>
                <input aria-label={`Name of ${which}`} value={row.name} onInput={edit('name')} {...verbatim} />
                <input
                  class="expression"
                  aria-label={`Expression of ${which}`}
                  aria-invalid={fault !== undefined}
                  aria-describedby={noteId}
                  value={row.expression}
                  onInput={edit('expression')}
                  {...verbatim}
                />
                {hasTypes && !isNew && <span class={type ? 'muted' : 'badge bad'}>{type ?? 'not in the table'}</span>}
                {hasTypes && isNew && (
                  <select aria-label={`Type of ${which}`} value={type ?? ''} onChange={edit('type')}>
                    {type === undefined && <option value="">automatic</option>}
                    {columnTypes.map((one) => (
                      <option>{one}</option>
                    ))}
                  </select>
                )}
                <button aria-label={`Remove ${which}`} onClick={() => onChange(rows.toSpliced(at, 1))}>
                  Remove
                </button>
                {note && (
                  <p id={noteId} class={fault ? 'bad' : 'warn'}>
                    {visible(note)}
                  </p>
                )}
              </div>
            )
          })}
        </div>
      )}
    </Card>
  )
}

function misfitNote(name: string, type: string, results: readonly PreviewRow[]): string | undefined {
  for (const cell of results.flatMap((row) => row.get(name) ?? [])) {
    const misfit = misfitOf(cell, type)
    if (misfit)
      return `The type ${type} ${misfit === 'refuses' ? 'rejects' : misfit} the value ${visible(cell, 40) || '""'}.`
  }
  return undefined
}

function missingNote(expression: string, messages: DraftPreview['messages']): string | undefined {
  const missing = messages.flatMap(
    ({ missingFields = [] }) => missingFields.find(({ path }) => readsField(expression, path)) ?? [],
  )
  if (missing.length === 0) return undefined
  const { suggestion } = missing[0]!
  const advice = suggestion && missing.length === messages.length ? ` Did you mean ${suggestion}?` : ''
  return `Missing in ${missing.length} of ${plural(messages.length, 'message')}.${advice}`
}
