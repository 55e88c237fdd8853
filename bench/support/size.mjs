// tiny.mjs sets BENCH_SIZE=tiny. In that size a script only shows that it works, so missed targets of speed do not fail it.
export const isTiny = process.env.BENCH_SIZE === 'tiny'

/** For a size that has no option. */
export function sized(normal, tiny) {
  return isTiny ? tiny : normal
}

/** The value of an option that takes a whole number. @param values from `parseArgs` */
export function countOption(values, name, least = 1) {
  if (!/^\d+$/.test(values[name]) || Number(values[name]) < least)
    throw new Error(`--${name} must be a whole number, ${least} or more`)
  return Number(values[name])
}
