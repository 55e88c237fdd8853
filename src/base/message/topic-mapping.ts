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
}

/** The part of a template that stands for the wildcard at this index of a filter. */
export function wildcardReference(levels: readonly string[], at: number): string {
  return `+${at}${levels[at]}`
}

/** @param name a topic, or a filter that the mapping's filter covers */
export function fillTemplate(template: string, name: string): string {
  const levels = name.split('/')
  return template.replace(/(\/?)\+(\d+)([+#])/g, (_, slash: string, index: string, wildcard: string) => {
    const at = Number(index)
    // "a/#" matches "a" too.
    if (at >= levels.length) return ''
    return slash + (wildcard === '#' ? levels.slice(at).join('/') : levels[at]!)
  })
}
