import type { BridgeRule } from '../../../outputs/bridge-topics.ts'
import { filtersOverlap } from '../../../outputs/bridges/settings.ts'
import type { OutputDefinition } from '../../../outputs/definition.ts'
import { defaultPorts } from '../../../base/platform/net/default-ports.ts'
import type { Problem } from '../problem.ts'

// Outputs that are valid alone, and do harm together.

/** One rule of a bridge. */
interface Hop extends BridgeRule {
  readonly bridge: string
  readonly isOut: boolean
  readonly remotes: readonly string[]
  /** It may use MQTT 3.1.1, which cannot carry a `LoopTag`. */
  readonly losesTags: boolean
}

type NamedBridge = Pick<OutputDefinition, 'name' | 'bridge'>

interface SeriesSettings {
  readonly measurement?: string
  readonly tags?: Record<string, string>
  readonly fields?: Record<string, string>
  readonly lines?: string
  readonly org?: string
  readonly retentionPolicy?: string
}

/** Rejects bridges that form a loop. Outputs that write one InfluxDB series get a `warning`, because their messages may never collide. */
export function withConflictsChecked(outputs: readonly OutputDefinition[], problems: Problem[]): OutputDefinition[] {
  return outputs.map((output, at) => {
    const earlier = outputs.slice(0, at)
    // With `auto`, the error would be false for each remote broker that has MQTT 5.
    const loop = loopProblem(output, earlier, ['3.1.1'])
    if (loop !== undefined) problems.push({ source: `bridges.${output.name}`, message: loop })
    const warning = seriesProblem(output, earlier)
    return warning === undefined ? output : { ...output, warning }
  })
}

/**
 * Why messages could circle for ever between a bridge and others. A single bridge recognises its own messages.
 * @param unsafe the values of `protocol` that count as MQTT 3.1.1
 */
export function loopProblem(
  output: NamedBridge,
  others: readonly NamedBridge[],
  unsafe: readonly string[] = ['3.1.1', 'auto'],
): string | undefined {
  const own = hopsOf(output, unsafe)
  if (own.length === 0) return undefined
  const all = [...own, ...others.flatMap((other) => hopsOf(other, unsafe))]
  if (!all.some(({ losesTags }) => losesTags)) return undefined
  const successors = new Map<Hop, Hop[]>()
  for (const start of own) {
    // The hops that a message reaches with its loop tags, and without them.
    const reached = [new Set<Hop>(), new Set<Hop>()] as const
    const paths: [Hop, boolean][] = [[start, start.losesTags]]
    for (const [hop, isUntagged] of paths) {
      const following = successors.getOrInsertComputed(hop, () => all.filter((next) => leadsTo(hop, next)))
      if (isUntagged && following.includes(start))
        return `with MQTT 3.1.1, it and the bridge ${hop.bridge} can forward each other's messages in an endless loop: use one bridge, other topics, or protocol: 5 for all bridges in the loop`
      for (const next of following) {
        const losesTags = isUntagged || next.losesTags
        const known = reached[losesTags ? 1 : 0]
        if (!known.has(next)) paths.push([next, losesTags])
        known.add(next)
      }
    }
  }
  return undefined
}

function hopsOf({ name, bridge }: NamedBridge, unsafe: readonly string[]): Hop[] {
  if (bridge === undefined) return []
  const common = { bridge: name, remotes: bridge.urls.map(remoteOf), losesTags: unsafe.includes(bridge.protocol) }
  return [
    ...bridge.out.map((rule) => ({ ...rule, ...common, isOut: true })),
    ...bridge.in.map((rule) => ({ ...rule, ...common, isOut: false })),
  ]
}

function leadsTo(hop: Hop, next: Hop): boolean {
  if (hop.bridge === next.bridge || hop.isOut === next.isOut) return false
  if (hop.isOut && !hop.remotes.some((remote) => next.remotes.includes(remote))) return false
  return filtersOverlap(hop.target, next.source)
}

/** The default ports of a host are taken for one broker, and each other port for another. */
function remoteOf(url: string): string {
  const { hostname, port } = new URL(url)
  const host = ['127.0.0.1', '[::1]'].includes(hostname) ? 'localhost' : hostname.toLowerCase()
  return port === '' || Object.values(defaultPorts).includes(Number(port)) ? host : `${host}:${port}`
}

/** InfluxDB replaces the fields of a point that has the same series and time. */
function seriesProblem(output: OutputDefinition, others: readonly OutputDefinition[]): string | undefined {
  const series = seriesOf(output)
  const other = series && others.find((one) => seriesOf(one) === series && mayShareFields(one, output))
  return other
    ? `it has the same measurement and tags as ${other.name}, so points with the same timestamp can overwrite each other; add a tag`
    : undefined
}

const defaultTags = { topic: 'topic' }

/** Equal for two outputs to InfluxDB whose settings give the same series. */
function seriesOf({ kind, name, to, settings }: OutputDefinition): string | undefined {
  const { measurement, tags = defaultTags, lines, org, retentionPolicy }: SeriesSettings = { ...settings }
  if (kind !== 'influxdb' || lines !== undefined) return undefined
  const sorted = Object.entries(tags).sort(([a], [b]) => (a < b ? -1 : 1))
  return JSON.stringify([to, org, retentionPolicy, measurement ?? JSON.stringify(name), sorted])
}

/** For two outputs with the same `seriesOf`. */
function mayShareFields(one: OutputDefinition, other: OutputDefinition): boolean {
  const { tags = defaultTags, fields }: SeriesSettings = { ...one.settings }
  const { fields: otherFields }: SeriesSettings = { ...other.settings }
  if (fields && otherFields && !Object.keys(fields).some((name) => Object.hasOwn(otherFields, name))) return false
  if (!Object.values(tags).includes('topic') || (one.stream ?? other.stream) !== undefined) return true
  // The tag has the topic without its tenant.
  const shown = (filter: string): string => filter.replace(/^\$tenant\/[^/]+\//, '')
  return one.filters.some((a) => other.filters.some((b) => filtersOverlap(shown(a), shown(b))))
}
