import type { ComponentChildren, VNode } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import { bytesText, number, time, visible } from '../format.ts'
import '../styles/charts.css'
import { Card } from './display.tsx'

interface ChartProps {
  readonly title: string
  /** Unix time of each value, ascending. */
  readonly seconds: number[]
  /** Up to four, by name. Null is a gap. */
  readonly series: Readonly<Record<string, (number | null)[]>>
  readonly format?: (value: number) => string
  /** For the legend: the digits of those values of a single series that a double would round. */
  readonly digits?: readonly (string | undefined)[]
  /** The vertical axis follows the values, instead of beginning at 0. */
  readonly fit?: boolean
  /** Unix times. Default: those of the values. */
  readonly range?: [from: number, to: number]
  /** Gets the range that the user has selected by dragging. */
  readonly onRange?: (from: number, to: number) => void
  readonly height?: number
  readonly actions?: ComponentChildren
}

// These colours are readable in both themes.
const colours = ['#1d93ad', '#d1802f', '#9a6fdb', '#4a9e57']
const axis = {
  stroke: '#798592',
  font: '11px Arial, sans-serif',
  ticks: { show: false },
  grid: { stroke: '#7985921f', width: 1 },
}
const powers = Array.from({ length: 60 }, (_, power) => power)
const decimalSteps = powers.flatMap((power) => [1, 2, 5].map((step) => Number(`${step}e${power - 12}`)))
const binarySteps = powers.map((power) => 2 ** power)
const timeSteps = [
  1,
  2,
  5,
  10,
  30,
  60,
  120,
  300,
  600,
  1800,
  ...[1, 2, 3, 6, 12, 24, 48, 168, 720, 2160, 8760, 87_600].map((hours) => hours * 3600),
]
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })
const exact = new Intl.NumberFormat('en', { maximumSignificantDigits: 15 })

export function Chart(props: ChartProps): VNode {
  const { title, seconds, series, fit, height = 150, actions } = props
  const {
    format = (value: number) => (fit ? exact.format(value) : value < 1 ? compact.format(value) : number(value)),
  } = props
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>(undefined)
  const latest = useRef(props)
  const [pointed, setPointed] = useState<number>()
  latest.current = props
  useLayoutEffect(() => {
    const element = box.current!
    const options = { ...optionsOf(() => latest.current, setPointed), width: element.clientWidth, height }
    const chart = (plot.current = new uPlot(options, [], element))
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height }))
    observer.observe(element)
    return () => {
      observer.disconnect()
      chart.destroy()
    }
  }, [Object.keys(series).length])
  useLayoutEffect(() => plot.current!.setData([seconds, ...Object.values(series)]), [props])
  const pointedSecond = seconds[pointed ?? -1]
  return (
    <Card title={title} actions={actions}>
      <div
        class="chart"
        ref={box}
        role="img"
        aria-label={`${visible(title)} over time`}
        style={{ minHeight: `${height}px` }}
      />
      <div class="chart-legend">
        {Object.entries(series).map(([name, values], line) => {
          const value = values.at(pointed ?? -1) ?? undefined
          return (
            <span>
              <i style={{ background: colours[line] }} />
              {visible(name, 60)}{' '}
              <b>{value === undefined ? '–' : (props.digits?.at(pointed ?? -1) ?? format(value))}</b>
            </span>
          )
        })}
        {pointedSecond !== undefined && <time>{time(pointedSecond * 1000)}</time>}
      </div>
    </Card>
  )
}

function optionsOf(
  props: () => ChartProps,
  onPoint: (index: number | undefined) => void,
): Omit<uPlot.Options, 'width' | 'height'> {
  const { series, fit, format = (value: number) => (fit ? exact : compact).format(value), onRange } = props()
  const select = (plot: uPlot): void => {
    const { left, width } = plot.select
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false)
    if (width > 4) props().onRange?.(plot.posToVal(left, 'x'), plot.posToVal(left + width, 'x'))
  }
  // The charts of a history share the pointer, but only one of them reports a selection.
  const sync = { key: 'history', filters: { pub: (type: string) => /move|leave/.test(type) } }
  return {
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: !!onRange, setScale: false }, ...(onRange && { sync }) },
    hooks: { setSelect: [select], setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
    scales: {
      x: { range: () => props().range ?? timeRange(props().seconds) },
      y: fit ? {} : { range: (_plot, _least, most) => [0, most > 0 ? most * 1.15 : 1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 64,
        incrs: timeSteps,
        values: (_plot, ticks, _axis, _space, step) => ticks.map((at) => timeLabel(at, step)),
      },
      {
        ...axis,
        size: (_plot, labels: string[] | null) => 20 + 6 * Math.max(3, ...(labels ?? []).map(({ length }) => length)),
        space: 22,
        incrs: format === bytesText ? binarySteps : decimalSteps,
        values: (_plot, ticks) => ticks.map((value) => format(value)),
      },
    ],
    series: [
      {},
      ...Object.keys(series).map((_name, line) => ({
        stroke: colours[line],
        fill: fit || line > 0 ? undefined : `${colours[0]}24`,
        width: 1.5,
        points: { show: false, size: 5, fill: colours[line], filter: isolatedPoints },
      })),
    ],
  }
}

/** A value between two gaps has no line. */
function isolatedPoints({ data }: uPlot, line: number): number[] {
  const has = (at: number): boolean => typeof data[line]![at] === 'number'
  return Array.from(data[0], (_, at) => at).filter((at) => has(at) && !has(at - 1) && !has(at + 1))
}

function timeLabel(second: number, stepSeconds: number): string {
  const text = new Date(second * 1000).toLocaleString('sv')
  return text.endsWith('00:00:00') ? text.slice(5, 10) : text.slice(11, stepSeconds < 60 ? 19 : 16)
}

/** At least 30 seconds, up to the latest value. */
function timeRange(seconds: readonly number[]): [number, number] {
  const last = seconds.at(-1) ?? 0
  return [Math.min(seconds[0] ?? 0, last - 30), last]
}
