import { naturalOrder } from '../api/natural-order.ts'

const comparisons = {
  '<': (order: number): boolean => order < 0,
  '<=': (order: number): boolean => order <= 0,
  '>': (order: number): boolean => order > 0,
  '>=': (order: number): boolean => order >= 0,
}
type Comparison = keyof typeof comparisons

const decimal = /^[+-]?\d+(\.\d+)?(e[+-]?\d+)?$/i
/** A decimal number as many spreadsheets save it. In `1,200`, the comma may separate thousands instead. */
const withComma = /^[+-]?(?![1-9]\d{0,2},\d{3}$)\d+,\d+$/
/** The numbers, a pre-release, and a build such as `+7` or `(tasmota)`. */
const versionPattern = /^v?(\d+(?:\.\d+)*)(?:(?:-|(?=[a-z]))([\w.-]+))?(?:[+( ].*)?$/i

interface Version {
  readonly numbers: readonly number[]
  readonly preRelease: string | undefined
}

export function isComparison(operator: string): operator is Comparison {
  return Object.hasOwn(comparisons, operator)
}

/**
 * Compares values with a bound. 1.10 is above 1.9 as a version, and below it as a number, so the bound decides: with a sign it is a
 * decimal number, and otherwise a version. Both agree for a whole number, and `ambiguityOf` excludes a plain 1.10.
 * A value that is neither meets no comparison.
 * No version has a comma, so a comma in the bound or the value makes both decimal numbers.
 * @param skip gets each value with a comma between digits that cannot be compared
 * @returns undefined if the bound is neither
 */
export function comparisonTest(
  operator: Comparison,
  given: string,
  skip: (value: string) => void,
): ((value: string) => boolean) | undefined {
  const holds = comparisons[operator]
  const bound = withPoint(given)
  const version = versionOf(given)
  if (version === undefined && !decimal.test(bound)) return undefined
  const isNumber = version === undefined || /^\d+$/.test(bound)
  return (value) => {
    if (/\d,\d/.test(value) && !versionOf(value)) {
      if (withComma.test(value) && decimal.test(bound)) return holds(Number(withPoint(value)) - Number(bound))
      skip(value)
      return false
    }
    if (decimal.test(value) && (isNumber || /^[+-]/.test(value))) return holds(Number(value) - Number(bound))
    const own = version && versionOf(value)
    return own !== undefined && holds(versionOrder(own, version!))
  }
}

function withPoint(text: string): string {
  return withComma.test(text) ? text.replace(',', '.') : text
}

function versionOf(text: string): Version | undefined {
  const [, numbers, preRelease] = versionPattern.exec(text) ?? []
  return numbers === undefined ? undefined : { numbers: numbers.split('.').map(Number), preRelease }
}

function versionOrder(one: Version, other: Version): number {
  for (let at = 0; at < Math.max(one.numbers.length, other.numbers.length); at++) {
    const order = (one.numbers[at] ?? 0) - (other.numbers[at] ?? 0)
    if (order !== 0) return order
  }
  if (one.preRelease && other.preRelease) return naturalOrder(one.preRelease, other.preRelease)
  return Number(one.preRelease === undefined) - Number(other.preRelease === undefined)
}
