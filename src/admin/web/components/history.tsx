import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import { bytesText, durationText, time } from '../format.ts'
import { useAnswer } from '../polling.ts'
import { Chart } from './chart.tsx'
import { Problem } from './display.tsx'

/** @param lines figures of `api.history.read`, by the name of their line */
export type Panel = readonly [title: string, lines: Readonly<Record<string, string>>, format?: typeof bytesText]

const presets = new Map(Object.entries({ '5m': 300, '15m': 900, '1h': 3600, '6h': 21_600, '24h': 86_400 }))

/** Charts of the history that the broker keeps. @param source a queue, stream or output; default: the nodes */
export function History({ panels, source }: { panels: readonly Panel[]; source?: string }): VNode {
  const [range, select] = useRange()
  const { seconds, until } = range
  const { data, error } = useAnswer(api.history.read, { source, ...range })
  const { start = 0, end = Date.now() / 1000, stepSeconds = 1, series = {}, unreachable } = data ?? {}
  const length = data ? Math.ceil((end - start) / stepSeconds) : 0
  const times = Array.from({ length }, (_, at) => Math.min(end, start + (at + 1) * stepSeconds))
  const last = until ?? end
  return (
    <>
      <div class="ranges">
        <span>
          {time((last - seconds) * 1000)} to {time(last * 1000)} · a value each {durationText(stepSeconds)}
          {unreachable ? ` · no history from node ${unreachable.join(', ')}` : ' · drag in a chart to zoom'}
        </span>
        <div role="group" aria-label="Time range">
          {[...presets].map(([name, preset]) => (
            <button aria-pressed={until === undefined && seconds === preset} onClick={() => select({ range: name })}>
              {name}
            </button>
          ))}
        </div>
      </div>
      <Problem text={error} />
      <div class="history" aria-busy={!data && !error}>
        {panels.map(([title, lines, format], at) => (
          <Chart
            key={title}
            {...{ title, format }}
            seconds={times}
            series={Object.fromEntries(Object.entries(lines).map(([name, figure]) => [name, series[figure] ?? []]))}
            range={[last - seconds, last]}
            height={at < 2 || panels.length < 5 ? 160 : 120}
            onRange={(from, to) => select({ from: Math.floor(from), to: Math.ceil(Math.max(to, from + 5)) })}
          />
        ))}
      </div>
    </>
  )
}

/** The range is in the URL: `range=1h`, or `from` and `to` as Unix times. */
function useRange(): [{ seconds: number; until?: number }, (fields: Record<string, string | number>) => void] {
  const [hash, setHash] = useState(location.hash)
  const update = (): void => setHash(location.hash)
  useEffect(() => {
    addEventListener('hashchange', update)
    return () => removeEventListener('hashchange', update)
  }, [])
  const [page, search] = hash.split('?')
  const query = new URLSearchParams(search)
  const until = Math.floor(Number(query.get('to')))
  const seconds = Math.min(86_400, until - Math.floor(Number(query.get('from'))))
  const select = (fields: Record<string, string | number>): void => {
    for (const name of ['range', 'from', 'to']) query.delete(name)
    for (const [name, value] of Object.entries(fields)) query.set(name, String(value))
    // A change of `location.hash` would open the page anew.
    history.pushState(null, '', `${page || '#/'}?${query}`)
    update()
  }
  return [seconds > 0 ? { seconds, until } : { seconds: presets.get(query.get('range') ?? '') ?? 300 }, select]
}

const flow: Panel = ['Messages / s', { received: 'received', acknowledged: 'acknowledged', redelivered: 'redelivered' }]
const consumers: Panel = ['Connected consumers', { consumers: 'consumers' }]
const size: Panel = ['Stored size', { messages: 'bytes' }, bytesText]
const sourcePanels = {
  queue: [flow, ['Backlog', { messages: 'messages', 'in flight': 'inFlight' }], consumers, size],
  stream: [flow, ['Backlog', { messages: 'messages', 'max consumer group lag': 'lag' }], consumers, size],
  output: [
    ['Messages / s', { received: 'received', sent: 'sent' }],
    ['Backlog', { messages: 'lagMessages' }],
    ['Failures / s', { retries: 'retries', 'dead letters': 'deadLetters', 'dropped or expired': 'dropped' }],
    ['Oldest message age, s', { age: 'lagSeconds' }],
  ],
} satisfies Record<string, readonly Panel[]>

export function SourceCharts({ kind, name }: { kind: keyof typeof sourcePanels; name: string }): VNode {
  return <History panels={sourcePanels[kind]} source={`$${kind}/${name}`} />
}
