import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { conversionText, typeOfCell } from '../../api/conversion-text.ts'
import { api } from '../../api/index.ts'
import type { OutputSummary } from '../../api/outputs.ts'
import type { DraftPreview } from '../../api/stored-outputs.ts'
import { Card, Empty, Problem } from '../components/display.tsx'
import { Table } from '../components/table.tsx'
import { plural, sum, visible } from '../format.ts'
import { useDebounced } from '../polling.ts'
import { misfitOf, type PreviewRow, rowOf, typeIn } from './cells.ts'

const mostRows = 10
const mostReasons = 3

/** A table for PostgreSQL, and otherwise the requests as text. */
function Rows({ kind, texts }: { kind: string; texts: readonly string[] }): VNode | null {
  const shown = texts.slice(0, mostRows)
  if (shown.length === 0) return null
  if (kind !== 'postgres')
    return (
      <div class="formatted" tabIndex={0}>
        <code>
          {shown
            .flatMap((text) => text.split(/\r?\n/, 50))
            .map((line) => (
              <div>{visible(line, 2000)}</div>
            ))}
        </code>
      </div>
    )
  const rows = shown.map(rowOf)
  const columns = [...rows[0]!.keys()].map((name) => ({
    head: visible(name),
    cell: (row: PreviewRow) =>
      row.get(name) === null ? <i class="muted">NULL</i> : <code>{visible(row.get(name) ?? '', 80)}</code>,
  }))
  return (
    <div class="result-rows">
      <Table columns={columns} rows={rows} isStacked={false} />
    </div>
  )
}

interface DraftRowsProps extends DraftPreview {
  readonly kind: string
  /** The columns of the table, as it is or will be created. */
  readonly columns: readonly { name: string; type: string; expression?: string }[]
}

type PreviewedMessage = DraftPreview['messages'][number]

/** The broker makes a preview without the table. One refused value costs all rows of its message. */
function withRefusal(message: PreviewedMessage, columns: DraftRowsProps['columns']): PreviewedMessage {
  for (const [name, cell] of message.preview.flatMap((text) => [...rowOf(text)])) {
    const type = typeIn(columns, name)
    if (cell === null || type === undefined || misfitOf(cell, type) !== 'refuses') continue
    const source = columns.find((column) => column.name === name && column.expression)?.expression ?? name
    return {
      ...message,
      result: 'dead-letter',
      why: `column ${name}: ${conversionText(source, typeOfCell(cell, type.endsWith('[]')), type)}`,
      preview: [],
      total: 0,
    }
  }
  return message
}

/** What a draft makes of the samples. */
export function DraftRows({ kind, columns, messages: converted }: DraftRowsProps): VNode {
  const messages = kind === 'postgres' ? converted.map((message) => withRefusal(message, columns)) : converted
  const reasons = new Map<string, number>()
  for (const { result, why, missingFields = [] } of messages)
    for (const reason of [
      ...(result === 'sent' ? [] : [`would ${result === 'skipped' ? 'be skipped' : 'become a dead letter'}: ${why}`]),
      // Columns have their own marks.
      ...(kind === 'postgres' ? [] : missingFields.map(({ path }) => `had no ${path}`)),
    ])
      reasons.set(reason, (reasons.get(reason) ?? 0) + 1)
  const topics = new Set(messages.map(({ topic }) => topic)).size
  const total = sum(messages, (message) => message.total)
  return (
    <>
      <p class="hint">
        {plural(total, kind === 'postgres' ? 'row' : 'result')} from {plural(messages.length, 'recent message')} of{' '}
        {topics > 1 ? plural(topics, 'topic') : <code>{visible(messages[0]!.topic)}</code>}
        {total > mostRows && `; ${mostRows} are shown`}.
        {kind !== 'bridge' && ' The output receives only messages that arrive after it is created.'}
      </p>
      {[...reasons].slice(0, mostReasons).map(([reason, count]) => (
        <p class="notice warn">
          {plural(count, 'message')} {visible(reason)}
        </p>
      ))}
      <Rows kind={kind} texts={messages.flatMap(({ preview }) => preview)} />
    </>
  )
}

/** Each update is in the audit log, so a forgotten page must stop. */
const mostUpdates = 30
const latestMessages = 5

/** The messages that an output has finished last. */
export function LatestRows({ output, follows }: { output: OutputSummary; follows: boolean }): VNode {
  const { name, kind, sent, deadLetters } = output
  const followed = useRef({ offset: 0, left: follows ? mostUpdates : 0 }).current
  const [, render] = useState({})
  // The counters begin at 0 after a restart. The offset of an output with its own buffer counts all that it has finished.
  const finished = output.stream === undefined ? output.offset : sent
  if (followed.left > 0 && finished > 0 && followed.offset !== output.offset) {
    followed.offset = output.offset
    followed.left--
  }
  const { offset, left } = followed
  const limit = Math.min(offset, finished, latestMessages)
  const { data, error } = useDebounced(
    api.outputs.preview,
    limit > 0 ? { name, from: String(offset - limit), limit } : undefined,
  )
  // If `keep` has removed them, the answer begins with later messages.
  const texts = data?.messages.every((message) => message.offset! < offset) ? data.preview.toReversed() : []
  const follow = (): void => {
    followed.left = mostUpdates
    render({})
  }
  return (
    <Card
      title={kind === 'postgres' ? 'Latest rows' : 'Latest messages'}
      actions={left === 0 && <button onClick={follow}>Follow</button>}
    >
      {output.offset === 0 ? (
        <Empty>Waiting for the first message that the target confirms.</Empty>
      ) : (
        <p class="hint">
          The target has confirmed {plural(sent, 'message')} since the output started on this node.
          {texts.length > 0 &&
            ` ${left > 0 ? 'These are the latest, converted with the current settings.' : 'The list is no longer updated.'}`}
        </p>
      )}
      {deadLetters > 0 && texts.length > 0 && (
        <p class="notice warn">Some of these may have been rejected: see the dead letters.</p>
      )}
      <Problem text={error} />
      <Rows kind={kind} texts={texts} />
    </Card>
  )
}
