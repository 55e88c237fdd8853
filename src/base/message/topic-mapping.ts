/** Builds another name from the levels of the topics that a filter matches. */
export interface TopicMapping {
  readonly match: string
  /** `+2+` stands for the level with index 2, and `+2#` for all levels from there. No other part of a topic contains `+`. */
  readonly template: string
}

/** A filter that a client has sent, as a source of one of its session's subscriptions. */
export interface SentFilter {
  /** Without the prefix of a tenant. Undefined: the client has sent the subscription's own filter. */
  readonly filter?: string
  /** The first that matches a message gives the topic under which the client expects it. Without one, the topic stays. */
  readonly mappings: readonly TopicMapping[]
  /** The broker has added this part of a wide filter, although no ACL rule was known to allow it. */
  readonly isTentative?: true
}

/** The part of a template that stands for the wildcard at this index of a filter. */
export function wildcardReference(levels: readonly string[], at: number): string {
  return `+${at}${levels[at]}`
}

/** @param name a topic, or a filter that the mapping's filter covers */
export function fillTemplate(template: string, name: string): string {
  let filled = ''
  let copied = 0
  for (let at = template.indexOf('+'); at >= 0; at = template.indexOf('+', copied)) {
    filled += template.slice(copied, at)
    let index = 0
    while (template[++at] !== '+' && template[at] !== '#') index = 10 * index + template.charCodeAt(at) - zero
    copied = at + 1
    const start = startOfLevel(name, index)
    const end = start < 0 || template[at] === '#' ? -1 : name.indexOf('/', start)
    if (start >= 0) filled += end < 0 ? name.slice(start) : name.slice(start, end)
    // "a/#" matches "a" too.
    else if (filled.endsWith('/')) filled = filled.slice(0, -1)
  }
  return filled + template.slice(copied)
}

const zero = 0x30

/** -1: the name has no such level. */
function startOfLevel(name: string, index: number): number {
  let start = 0
  for (let left = index; left > 0; left--) {
    start = name.indexOf('/', start) + 1
    if (start === 0) return -1
  }
  return start
}
