/** Whether `outer` matches every topic that `inner` matches. Both are checked filters without a group or a tenant prefix. */
export function filterCovers(outer: string, inner: string): boolean {
  // No wildcard matches the start of such a topic [MQTT-4.7.2-1].
  if (inner.startsWith('$') && !outer.startsWith('$')) return false
  const wide = outer.split('/')
  // A topic has at least one level.
  const narrow = (inner === '#' ? '+/#' : inner).split('/')
  for (const [at, level] of narrow.entries()) {
    if (wide[at] === '#') return true
    if (level === '#' || (wide[at] !== '+' && wide[at] !== level)) return false
  }
  return wide.length === narrow.length || wide[narrow.length] === '#'
}

/** The filter for the topics that both filters match. Undefined: there are none. */
export function filterIntersection(one: string, other: string): string | undefined {
  if (one.startsWith('$') !== other.startsWith('$') || differInLiteralStart(one, other)) return undefined
  // A topic has at least one level.
  const [left, right] = [one, other].map((filter) => (filter === '#' ? ['+', '#'] : filter.split('/'))) as [
    string[],
    string[],
  ]
  const common: string[] = []
  for (let at = 0; at < Math.max(left.length, right.length); at++) {
    const [a, b] = [left[at], right[at]]
    if (a === '#' || b === '#') return [...common, ...(a === '#' ? right : left).slice(at)].join('/')
    if (a === undefined || b === undefined || (a !== b && a !== '+' && b !== '+')) return undefined
    common.push(a === '+' ? b : a)
  }
  return common.join('/')
}

/** Spares most pairs of filters the splitting into levels. */
function differInLiteralStart(one: string, other: string): boolean {
  for (let at = 0; at < Math.min(one.length, other.length); at++) {
    const [a, b] = [one[at], other[at]]
    if (a === '+' || a === '#' || b === '+' || b === '#') return false
    if (a !== b) return true
  }
  return false
}
