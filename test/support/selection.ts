// Selections from tables that repeat one behaviour. The size `full` gets all rows.
import { bySize } from './size.ts'

/** Every `step`th row. Calls with consecutive values of `turn` get different rows, and `step` such calls get all. */
export function everyNth<T>(rows: readonly T[], step: number, turn = 0): T[] {
  return rows.filter((_, at) => bySize(at % step === turn % step, true))
}

/** Pairs in which each value of both lists occurs. */
export function coveringPairs<A, B>(firsts: readonly A[], seconds: readonly B[]): [A, B][] {
  const step = Math.min(firsts.length, seconds.length)
  return firsts.flatMap((first, turn) => everyNth(seconds, step, turn).map((second): [A, B] => [first, second]))
}
