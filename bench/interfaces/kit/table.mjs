// The results as a Markdown table, with a line for each size of each row.
import { median } from '../../support/report.mjs'

const failed = 'failed'

/** @param results what `runRow` returns for each row */
export function markdownTable(results, hasOther) {
  const compared = ['Rate', 'CPU', 'Rate ratio', 'CPU ratio']
  const head = ['Work', 'Size', 'Unit', 'godwit: rate', 'CPU', 'Baseline', ...compared]
  if (hasOther) head.push('Other build: rate', ...compared.slice(1))
  head.push('Target')
  const lines = results.flatMap((result) => result.sizes.map((_, at) => lineOf(result, at, hasOther)))
  const widths = head.map((title, column) => Math.max(title.length, ...lines.map((line) => line[column].length)))
  const text = [head, widths.map((width) => '-'.repeat(width)), ...lines].map(
    (cells) => `| ${cells.map((cell, column) => cell.padEnd(widths[column])).join(' | ')} |`,
  )
  return `${text.join('\n')}\n\nCPU is the CPU time for one unit. A ratio is godwit's figure divided by the one on its left.`
}

function lineOf({ row, sizes, turns }, at, hasOther) {
  const own = mediansOf(turns.godwit, at)
  const other = mediansOf(turns.other, at)
  const small = at > 0 ? mediansOf(turns.godwit, 0) : undefined
  const baseline = turns.baseline ? mediansOf(turns.baseline, at) : small
  const figure = row.showsLatency ? 'p99Ms' : 'rate'
  const cellsOf = (figures) => [...figureCells(figures, figure), ...ratioCells(own, figures, figure)]
  return [
    at === 0 ? row.title : '',
    sizes[at].name,
    row.unit,
    ...figureCells(own, figure),
    baseline ? row.baseline.name : '',
    ...cellsOf(baseline),
    ...(hasOther ? cellsOf(other) : []),
    verdict(sizes[at].target, own, { baseline, other }),
  ]
}

/** @returns undefined: the contender has not run; `failed`: it has no result for this size in one of the rounds */
function mediansOf(turns, at) {
  const all = turns?.map((turn) => turn[at])
  if (all === undefined) return undefined
  if (all.includes(undefined)) return failed
  return Object.fromEntries(Object.keys(all[0]).map((name) => [name, median(all.map((figures) => figures[name]))]))
}

function isMeasured(figures) {
  return figures !== undefined && figures !== failed
}

function figureCells(figures, figure) {
  if (!isMeasured(figures)) return [figures ?? '', '']
  const { rate, p99Ms, cpuUs } = figures
  return [
    figure === 'rate' ? `${rounded(rate)}/s` : `p99 ${rounded(p99Ms)} ms`,
    cpuUs < 10_000 ? `${rounded(cpuUs)} µs` : `${rounded(cpuUs / 1000)} ms`,
  ]
}

function ratioCells(own, reference, figure) {
  if (!isMeasured(own) || !isMeasured(reference)) return ['', '']
  return [figure, 'cpuUs'].map((name) => (own[name] / reference[name]).toFixed(2))
}

function verdict(target, own, references) {
  if (target === undefined) return ''
  const reference = references[target.of ?? 'baseline']
  if (!isMeasured(own) || !isMeasured(reference)) return target.text
  return `${target.text}: ${target.isMet(own, reference) ? 'met' : 'missed'}`
}

function rounded(value) {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 3 })
}
