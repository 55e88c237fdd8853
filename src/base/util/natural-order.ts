/**
 * Compares texts so that a number with fewer digits comes first: `a1`, `a2`, `a10`. Only equal texts give 0. Unlike
 * `Intl.Collator`, it gives the same result on each node and in each browser.
 */
export function naturalOrder(a: string, b: string): number {
  if (a === b) return 0
  let at = 0
  while (a.charCodeAt(at) === b.charCodeAt(at)) at++
  const aDigits = digitsFrom(a, at)
  const bDigits = digitsFrom(b, at)
  const isInNumber = isDigit(a, at - 1) || (aDigits > 0 && bDigits > 0)
  return (isInNumber && aDigits - bDigits) || (a < b ? -1 : 1)
}

function digitsFrom(text: string, start: number): number {
  let end = start
  while (isDigit(text, end)) end++
  return end - start
}

function isDigit(text: string, at: number): boolean {
  const code = text.charCodeAt(at)
  return code >= 48 && code <= 57
}
