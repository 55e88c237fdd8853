import { plainAmount } from '../api/units.ts'

const knownSpellings = new Map([
  ['maxBytes', /^[0-9.]+ ?[KMGT]?(i?B)?$/i],
  ['keep', /^[0-9]{1,8}[smhd]$/],
])

/** Each node reads the definition of a stored output. Its sizes and times stay as they are written only if 0.4.0 can read that. */
export function withKnownSpellings<Definition extends object>(definition: Definition): Definition {
  const entries = Object.entries(definition).map(([key, value]: [string, unknown]) => {
    const isKnown = typeof value === 'string' && knownSpellings.get(key)?.test(value) === true
    return [key, isKnown ? value : plainAmount(key, value)]
  })
  return Object.fromEntries(entries) as Definition
}
