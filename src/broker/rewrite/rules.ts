import { parseFilter, type QoS } from '../../base/message/topic.ts'
import { wildcardReference } from '../../base/message/topic-mapping.ts'
import { filledLevel, hasPlaceholder, type Subject } from '../../clients/access/rules/placeholders.ts'
import { clientTest, namesEverybody, type Who } from '../../clients/access/rules/rules.ts'
import { hasConditions } from '../../clients/access/rules/conditions.ts'

/** An entry of `rewrite`. */
export interface RewriteRule {
  readonly from: string
  readonly to: string
  /** Default: all clients. */
  readonly who?: Who | undefined
  readonly only?: 'publish' | 'subscribe' | undefined
}

/** An entry of `autoSubscribe`. */
export interface AutoSubscription {
  readonly filter: string
  readonly qos: QoS
  /** Default: all clients. */
  readonly who?: Who | undefined
}

export interface CompiledRule extends RewriteRule {
  /** Undefined: it is for all clients. */
  readonly appliesTo: ((subject: Subject) => boolean) | undefined
  /** Its result is not the same for all clients. */
  readonly dependsOnClient: boolean
  /** It also has the topics that begin with "$", so that none of them leads out of it. */
  readonly isMountPoint: boolean
  readonly publishes: boolean
  readonly subscribes: boolean
  /** The group of a `to` that is a shared subscription. */
  readonly group: string | undefined
  /** `to` as in `TopicMapping`, without the group. This and `reverse.match` still have their placeholders. */
  readonly template: string
  /** Undefined: subscribers get the rewritten topic. */
  readonly reverse: { readonly match: string; readonly template: string } | undefined
}

const references = /\$(\d+)/g
/** Others are reserved, or are more than the name of a message. */
const dollarTargets = {
  publish: /^\$(queue|stream|delayed|amqp|events)\//,
  subscribe: /^\$(SYS|events)\//,
}

/** @param rule its `from` is a checked filter without a group @throws Error that says what is wrong with its `to` */
export function compileRule(rule: RewriteRule): CompiledRule {
  const { from, who, only } = rule
  if (/[+#]/.test(rule.to)) throw new Error('must not contain wildcards: write $1 for the first one in from')
  const { filter: to, group } = parseFilter(rule.to)
  if (group !== undefined && (only === 'publish' || hasPlaceholder(group) || group.includes('$')))
    throw new Error('can be a shared subscription only for subscribing, and with a fixed group')
  const [publishes, subscribes] = [only !== 'subscribe' && group === undefined, only !== 'publish']
  if (/^\$(?!\d)/.test(to)) {
    if (publishes && !dollarTargets.publish.test(to))
      throw new Error(
        `is not a topic that clients can publish to${hint(dollarTargets.subscribe.test(to), 'subscribe')}`,
      )
    if (subscribes && !dollarTargets.subscribe.test(to))
      throw new Error(`is not a topic that subscriptions can be rewritten to${hint(publishes, 'publish')}`)
  }
  const levels = from.split('/')
  const wildcards = levels.flatMap((level, at) => (level === '+' || level === '#' ? [at] : []))
  const template = to.replace(references, (reference, number: string) => {
    const at = wildcards[Number(number) - 1]
    if (at === undefined) throw new Error(`has ${reference}, but from has no such wildcard`)
    return wildcardReference(levels, at)
  })
  const reverse = subscribes ? reversed(levels, wildcards, to.split('/')) : undefined
  const appliesTo = who && (hasConditions(who) || !namesEverybody(who)) ? clientTest(who) : undefined
  return {
    ...rule,
    appliesTo,
    dependsOnClient: appliesTo !== undefined || hasPlaceholder(to),
    isMountPoint: from === '#',
    publishes,
    subscribes,
    group,
    template,
    // A member of a group expects the topics behind the group's name.
    reverse: group === undefined ? reverse : undefined,
  }
}

function hint(isUseful: boolean, only: string): string {
  return isUseful ? `; add only: ${only}` : ''
}

/** @param wildcards the indexes of the wildcards in `from` */
function reversed(
  from: readonly string[],
  wildcards: readonly number[],
  to: readonly string[],
): CompiledRule['reverse'] {
  const irreversible = (why: string): Error =>
    new Error(`cannot be reversed for subscribers: ${why}. If clients only publish here, add only: publish`)
  const [match, template] = [[...to], [...from]]
  for (const [index, at] of wildcards.entries()) {
    const reference = `$${index + 1}`
    const place = to.indexOf(reference)
    if (place < 0) throw irreversible(`${reference} must fill a whole level`)
    if (from[at] === '#' && place < to.length - 1) throw irreversible(`${reference} stands for #, so it must come last`)
    match[place] = from[at]!
    template[at] = wildcardReference(match, place)
  }
  const repeated = /\$\d+/.exec(match.join('/'))
  if (repeated) throw irreversible(`${repeated[0]} must be used only once`)
  return { match: match.join('/'), template: template.join('/') }
}

/** Replaces %c and %u. Undefined: a name is empty, or would change the structure of the topic. */
export function withNames(text: string, subject: Subject): string | undefined {
  if (!hasPlaceholder(text)) return text
  const levels = text.split('/').map((level, at) => filledLevel(level, at, subject, false))
  return levels.includes(undefined) ? undefined : levels.join('/')
}

/** Why `withNames` has no result. */
export function unusableNameText(key: string, text: string): string {
  const names = [...(text.includes('%u') ? ['user name'] : []), ...(text.includes('%c') ? ['client ID'] : [])]
  return `${text} in ${key} needs a ${names.join(' and a ')} that is not empty and contains no "/", "+" or "#"`
}
