import { attempt } from '../../../../base/util/attempt.ts'
import { hasPlaceholder, levelsOf } from '../../../../clients/access/rules/placeholders.ts'
import { Act, checkTopic, everyAction, type Rule, type Who } from '../../../../clients/access/rules/rules.ts'
import { clientsOf, isAtom, listOf, quoted, textOf, Unsupported } from './clients.ts'
import { type Position, type Term, TermError } from './terms.ts'

// The rules of an acl.conf, as emqx_access_rule.erl (4.x) and emqx_authz_rule.erl (5.x) define them:
//
//   {allow | deny, Who, Action, Topics}.        {allow | deny, all}.

export interface Entry {
  readonly at: Position
  readonly effect: Rule['effect']
  readonly clients: readonly Who[]
  /** Bits of `Act`. */
  readonly actions: number
  /** `all` includes the topics that begin with "$". */
  readonly topics: readonly EntryTopic[] | 'all'
  /** Why the whole rule cannot be expressed. */
  readonly unsupported?: string | undefined
  /** The rule treats retained messages better than others, which has only part of its effect here. */
  readonly favoursRetained?: boolean
}

export interface EntryTopic {
  /** With %c and %u. If the topic is unsupported: a filter that covers whatever it could match. */
  readonly filter: string
  /** Its wildcards match only themselves. */
  readonly isExact?: boolean
  readonly unsupported?: string
}

/** Undefined: the file does not show its version, so the placeholders of both apply. */
type Version = 4 | 5 | undefined

const publishing = Act.publish | Act.retain | Act.will
export const subscribing = Act.subscribe | Act.receive | Act.shared
const actionBits = new Map<unknown, number>([
  ['publish', publishing],
  ['subscribe', subscribing],
  ['pubsub', everyAction],
  ['all', everyAction],
])

/** @throws TermError */
export function entriesOf(terms: readonly Term[]): Entry[] {
  const actions = terms.flatMap(({ items }) => items?.[2] ?? [])
  const is4 = actions.some((action) => isAtom(action, 'pubsub'))
  const is5 = actions.some((action) => isAtom(action, 'all') || action.kind === 'tuple')
  return terms.map((term) => entryOf(term, is4 === is5 ? undefined : is4 ? 4 : 5))
}

function entryOf(term: Term, version: Version): Entry {
  const [first, who, action, topics, ...more] = term.kind === 'tuple' ? term.items : []
  const isShort = !action && (isAtom(who, 'all') || isAtom(who?.items?.[0], 'security_profile'))
  if (!first || !who || more.length > 0 || !(topics || isShort))
    throw new TermError(term, 'expected {allow or deny, WHO, ACTION, [TOPICS]}, {allow, all} or {deny, all}')
  if (!isAtom(first, 'allow') && !isAtom(first, 'deny')) throw new TermError(first, 'expected allow or deny')
  const effect = first.value as Rule['effect']
  const entry = {
    at: term,
    effect,
    ...(action ? actionOf(action, effect) : { actions: everyAction }),
    topics: !topics || isAtom(topics, 'all') ? ('all' as const) : topicsOf(topics, version),
  }
  try {
    return { ...entry, clients: clientsOf(who, version === 5) }
  } catch (error) {
    if (error instanceof Unsupported) return { ...entry, clients: [], unsupported: error.message }
    throw error
  }
}

function actionOf(term: Term, effect: Rule['effect']): Pick<Entry, 'actions' | 'unsupported' | 'favoursRetained'> {
  const [name, given, ...more] = term.kind === 'tuple' ? term.items : [term]
  let actions = name?.kind === 'atom' ? actionBits.get(name.value) : undefined
  if (actions === undefined || more.length > 0) throw new TermError(term, 'expected publish, subscribe, all or pubsub')
  let levels: Set<string | undefined> | undefined
  let retain: string | undefined
  for (const option of given?.kind === 'list' ? given.items : given ? [given] : []) {
    const [key, value] = option.kind === 'tuple' && option.items.length === 2 ? option.items : []
    const values = value?.kind === 'list' ? value.items : [value]
    if (isAtom(key, 'qos') && values.every((one) => one?.kind === 'integer' && /^[012]$/.test(one.value)))
      levels = new Set([...(levels ?? []), ...values.map((one) => one!.value)])
    else if (isAtom(key, 'retain') && ['true', 'false', 'all'].some((one) => isAtom(value, one)))
      retain ??= value!.value
    else throw new TermError(option, 'expected {qos, 0 to 2} or {retain, true, false or all}')
  }
  const unsupported = levels && levels.size < 3 ? 'rules cannot depend on the QoS' : undefined
  if (retain === undefined || retain === 'all' || !(actions & Act.publish)) return { actions, unsupported }
  actions &= retain === 'true' ? ~(Act.publish | Act.will) : ~Act.retain
  return { actions, unsupported, favoursRetained: (retain === 'true') === (effect === 'allow') }
}

function topicsOf(term: Term, version: Version): EntryTopic[] {
  return (term.kind === 'text' ? [term] : listOf(term, 'topics')).map((item) => {
    const isEq = item.kind === 'tuple' && item.items.length === 2 && isAtom(item.items[0], 'eq')
    const text = textOf(isEq ? item.items[1]! : item, 'a topic in double quotes, or {eq, "TOPIC"}')
    const hasPrefix = !isEq && version !== 4 && text.startsWith('eq ')
    return topicOf(hasPrefix ? text.slice(3) : text, isEq || hasPrefix, version)
  })
}

function topicOf(text: string, isEq: boolean, version: Version): EntryTopic {
  const unsupported = (why: string): EntryTopic => {
    // A placeholder may stand for several levels.
    const levels = levelsOf(text)
    const end = levels.findIndex((level) => /[$%#]|.\+|\+./.test(level))
    const filter = end < 0 ? text : [...levels.slice(0, end), '#'].join('/')
    return { filter, unsupported: `${quoted(text)} ${why}` }
  }
  if (/^\$(share|queue)\//.test(text))
    return unsupported('names a shared subscription; write the topic filter without the prefix')
  if (isEq && (hasPlaceholder(text) || text.includes('${'))) return unsupported('has a placeholder, which eq ignores')
  if (version === 5 && hasPlaceholder(text))
    return unsupported('has %c or %u, which EMQX 5 does not replace; write ${clientid} or ${username}')
  if (version === 4 && text.includes('${'))
    return unsupported('has ${…}, which EMQX 4 does not replace; write %c or %u')
  const filter = text.replaceAll('${clientid}', '%c').replaceAll('${username}', '%u')
  if (filter.includes('${')) return unsupported('has a placeholder other than ${clientid} and ${username}')
  if (levelsOf(filter).some((level) => hasPlaceholder(level) && level.length > 2))
    return unsupported('has a placeholder that does not fill a whole topic level')
  if (attempt(() => checkTopic(filter)) === undefined) return unsupported('is not a valid topic filter')
  return { filter, isExact: isEq && /[+#]/.test(filter) }
}
