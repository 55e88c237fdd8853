import { asBuffer } from '../../../base/message/bytes.ts'
import { isList } from '../json.ts'
import { RecordError } from '../record.ts'
import type { CostBudget } from './cost.ts'
import { type CelNumber, CelDuration, isMap, isNumber, withoutUint, wrongTypes } from './types.ts'

/** Formatting a value takes much longer than other steps. */
const stepsPerValue = 200
const maxPrecision = 50
const radixes: Readonly<Record<string, number>> = { b: 2, o: 8, x: 16, X: 16 }

/** The function `format` of the extension `strings`. @throws RecordError */
export function format(template: string, values: readonly unknown[], budget: CostBudget): string {
  let text = ''
  let copied = 0
  let used = 0
  for (const { 0: clause, 1: precision = 6, 2: conversion = '', index } of template.matchAll(/%(?:\.(\d+))?(.?)/gs)) {
    budget.spend(stepsPerValue)
    text += template.slice(copied, index)
    copied = index + clause.length
    if (clause === '%%') text += '%'
    else if (!/[sdfexXob]/.test(conversion) || Number(precision) > maxPrecision)
      throw new RecordError(`format() does not support ${JSON.stringify(clause.slice(0, 20))}`)
    else if (used === values.length) throw new RecordError('format() has too few values')
    else text += converted(withoutUint(values[used++]), conversion, Number(precision), budget)
  }
  return text + template.slice(copied)
}

function converted(value: unknown, conversion: string, precision: number, budget: CostBudget): string {
  if (conversion === 's') return plain(value, budget)
  if (isNumber(value) && 'dfe'.includes(conversion)) {
    if (conversion === 'd' || !Number.isFinite(Number(value))) return decimal(value)
    return conversion === 'f' ? fixed(value, precision) : scientific(Number(value), precision)
  }
  const radix = radixes[conversion]
  let digits: string
  budget.read(value)
  if (radix && (typeof value === 'bigint' || Number.isInteger(value) || (radix === 2 && typeof value === 'boolean')))
    digits = BigInt(value as CelNumber).toString(radix)
  else if (radix === 16 && (typeof value === 'string' || value instanceof Uint8Array))
    digits = Buffer.from(value).toString('hex')
  else throw wrongTypes(`%${conversion} of format()`, value)
  return conversion === 'X' ? digits.toUpperCase() : digits
}

function plain(given: unknown, budget: CostBudget): string {
  const value = withoutUint(given)
  budget.spend(stepsPerValue)
  budget.read(value)
  if (isNumber(value)) return decimal(value)
  if (typeof value !== 'object' || value === null || value instanceof CelDuration) return String(value)
  if (value instanceof Date) return value.toISOString().replace(/\.?0*Z/, 'Z')
  if (value instanceof Uint8Array) {
    budget.spend(value.length * 4)
    return asBuffer(value)
      .toString()
      .replace(/\uFFFD+/g, '\uFFFD')
  }
  if (isList(value)) return `[${value.map((item) => plain(item, budget)).join(', ')}]`
  if (!isMap(value)) return (value as { readonly name: string }).name
  const entries = Object.keys(value).map((key) => [plain(key, budget), plain(value[key], budget)] as const)
  const sorted = entries.sort(([a], [b]) => (a < b ? -1 : 1))
  return `{${sorted.map((entry) => entry.join(': ')).join(', ')}}`
}

/** Without an exponent. */
function decimal(value: CelNumber): string {
  const [, sign, first, rest = '', exponent] = /^(-?)(\d)(?:\.(\d+))?e(.+)$/.exec(String(value)) ?? []
  if (exponent === undefined) return String(value)
  const shift = Number(exponent)
  return shift < 0 ? `${sign}0.${'0'.repeat(-shift - 1)}${first}${rest}` : `${sign}${first}${rest.padEnd(shift, '0')}`
}

function fixed(value: CelNumber, precision: number): string {
  if (typeof value === 'number' && Math.abs(value) < 1e21)
    return halfToEven((digits) => value.toFixed(digits), precision)
  return `${BigInt(value)}${precision > 0 ? '.' : ''}${'0'.repeat(precision)}`
}

function scientific(value: number, precision: number): string {
  return halfToEven((digits) => value.toExponential(digits), precision).replace(/(e[+-])(\d)$/, '$10$2')
}

/** JavaScript rounds an exact half away from zero. */
function halfToEven(write: (digits: number) => string, precision: number): string {
  const [, kept, exponent = ''] = new RegExp(`^(-?\\d+\\.\\d{${precision}})50*(e.+)?$`).exec(write(100)) ?? []
  return kept !== undefined && /[02468]\.?$/.test(kept) ? kept.replace(/\.$/, '') + exponent : write(precision)
}
