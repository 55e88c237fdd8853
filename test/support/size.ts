// The size of randomized tests. test/README.md describes the variables.

const sizes = ['short', 'medium', 'full'] as const

/** One value for the sizes `short` and `medium`, which differ only in the tests that they skip, and one for `full`. */
export type BySize<T> = readonly [usual: T, full: T]

function integerOf(variable: string): number | undefined {
  const text = process.env[variable]
  if (text === undefined) return undefined
  if (!/^\d{1,15}$/.test(text)) throw new Error(`${variable} must be a whole number, not "${text}"`)
  return Number(text)
}

/** The value of TEST_SIZE. */
export const size = process.env.TEST_SIZE ?? 'short'
if (!sizes.some((name) => name === size)) throw new Error(`TEST_SIZE must be one of ${sizes.join(', ')}, not "${size}"`)

/** The value of TEST_SEED. */
export const givenSeed = integerOf('TEST_SEED')

/** The value of TEST_CASES. */
export const givenCases = integerOf('TEST_CASES')

/** Selects the value for TEST_SIZE. */
export function bySize<T>(...[usual, full]: BySize<T>): T {
  return size === 'full' ? full : usual
}

/** The number of cases of a search: TEST_CASES, or the number for TEST_SIZE. */
export function caseCount(...counts: BySize<number>): number {
  return givenCases ?? bySize(...counts)
}
