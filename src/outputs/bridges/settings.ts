import type { ByteStream, StreamEvents } from '../../base/host.ts'
import { filterIntersection } from '../../base/message/filter-cover.ts'
import { topicMatches } from '../../base/message/topic.ts'
import type { BridgeRule, BridgeTopics } from '../bridge-topics.ts'

export interface BridgeSettings extends BridgeTopics {
  readonly name: string
  readonly roundRobin: boolean
  /** Undefined: unless the remote broker refuses MQTT 5. */
  readonly bridgeFlag?: boolean | undefined
  readonly clientId?: string | undefined
  readonly username?: string | undefined
  readonly password: string | undefined
  readonly cleanStart: boolean
  readonly sessionExpirySeconds: number
  readonly keepAliveSeconds: number
  readonly timeoutSeconds: number
  readonly retain: boolean
  readonly maxInflight?: number | undefined
  readonly maxPacketBytes?: number | undefined
  readonly messagesPerSecond?: number | undefined
  readonly remoteStateTopic: ((clientId: string) => string) | undefined
}

/**
 * Connects to a URL. Calls one of `opened` and `failed`, in a later turn.
 * @returns cancels the attempt, or destroys its stream
 */
export type DialUrl = (
  url: string,
  opened: (stream: ByteStream, localPort?: number) => StreamEvents,
  failed: (error: Error) => void,
) => () => void

/** The first rule for a topic of the source. */
export function ruleFor(rules: readonly BridgeRule[], topic: string): BridgeRule | undefined {
  for (const rule of rules) if (topicMatches(rule.source, topic)) return rule
  return undefined
}

/** The name of a topic on the other side. Undefined: it has none, or is a topic with `$` that the rule does not name. */
export function mappedTopic({ target, sourcePrefix, targetPrefix }: BridgeRule, topic: string): string | undefined {
  // The filter `a/#` also matches `a`, which is shorter than the prefix `a/`.
  const name = topic.startsWith(sourcePrefix)
    ? targetPrefix + topic.slice(sourcePrefix.length)
    : targetPrefix.slice(0, -1)
  return name !== '' && topicMatches(target, name) ? name : undefined
}

/** The remote topic whose retained message the bridge imports to a local one. */
export function importedTopic(
  settings: BridgeSettings,
  local: string,
): { readonly remote: string; readonly rule: BridgeRule } | undefined {
  for (const rule of settings.in) {
    // A shared subscription gets no retained messages.
    if (rule.group !== undefined || !topicMatches(rule.target, local)) continue
    const remote = mappedTopic(reversed(rule), local)
    if (remote !== undefined && ruleFor(settings.in, remote) === rule) return { remote, rule }
  }
  return undefined
}

/** The remote topic to which the bridge sends a local one. */
export function exportedTopic(settings: BridgeSettings, local: string): string | undefined {
  const rule = ruleFor(settings.out, local)
  return rule && mappedTopic(rule, local)
}

/** Whether the retained message of a local topic passes in both directions, to and from one remote topic. */
export function isTwoWay(settings: BridgeSettings, local: string): boolean {
  const remote = settings.retain ? exportedTopic(settings, local) : undefined
  return remote !== undefined && remote === importedTopic(settings, local)?.remote
}

export function reversed({ source, target, sourcePrefix, targetPrefix, ...rest }: BridgeRule): BridgeRule {
  return { ...rest, source: target, target: source, sourcePrefix: targetPrefix, targetPrefix: sourcePrefix }
}

/** Whether two filters can match the same topic. */
export function mayOverlap(one: string, other: string): boolean {
  const levels = other.split('/')
  for (const [at, level] of one.split('/').entries()) {
    if (level === '#' || levels[at] === '#') return true
    if (level !== '+' && levels[at] !== '+' && level !== levels[at]) return false
  }
  return true
}

/** As `mayOverlap`, but exact also for filters of different lengths, and for topics with `$`. */
export function filtersOverlap(one: string, other: string): boolean {
  return filterIntersection(one, other) !== undefined
}
