/** Copies a ring whose first element is at `from` into a larger array, beginning with that element. */
export function unrolled<T>(ring: (T | undefined)[], from: number, slots: number): (T | undefined)[] {
  const larger = emptySlots<T>(slots)
  for (let at = 0; at < ring.length; at++) larger[at] = ring[(from + at) % ring.length]
  return larger
}

/** All arrays are created here, so that V8 sees only one kind of them. */
export function emptySlots<T>(slots: number): (T | undefined)[] {
  return new Array<undefined>(slots).fill(undefined)
}
