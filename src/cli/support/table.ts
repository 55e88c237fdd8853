// Table packages need fixed column widths. This layout fits the terminal without cutting IDs, numbers or times.

import textWidth from 'fast-string-width'
import type { OutputStream } from './io.ts'
import { sum } from './text.ts'

type Cells = readonly string[]

interface TableFormat {
  /** Columns of the terminal. */
  readonly width?: number
  /** The first row has the names of the columns. */
  readonly hasHeads?: boolean
  /** Columns of numbers, which are aligned to the right and never shortened. */
  readonly right?: ReadonlySet<number>
  /** Columns that are cut even if they have several words. */
  readonly cut?: ReadonlySet<number>
  /** Columns of IDs, whose words are never cut or split. */
  readonly whole?: ReadonlySet<number>
}

/** The width for tables: that of the terminal, and no limit in a pipe. */
export function widthOf({ isTTY, columns }: OutputStream): number {
  return isTTY ? columns || 80 : Infinity
}

const gap = 2
/** No column is made narrower. An IPv4 address fits. */
const minWidth = 16
const shortHeads = new Map([['SUBSCRIPTIONS', 'SUBS']])

/**
 * Formats a table. If it is too wide, empty columns are left out, sentences are wrapped, and other long cells are cut
 * and marked with `…`. Columns that still do not fit follow in a further table, which repeats the first column.
 */
export function table(given: readonly Cells[], format: TableFormat = {}): string {
  const { width = Infinity, hasHeads = false, right, cut, whole } = format
  const body = given.slice(hasHeads ? 1 : 0)
  let rows = given
  const measured = (at: number): TableColumn => {
    const full = rows.reduce((most, row) => Math.max(most, textWidth(row[at] ?? '')), 0)
    const isRight = right?.has(at) ?? false
    // A time is of no use when it is cut.
    const isWhole = isRight || /^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(body[0]?.[at] ?? '')
    const keepsWords = whole?.has(at) ?? false
    const words = keepsWords ? rows.flatMap((row) => (row[at] ?? '').split(' ')) : []
    // A word that is wider than the terminal overflows in its own row only.
    const least = words
      .map((word) => textWidth(word))
      .reduce((most, one) => (one > width ? most : Math.max(most, one)), minWidth)
    return { at, full, least: isWhole ? full : Math.min(full, least), isRight, wraps: !cut?.has(at), keepsWords }
  }
  let columns = (given[0] ?? []).map((_, at) => measured(at))
  if (hasHeads && totalWidth(columns.map(({ full }) => full)) > width) {
    rows = [given[0]!.map((head) => shortHeads.get(head) ?? head), ...body]
    const isUsed = (at: number): boolean => body.length === 0 || body.some((row) => row[at] !== '' && row[at] !== '-')
    columns = columns.flatMap(({ at }) => (at === 0 || isUsed(at) ? [measured(at)] : []))
  }
  return partsOf(columns, width)
    .map((part) => {
      const widths = widthsOf(part, width)
      return rows.map((row) => rowText(row, part, widths)).join('')
    })
    .join('\n')
}

interface TableColumn {
  readonly at: number
  readonly full: number
  readonly least: number
  readonly isRight: boolean
  readonly wraps: boolean
  readonly keepsWords: boolean
}

function totalWidth(widths: readonly number[]): number {
  return sum(widths, (width) => width + gap) - gap
}

function partsOf([first, ...others]: readonly TableColumn[], width: number): TableColumn[][] {
  if (!first) return []
  const parts = [[first]]
  for (const column of others) {
    const part = parts.at(-1)!
    if (part.length === 1 || totalWidth([...part, column].map(({ least }) => least)) <= width) part.push(column)
    else parts.push([first, column])
  }
  return parts
}

/** Narrows the widest columns first. */
function widthsOf(columns: readonly TableColumn[], width: number): readonly number[] {
  const within = (most: number): number[] => columns.map(({ full, least }) => Math.max(least, Math.min(full, most)))
  let most = width
  while (most > minWidth && totalWidth(within(most)) > width) most--
  return within(most)
}

function rowText(row: Cells, columns: readonly TableColumn[], widths: readonly number[]): string {
  const cells = columns.map((column, index) => linesOf(row[column.at] ?? '', widths[index]!, column))
  const line = (number: number): string[] =>
    cells.map(({ [number]: text = '' }, index) => {
      const padding = ' '.repeat(Math.max(0, widths[index]! - textWidth(text)))
      return columns[index]!.isRight ? padding + text : text + padding
    })
  const length = Math.max(...cells.map((lines) => lines.length))
  return Array.from({ length }, (_, number) => `${line(number).join(' '.repeat(gap)).trimEnd()}\n`).join('')
}

function linesOf(text: string, width: number, { wraps, keepsWords }: TableColumn): readonly string[] {
  if (textWidth(text) <= width) return [text]
  if (!keepsWords && (!wraps || !text.includes(' '))) return [cutText(text, width)]
  const lines: string[] = []
  for (const word of text.split(' ')) {
    if (lines.length > 0 && textWidth(`${lines.at(-1)} ${word}`) <= width) lines.push(`${lines.pop()} ${word}`)
    else if (keepsWords) lines.push(word)
    else
      for (const rest = charactersOf(word); rest.length > 0;) lines.push(rest.splice(0, fitting(rest, width)).join(''))
  }
  return lines
}

/** Keeps the end too, where ids and topics usually differ. */
function cutText(text: string, width: number): string {
  const start = charactersOf(text.slice(0, 4 * width))
  const end = charactersOf(text.slice(-4 * width)).reverse()
  const tail = end
    .slice(0, fitting(end, Math.floor(width / 3)))
    .reverse()
    .join('')
  return `${start.slice(0, fitting(start, width - 1 - textWidth(tail))).join('')}…${tail}`
}

/** How many of the characters fit. */
function fitting(characters: Cells, width: number): number {
  let used = 0
  const count = characters.findIndex((character) => (used += textWidth(character)) > width)
  return count < 0 ? characters.length : count
}

function charactersOf(text: string): string[] {
  return text.match(/\P{M}\p{M}*/gu) ?? []
}
