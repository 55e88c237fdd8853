import type { BrokerServices } from '../../clients/broker-services.ts'
import { attempt } from '../../base/util/attempt.ts'
import { type Channel, ChannelKind } from '../../coordination/port/channel.ts'
import { RewriteRules, rulesId } from './rewriter.ts'
import type { RewriteRule } from './rules.ts'

/** What a node does with one version of the rules, as bits. */
export const Use = {
  configured: 1,
  /** All its sessions have the subscriptions for these rules. */
  subscribed: 2,
  /** Its publishers may be using these rules. */
  published: 4,
} as const

const allUses = Use.configured | Use.subscribed | Use.published
const noRulesId = rulesId([])
const prefix = 'rewrite/'
/** A key may have 64 KiB. */
const partChars = 32_000

/**
 * The versions of `rewrite` that each node uses. Announcements are stored, so they are known at a start, and while a node is down.
 *
 *   rewrite/ID              the `Use` bits
 *   rewrite/ID/INDEX/PART   1; the parts are the rules, as JSON in base64
 *
 * A node that announces nothing uses no rules. That includes a node of 0.9.0.
 */
export class AnnouncedRules {
  readonly channel: Channel
  readonly #topics: BrokerServices['topics']
  /** By node, and then by key without the prefix. */
  readonly #others = new Map<string, Map<string, number>>()
  #own = new Map<string, number>()

  /** Create it before the cluster is restored. */
  constructor({ cluster, topics }: Pick<BrokerServices, 'cluster' | 'topics'>) {
    this.#topics = topics
    this.channel = cluster.channel(ChannelKind.releases, {
      announced: (node, key, value) => {
        if (!key.startsWith(prefix)) return
        const keys = this.#others.getOrInsertComputed(node, () => new Map())
        if (value !== 0) keys.set(key.slice(prefix.length), value)
        else if (keys.delete(key.slice(prefix.length)) && keys.size === 0) this.#others.delete(node)
      },
    })
  }

  /** The other nodes, reachable or not. */
  nodes(): string[] {
    return this.channel.members().map(({ node }) => node)
  }

  /** @param use bits of `Use`, of which one is enough */
  has(node: string, { id }: RewriteRules, use: number): boolean {
    return ((this.#usesOf(node).get(id) ?? 0) & use) !== 0
  }

  /** Leaves out rules that have arrived only in part. */
  publishedBy(node: string): RewriteRules[] {
    return [...this.#usesOf(node)].flatMap(([id, use]) => (use & Use.published ? (this.#read(node, id) ?? []) : []))
  }

  /** Replaces all that this node has announced. The uses of one version are added up. */
  announce(uses: readonly (readonly [RewriteRules, number])[]): void {
    const keys = new Map<string, number>()
    for (const [{ id, text }, use] of uses) {
      const encoded = id === noRulesId || keys.has(id) ? '' : Buffer.from(text).toString('base64url')
      for (let at = 0; at < encoded.length; at += partChars)
        keys.set(`${id}/${at / partChars}/${encoded.slice(at, at + partChars)}`, 1)
      keys.set(id, (keys.get(id) ?? 0) | use)
    }
    if (keys.size === 1 && keys.get(noRulesId) === allUses) keys.clear()
    // Additions come first, because an empty table would say that there are no rules.
    for (const [key, value] of keys) this.channel.announce(prefix + key, value)
    for (const key of this.#own.keys()) if (!keys.has(key)) this.channel.announce(prefix + key, 0)
    this.#own = keys
  }

  #usesOf(node: string): Map<string, number> {
    const keys = this.#others.get(node) ?? [[noRulesId, allUses] as const]
    return new Map([...keys].filter(([key]) => !key.includes('/')))
  }

  #read(node: string, id: string): RewriteRules | undefined {
    if (id === noRulesId) return new RewriteRules([], this.#topics)
    const parts = [...this.#others.get(node)!.keys()].filter((key) => key.startsWith(`${id}/`))
    const inOrder = parts.map((key) => key.split('/')).sort((one, other) => Number(one[1]) - Number(other[1]))
    const text = Buffer.from(inOrder.map((part) => part[2]).join(''), 'base64url').toString()
    const rules = attempt(() => new RewriteRules(JSON.parse(text) as RewriteRule[], this.#topics))
    return rules?.id === id ? rules : undefined
  }
}
