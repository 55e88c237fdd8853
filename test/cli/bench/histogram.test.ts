import { describe, expect, test } from 'vitest'
import { Histogram } from '../../../src/cli/commands/bench/histogram.ts'

describe('Histogram', () => {
  const oneTo = (n: number): number[] => Array.from({ length: n }, (_, i) => i + 1)
  for (const [name, values, quantiles] of [
    ['nothing', [], [0, 0, 0, 0]],
    ['one value', [7], [7, 7, 7, 7]],
    ['small values are exact', oneTo(100), [50, 99, 100, 100]],
    ['a tail', [...Array<number>(990).fill(10), ...Array<number>(10).fill(5000)], [10, 10, 5000, 5000]],
    ['below zero and beyond the end', [-5, 2 ** 40], [0, 2 ** 32 - 1, 2 ** 32 - 1, 2 ** 32 - 1]],
  ] as const)
    test(name, () => {
      const histogram = new Histogram()
      for (const value of values) histogram.record(value)
      expect([0.5, 0.99, 0.999, 1].map((q) => histogram.quantile(q))).toEqual(quantiles)
      expect(histogram.count).toBe(values.length)
    })

  test('a quantile is at most 1/64 above the exact one, and never below it', () => {
    const histogram = new Histogram()
    const values = oneTo(20_000).map((i) => Math.floor(1.0008 ** i))
    for (const value of values) histogram.record(value)
    for (const q of [0.01, 0.1, 0.5, 0.9, 0.99, 0.999, 1]) {
      const exact = values[Math.ceil(q * values.length) - 1]!
      expect(histogram.quantile(q)).toBeGreaterThanOrEqual(exact)
      expect(histogram.quantile(q)).toBeLessThanOrEqual(exact * (1 + 1 / 64))
    }
  })
})
