import { filterCovers, filterIntersection } from '../../base/message/filter-cover.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { remedies } from '../../base/message/remedies.ts'
import { maxTopicBytes, parseFilter, type Topic, type TopicTable, topicMatches } from '../../base/message/topic.ts'
import { fillTemplate, type TopicMapping } from '../../base/message/topic-mapping.ts'
import { attempt } from '../../base/util/attempt.ts'
import { KeyedHash } from '../../base/util/keyed-hash.ts'
import type { Subject } from '../../clients/access/rules/placeholders.ts'
import { parseDestinationFilter } from '../../destinations/address.ts'
import type { Rewriter, RewrittenFilter } from '../../mqtt/rewriting.ts'
import { maxUncountedTopicBytes } from '../../mqtt/topic-aliases.ts'
import { RuleIndex } from './rule-index.ts'
import { type CompiledRule, compileRule, type RewriteRule, unusableNameText, withNames } from './rules.ts'

type Topics = Pick<TopicTable, 'named'>

/** The same on all nodes for the same rules. */
export function rulesId(rules: readonly RewriteRule[]): string {
  const hash = new KeyedHash('rewrite')
  hash.update(JSON.stringify(rules))
  return [hash.high, hash.low].map((half) => (half >>> 0).toString(36)).join('.')
}

/** The rules of one configuration, indexed by topic. */
export class RewriteRules {
  readonly id: string
  /** The rules as JSON. */
  readonly text: string
  readonly all: readonly CompiledRule[]
  readonly topics: Topics
  /** Stands for all clients in `Topic.rewrites`. */
  readonly token: object = {}
  readonly publishing: RuleIndex

  /** @param rules checked by `compileRule` */
  constructor(rules: readonly RewriteRule[], topics: Topics) {
    this.id = rulesId(rules)
    this.text = JSON.stringify(rules)
    this.all = rules.map(compileRule)
    this.topics = topics
    this.publishing = new RuleIndex(this.all.filter(({ publishes }) => publishes))
  }

  /** Undefined: no rule applies to the client. */
  for(subject: Subject): Rewriter | undefined {
    const applies = this.all.some(({ appliesTo }) => appliesTo?.(subject) !== false)
    return applies ? new ClientRewriter(this, subject) : undefined
  }
}

/** The topic of a delayed or transactional message follows it. */
const wrapper = /^\$(?:delayed|tx)\/[^/]*\//
/** These are requests to the broker, and are delivered to nobody. */
const request = /^\$(?:tx\/[^/]*\/\$(?:commit|abort)$|command\/answer$|queue\/\$extend(?:\/|$))/

/** Many devices can publish to one topic that is rewritten differently for each, so they need results of their own. */
const maxOwnResults = 16

class ClientRewriter implements Rewriter {
  readonly #rules: RewriteRules
  readonly #subject: Subject
  readonly #sharedToken: object
  /** Stands for this client in `Topic.rewrites`, which must not keep it in memory. */
  readonly #token: object = {}
  #ownResults: Map<Topic, Topic> | undefined = undefined

  constructor(rules: RewriteRules, subject: Subject) {
    this.#rules = rules
    this.#subject = subject
    this.#sharedToken = rules.token
  }

  topic(sent: Topic): Topic {
    const cached = sent.rewrites
    if (cached === undefined) return this.#rewriteAndCache(sent)
    if (cached.publisherToken === this.#sharedToken || cached.publisherToken === this.#token) return cached.rewritten
    return this.#ownResults?.get(sent) ?? this.#rewriteAndCache(sent)
  }

  #rewriteAndCache(sent: Topic): Topic {
    const { shown, tenantPrefix } = sent
    const { name, isShared } = this.#rewrite(shown)
    const rewritten = name === shown ? sent : this.#rules.topics.named(tenantPrefix + name)
    if (rewritten.bytes.length + sent.bytes.length > maxUncountedTopicBytes) return rewritten
    const cache = sent.rewriteCache()
    const isContended = !isShared && cache.publisherToken !== undefined
    if (isContended && (this.#ownResults ??= new Map()).size < maxOwnResults) this.#ownResults.set(sent, rewritten)
    cache.publisherToken = isShared ? this.#sharedToken : this.#token
    return (cache.rewritten = rewritten)
  }

  topicName(sent: string): string {
    return this.#rewrite(sent).name
  }

  sentName(topic: string): string {
    const leadsThere = (sent: string): boolean => attempt(() => this.topicName(sent)) === topic
    if (leadsThere(topic)) return topic
    const candidates = this.#rules.all.flatMap(({ reverse }) => {
      const match = reverse && withNames(reverse.match, this.#subject)
      return match !== undefined && topicMatches(match, topic) ? [fillTemplate(reverse!.template, topic)] : []
    })
    return candidates.find((sent) => sent !== '' && leadsThere(sent)) ?? topic
  }

  /** @returns `isShared` if all clients get this name */
  #rewrite(sent: string): { name: string; isShared: boolean } {
    const isSpecial = sent[0] === '$'
    const outer = isSpecial ? (wrapper.exec(sent)?.[0] ?? '') : ''
    if (isSpecial && (outer === sent || request.test(sent))) return { name: sent, isShared: true }
    const inner = sent.slice(outer.length)
    let isShared = true
    for (const rule of this.#rules.publishing.matching(inner)) {
      isShared &&= !rule.dependsOnClient
      if (this.#applies(rule)) return { name: outer + this.#fill(rule, inner, Reason.topicNameInvalid), isShared }
    }
    return { name: sent, isShared }
  }

  filters(sent: string): readonly RewrittenFilter[] | undefined {
    const parsed = parseFilter(sent)
    const { filter, group } = parsed
    const isDestination = parseDestinationFilter(parsed) !== undefined
    const parts: Part[] = []
    const earlier: string[] = []
    for (const rule of this.#rules.all) {
      if (!rule.subscribes || !this.#applies(rule)) continue
      if (rule.isMountPoint && (isDestination || filter.startsWith('$'))) {
        if (parts.length === 0) throw outsideMountPoint
        return merged(parts)
      }
      const common = filterIntersection(filter, rule.from)
      if (common === undefined || earlier.some((from) => filterCovers(from, common))) continue
      const isCovered = filterCovers(rule.from, filter)
      // The filter of a queue or stream is not that of a subscription. Only an address can be replaced, as a whole.
      if (isDestination && !(isCovered && rule.from.startsWith('$'))) continue
      if (!isCovered && rule.group !== undefined) continue
      earlier.push(rule.from)
      // Without `who`, a backend that reads everything cannot be told from old firmware.
      const keepsNewTopics = !isCovered && rule.appliesTo === undefined
      if (keepsNewTopics && filter === '#') continue
      const rewritten = this.#fill(rule, common, Reason.topicFilterInvalid)
      const reverse = rule.reverse && { ...rule.reverse, match: withNames(rule.reverse.match, this.#subject)! }
      const isRedundant = keepsNewTopics && filterCovers(filter, rewritten)
      parts.push({ filter: rewritten, group: rule.group ?? group, mappings: reverse ? [reverse] : [], isRedundant })
      if (isCovered) return merged(parts)
    }
    const needed = parts.filter(({ isRedundant }) => !isRedundant)
    return needed.length === 0 ? undefined : merged([...needed, { filter, group, mappings: [], isRest: true }])
  }

  #applies({ appliesTo }: CompiledRule): boolean {
    return appliesTo === undefined || appliesTo(this.#subject)
  }

  /** @param sent a topic or filter that `from` covers @throws MqttError with `reason` */
  #fill(rule: CompiledRule, sent: string, reason: Reason): string {
    const invalid = (why: string): MqttError =>
      new MqttError(reason, 'godwit', why, { topic: sent, remedy: remedies.rewrite })
    const template = rule.dependsOnClient ? withNames(rule.template, this.#subject) : rule.template
    if (template === undefined) throw invalid(unusableNameText('rewrite', rule.to))
    const filled = fillTemplate(template, sent)
    // A level that the client has chosen must not make it one of the broker's topics.
    if (filled === '' || (filled.startsWith('$') && !template.startsWith('$')))
      throw invalid(`rewriting to ${rule.to} gives a topic that is empty or begins with "$"`)
    if (3 * filled.length > maxTopicBytes && Buffer.byteLength(filled) > maxTopicBytes)
      throw invalid(`rewriting to ${rule.to} gives a topic that is too long`)
    return filled
  }
}

/** What one rule contributes to a subscription. */
interface Part {
  readonly filter: string
  readonly group: string | undefined
  readonly mappings: readonly TopicMapping[]
  /** The client's filter matches the rewritten topics too, and gets them unchanged. */
  readonly isRedundant?: boolean
  readonly isRest?: true
}

/** A part that another one covers joins that one. As two subscriptions, they would get a retained message twice. */
function merged(parts: readonly Part[]): readonly RewrittenFilter[] {
  const widest = (part: Part): Part =>
    parts.reduce(
      (wide, other) => (other.group === wide.group && filterCovers(other.filter, wide.filter) ? other : wide),
      part,
    )
  const joined = Map.groupBy(parts, widest)
  return parts.flatMap((part) => {
    const members = joined.get(part)
    if (members === undefined) return []
    const filter = part.group === undefined ? part.filter : `$share/${part.group}/${part.filter}`
    const isRest = part.isRest === true && members.length === 1
    return [{ filter, mappings: members.flatMap(({ mappings }) => mappings), isRest }]
  })
}

const outsideMountPoint = new MqttError(
  Reason.topicFilterInvalid,
  'godwit',
  'a client with a mount point cannot subscribe to queues, streams or topics that begin with "$"',
  { remedy: remedies.rewrite },
)
