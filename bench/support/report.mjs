// Computes medians and ratios of the runs, checks targets, and prints tables.

export function median(values) {
  const sorted = values.filter((value) => value !== undefined && value !== null).sort((a, b) => a - b)
  const middle = sorted.length >> 1
  return sorted.length % 2 === 1 ? sorted[middle] : sorted.length && (sorted[middle - 1] + sorted[middle]) / 2
}

/** @param runs contender → results of `measure` @returns one object for each row of the scenario */
export function rowsOf(scenario, runs) {
  return scenario.rows.map(({ title, unit, figure, less = false, neutral, target }) => {
    const figures = {}
    const full = []
    for (const [name, results] of Object.entries(runs)) {
      // Failed runs do not count.
      const good = results.filter(({ fault, figures }) => !fault && figures[figure] !== undefined)
      if (good.length > 0) figures[name] = median(good.map((result) => result.figures[figure]))
      const busy = median(results.map((result) => result.figures.generatorCpu))
      if (unit.endsWith('/s') && busy >= fullCore) full.push(name)
    }
    const { godwit } = figures
    const ratios = {}
    for (const [name, value] of Object.entries(figures))
      if (!neutral && name !== 'godwit' && godwit !== undefined && value > 0)
        ratios[name] = Number((godwit / value).toFixed(3))
    const met = godwit === undefined ? undefined : target?.isMet(figures)
    const { id, group } = scenario
    return { id, group, title, unit, less, neutral, figures, full, ratios, target: target?.text ?? '', met }
  })
}

/** Errors, a line for each broker and scenario. */
export function faultsOf(scenario, runs) {
  return Object.entries(runs).flatMap(([name, results]) => {
    const lost = results.reduce((sum, result) => sum + result.lost, 0)
    const faults = [...new Set(results.map(({ fault }) => fault).filter(Boolean))]
    if (faults.length === 0 && lost === 0) return []
    const counts = results.filter(({ fault }) => fault).length
    return [
      { id: scenario.id, contender: name, lost, text: `${faults.join('; ')} (${counts} of ${results.length} runs)` },
    ]
  })
}

export function table(rows, faults, names) {
  const others = names.filter((name) => name !== 'godwit')
  const ratios = names.includes('godwit') ? others : []
  const head = ['', 'unit', ...names, ...ratios.map((name) => `/${name}`), 'target', '']
  const lines = rows.map((row) => [
    row.title,
    row.unit,
    ...names.map((name) => cell(row, name, faults)),
    ...ratios.map((name) => times(row.ratios[name])),
    row.target,
    row.met === undefined ? '' : row.met ? 'met' : 'short',
  ])
  return aligned([head, ...lines], (i) => i === 0 || i >= head.length - 2)
}

/** Compares with the rows of an earlier run. A ratio above 1 is an improvement. */
export function changes(rows, earlier, names) {
  const known = new Map(earlier.map((row) => [`${row.id} ${row.title}`, row]))
  const lines = rows.flatMap((row) => {
    const before = known.get(`${row.id} ${row.title}`)
    if (before === undefined) return []
    const better = names.map((name) => gain(row, row.figures[name], before.figures[name]))
    return [[row.title, ...better.map(times), slower(better[names.indexOf('godwit')])]]
  })
  return aligned([['better than before', ...names, ''], ...lines], (i) => i === 0 || i > names.length)
}

/** Compares with `other`, another build of godwit in the same run. @returns the rows in which this build is slower */
export function behind(rows, other) {
  return rows.flatMap((row) => {
    const better = gain(row, row.figures.godwit, row.figures[other])
    return slower(better) ? [`${row.title}: ${times(better)} of ${other}`] : []
  })
}

/** Smaller ratios are reported as slower; differences above it are within the noise. */
const noiseRatio = 0.95

/** In a `neutral` row, neither more nor less is better. */
function gain({ less, neutral }, now, before) {
  if (neutral || !(now > 0 && before > 0)) return undefined
  return less ? before / now : now / before
}

function slower(better) {
  return better !== undefined && better < noiseRatio ? 'slower' : ''
}

function times(ratio) {
  return ratio === undefined ? '-' : `${ratio.toFixed(2)}x`
}

/**
 * Measures the brokers in turn, so that a change in the machine's load affects all of them. Prints a column of medians for each, with
 * the range of its rounds.
 * @param measure takes a broker, and returns its figures by their titles
 */
export async function printSideBySide(brokers, rounds, measure) {
  const runs = brokers.map(() => [])
  for (let round = 0; round < rounds; round++)
    for (const [at, broker] of brokers.entries()) runs[at].push(await measure(broker))
  const titles = new Set(runs.flat().flatMap((figures) => Object.keys(figures)))
  const lines = [...titles].map((title) => [title, ...runs.map((all) => medianAndRange(all.map((run) => run[title])))])
  console.log(aligned([['', ...brokers.map(({ name }) => name)], ...lines], (i) => i === 0))
}

function medianAndRange(values) {
  if (values.includes(undefined)) return '-'
  const text = (value) => value.toLocaleString('en-US', { maximumFractionDigits: Math.abs(value) < 100 ? 1 : 0 })
  const [least, most] = [text(Math.min(...values)), text(Math.max(...values))]
  return least === most ? least : `${text(median(values))} (${least} to ${most})`
}

/** Formats rows of strings as a table. Columns for which `isText(index)` is false are aligned right. */
export function aligned(lines, isText) {
  const widths = lines[0].map((_, i) => Math.max(...lines.map((line) => line[i].length)))
  const line = (cells) =>
    cells
      .map((text, i) => (isText(i) ? text.padEnd(widths[i]) : text.padStart(widths[i])))
      .join('  ')
      .trimEnd()
  return lines.map(line).join('\n')
}

function cell({ id, figures, full }, name, faults) {
  const lost = faults.some((fault) => fault.id === id && fault.contender === name && fault.lost > 0)
  const value = figures[name]
  const text = value === undefined ? '-' : Math.round(value).toLocaleString('en-US')
  return `${text}${full.includes(name) ? '*' : ''}${lost ? ' LOST' : ''}`
}

/** Does not apply to latency, because the generator uses its whole core when it measures latency. */
export const legend = '* the load generator used its whole core, so the broker may be faster than this'
const fullCore = 0.95
