import type { VNode } from 'preact'
import { bytesText, visible } from '../format.ts'
import {
  changesOf,
  hexDump,
  type JsonLine,
  jsonLines,
  metricsText,
  mostLines,
  numberOf,
  type Payload,
  plainText,
  readable,
} from './payload.ts'

type Sized = Payload & { readonly bytes: number }

/** A payload in one line. */
export function Preview({ value }: { value: Sized }): VNode {
  if (value.payload === undefined || value.bytes === 0)
    return <span class="muted">{value.bytes === 0 ? 'empty' : `(${bytesText(value.bytes)})`}</span>
  const { payload = '', encoding } = readable(value)
  const start = { encoding, payload: (metricsText(value) ?? payload).slice(0, 256) }
  return (
    <code class="preview">
      {value.decodeError !== undefined && <span class="muted">not decoded: </span>}
      {encoding === 'base64' && <span class="muted">hex </span>}
      {visible(plainText(start).replace(/\s*\n\s*/g, ' '), 200)}
    </code>
  )
}

interface Charting {
  /** The paths of the fields that have a chart. */
  readonly charted: readonly string[]
  readonly onChart: (path: string) => void
}

/** Formatted JSON with a button for each number, or text, or a hex dump. */
export function Formatted({ value, ...charting }: Charting & { value: Sized }): VNode {
  const { payload, encoding, truncated } = readable(value)
  if (payload === undefined)
    return <p class="notice warn">The payload was omitted because the node had no room for it.</p>
  const json = jsonLines(value)
  const text = encoding === 'base64' ? hexDump(payload) : payload.split(/\r?\n/, mostLines)
  const lines =
    json?.map((line) => <Line line={line} {...charting} />) ?? text.map((line) => <div>{visible(line, 65_536)}</div>)
  return (
    <>
      {value.decodeError !== undefined && <p class="notice bad">Not decoded: {visible(value.decodeError)}</p>}
      <div class={encoding === 'base64' ? 'formatted hex' : 'formatted'} tabIndex={0}>
        <code>{payload === '' ? <span class="muted">empty</span> : lines}</code>
      </div>
      {(truncated === true || lines.length === mostLines) && (
        <p class="notice warn">Only the start of the {bytesText(value.bytes)} is shown.</p>
      )}
    </>
  )
}

function Line({
  line: { depth, name, token, hasComma, path },
  charted,
  onChart,
}: Charting & { line: JsonLine }): VNode {
  return (
    <div style={{ paddingLeft: `${2 * depth}ch` }}>
      {name !== undefined && `${visible(name)}: `}
      <span class={path && (token.startsWith('"') ? 'string' : 'literal')}>{visible(token, 65_536)}</span>
      {hasComma && ','}
      {path !== undefined && numberOf(token) !== undefined && (
        <button
          aria-label={`Chart ${visible(path)}`}
          aria-pressed={charted.includes(path)}
          onClick={() => onChart(path)}
        >
          Chart
        </button>
      )}
    </div>
  )
}

const mostChanges = 6

export function Changes({ before, after }: { before: Sized | undefined; after: Sized }): VNode {
  if (before?.payload === undefined || after.payload === undefined || (before.decodeError ?? after.decodeError))
    return <Preview value={after} />
  const changes = changesOf(before, after)
  const isCut = before.truncated ?? after.truncated
  return (
    <div class="changes">
      {changes.length === 0 && <span class="muted">{isCut ? 'the start is unchanged' : 'unchanged'}</span>}
      {changes.slice(0, mostChanges).map(({ path, from, to }) => (
        <code>
          {path !== undefined && `${visible(path, 80)} `}
          {from !== undefined && <del class="bad">{visible(from, 80)}</del>}{' '}
          {to !== undefined && <ins class="good">{visible(to, 80)}</ins>}
        </code>
      ))}
      {changes.length > mostChanges && <span class="muted">and {changes.length - mostChanges} more</span>}
    </div>
  )
}
