import type { BrokerServices } from '../../clients/broker-services.ts'
import { AnnouncedRules, Use } from './announced-rules.ts'
import type { RewriteRules } from './rewriter.ts'

/** Brings clients and sessions up to date with `RuleVersions`. It runs one renewal at a time, in slices. */
interface Renewals {
  /** @param then `isComplete` is false if a session had to be skipped */
  start(whom: 'connected' | 'all', then: (isComplete: boolean) => void): void
  /** False: a renewal would skip sessions. */
  canComplete(): boolean
}

/** A request for forwarded messages is not answered if a link ends. */
const askAgainMs = 5000

/**
 * Changes the rules in an order that lets each message find its subscriptions. Each step waits until all nodes have done the one
 * before, reachable or not, because a node that is down has sleeping sessions too.
 *
 *   step        publishers use   subscriptions exist for
 *   configure   old              old
 *   subscribe   old              old and new
 *   publish     new              old and new
 *   retire      new              new
 *
 * A message has one topic, so it matches the subscriptions of the version that its publisher has used.
 */
export class RuleVersions {
  configured: RewriteRules
  /** The rules that clients are given. */
  active: RewriteRules
  /** The other versions that subscriptions are kept for. */
  others: readonly RewriteRules[] = []
  readonly #parts: Pick<BrokerServices, 'host' | 'now'>
  readonly #renewals: Renewals
  readonly #announced: AnnouncedRules
  /** One of `others` that some sessions may still lack. */
  #incomplete: RewriteRules | undefined = undefined
  /** One of `others` that some clients still publish with. */
  #previous: RewriteRules | undefined = undefined
  /** The last request for the messages that other nodes have published with these versions. */
  #retiring: { readonly versions: readonly RewriteRules[]; readonly askedMs: number; isDone: boolean } | undefined
  #reportedWait = ''

  constructor(parts: BrokerServices, configured: RewriteRules, renewals: Renewals) {
    this.#parts = parts
    this.#renewals = renewals
    this.#announced = new AnnouncedRules(parts)
    this.active = this.configured = configured
  }

  get isAlone(): boolean {
    return this.#announced.nodes().length === 0
  }

  /**
   * Continues with the rules that the other nodes publish with, whatever this node has been started with.
   * @param isNew the node has only just met them, so it ignores those whose announcements may be missing
   */
  join(isNew: boolean): void {
    const announced = this.#announced
    const nodes = isNew ? announced.channel.nodes() : announced.nodes()
    const published = nodes.flatMap((node) => announced.publishedBy(node))
    const isUsual = published.some(({ id }) => id === this.configured.id)
    const active = (this.active = isUsual ? this.configured : (published[0] ?? this.configured))
    const changing = nodes.filter((node) => announced.has(node, active, Use.subscribed))
    const byId = new Map(changing.flatMap((node) => announced.publishedBy(node)).map((rules) => [rules.id, rules]))
    // If all nodes agree on a change, the others may have begun to publish with it while this node was down.
    if (nodes.every((node) => announced.has(node, this.configured, Use.configured)))
      byId.set(this.configured.id, this.configured)
    this.others = [...byId.values()].filter(({ id }) => id !== active.id)
    this.#announce()
  }

  configure(rules: RewriteRules): void {
    this.configured = rules
    this.#announce()
  }

  /** Takes the next step, if it is due. No renewal may be running. */
  advance(): void {
    if (this.configured.id === this.active.id) this.#reportedWait = ''
    else if (this.#approach(this.configured)) return
    if (this.others.length > 0) this.#retire()
  }

  /** @returns whether a renewal has begun */
  #approach(next: RewriteRules): boolean {
    const announced = this.#announced
    const nodes = announced.nodes()
    const differing = nodes.filter((node) => !announced.has(node, next, Use.configured))
    this.#reportWait(differing)
    if (differing.length > 0) return false
    const rest = this.others.filter(({ id }) => id !== next.id)
    if (rest.length === this.others.length || this.#incomplete?.id === next.id) {
      if (!this.#renewals.canComplete()) return false
      this.others = [...rest.filter((rules) => rules !== this.#incomplete), next]
      this.#incomplete = next
      this.#renewals.start('all', (isComplete) => {
        if (isComplete) this.#incomplete = undefined
        this.#announce()
      })
      return true
    }
    if (!nodes.every((node) => announced.has(node, next, Use.subscribed))) return false
    this.others = [...rest, (this.#previous = this.active)]
    this.active = next
    this.#announce()
    this.#renewals.start('connected', () => {
      this.#previous = undefined
      this.#announce()
      this.#parts.host.log.info({ rules: next.all.length }, 'the new rules in rewrite are in effect')
    })
    return true
  }

  #retire(): void {
    const announced = this.#announced
    const { channel } = announced
    const nodes = announced.nodes()
    // A node that has a version configured may begin to publish with it before it hears that the subscriptions are gone.
    const unused = this.others.filter(
      (rules) =>
        rules.id !== this.configured.id &&
        !nodes.some((node) => announced.has(node, rules, Use.configured | Use.published)),
    )
    if (unused.length === 0 || !channel.reachesAll()) return void (this.#retiring = undefined)
    const nowMs = this.#parts.now()
    const isAsked = this.#retiring && (this.#retiring.isDone || nowMs < this.#retiring.askedMs + askAgainMs)
    if (!isAsked) {
      const request = (this.#retiring = { versions: unused, askedMs: nowMs, isDone: false })
      channel.whenForwarded(() => (this.#retiring = { ...request, isDone: true }))
    }
    const { versions, isDone } = this.#retiring!
    if (!isDone) return
    this.#retiring = undefined
    this.others = this.others.filter((rules) => !(unused.includes(rules) && versions.includes(rules)))
    this.#announce()
    this.#renewals.start('all', () => {})
  }

  #reportWait(nodes: readonly string[]): void {
    const text = nodes.join()
    if (text !== this.#reportedWait && text !== '')
      this.#parts.host.log.warn(
        { nodes },
        'the new rules in rewrite are not in effect yet; give these nodes the same rules, and upgrade or start them if needed',
      )
    this.#reportedWait = text
  }

  #announce(): void {
    const complete = this.others.filter((rules) => rules !== this.#incomplete)
    this.#announced.announce([
      [this.active, Use.subscribed | Use.published],
      ...complete.map((rules) => [rules, Use.subscribed | (rules === this.#previous ? Use.published : 0)] as const),
      [this.configured, Use.configured],
    ])
  }
}
