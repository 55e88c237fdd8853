import type { VNode } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import { number, time } from '../format.ts'
import { Card } from './display.tsx'

interface ChartProps {
  readonly title: string
  /** Unix time of each value. */
  readonly seconds: number[]
  /** One or two, by name. */
  readonly series: Readonly<Record<string, number[]>>
}

const height = 130
// These colours are readable in both themes.
const colours = ['#1d93ad', '#d1802f']
const axis = { stroke: '#798592', font: '11px Arial, sans-serif', ticks: { show: false } }
const wholeSteps = Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat()
const compact = new Intl.NumberFormat('en', { notation: 'compact' })

export function Chart({ title, seconds, series }: ChartProps): VNode {
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>()
  useLayoutEffect(() => {
    const element = box.current!
    const chart = (plot.current = new uPlot(optionsOf(Object.keys(series).length, element.clientWidth), [], element))
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height }))
    observer.observe(element)
    return () => {
      observer.disconnect()
      chart.destroy()
    }
  }, [])
  useLayoutEffect(() => plot.current!.setData([seconds, ...Object.values(series)]))
  const legend = Object.entries(series).map(([name, values]) => (
    <span>
      {name} <b>{number(values.at(-1) ?? 0)}</b>
    </span>
  ))
  return (
    <Card title={title} actions={<div class="legend">{legend}</div>}>
      <div class="chart" ref={box} role="img" aria-label={`${title} over time`} />
    </Card>
  )
}

function optionsOf(lines: number, width: number): uPlot.Options {
  return {
    width,
    height,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { range: (plot) => timeRange(plot.data[0]) },
      y: { range: (_plot, _least, most) => [0, Math.max(1, most * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 64,
        grid: { show: false },
        values: (_plot, ticks) => ticks.map((at) => time(at * 1000).slice(-8)),
      },
      {
        ...axis,
        size: 40,
        space: 24,
        incrs: wholeSteps,
        grid: { stroke: '#79859226', width: 1 },
        values: (_plot, ticks) => ticks.map((value) => compact.format(value)),
      },
    ],
    series: [
      {},
      ...colours.slice(0, lines).map((stroke, at) => ({
        stroke,
        fill: at === 0 ? `${stroke}1a` : undefined,
        width: 2,
        points: { show: false },
      })),
    ],
  }
}

/** At least 30 seconds, up to the latest value. */
function timeRange(seconds: ArrayLike<number> = []): [number, number] {
  const last = seconds[seconds.length - 1] ?? 0
  return [Math.min(seconds[0] ?? 0, last - 30), last]
}
