import levenshtein from 'damerau-levenshtein'

/** The most similar word of `known`, if its edit distance is at most a third of its length (at least 1). */
export function closest(word: string, known: Iterable<string>): string | undefined {
  let best: string | undefined
  let bestDistance = Infinity
  for (const candidate of known) {
    const allowed = Math.max(1, Math.floor(candidate.length / 3))
    // The word can be any input, and the comparison takes memory for the square of the longer length.
    if (Math.abs(word.length - candidate.length) > allowed) continue
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase())
    if (distance < bestDistance && distance <= allowed) {
      best = candidate
      bestDistance = distance
    }
  }
  return best
}

/** Two swapped neighbours count as one edit. */
export function editDistance(a: string, b: string): number {
  return levenshtein(a, b).steps
}
