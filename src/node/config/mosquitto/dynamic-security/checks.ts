import { hasPlaceholder, levelsOf } from '../../../../clients/access/rules/placeholders.ts'
import type { Rule } from '../../../../clients/access/rules/rules.ts'
import { overlaps } from '../../rule-review/pattern-index.ts'
import type { DynamicSecurity, PluginRole } from './file.ts'

// The plugin has a list of checks for each action, in which the first match decides. In godwit the highest priority decides, and
// among equal ones a denial. So the priority falls wherever a denial follows a check that allows:
//
//   deny a/x   allow a/#   │   deny #   allow (default access)
//   priority 0             │   priority -1
//
// What cannot be expressed is left out if it allows, and made wider if it denies.

/** `publish` stands for `retain` and `will`, too. */
const kinds = ['publish', 'subscribe', 'shared', 'receive'] as const
export type CheckKind = (typeof kinds)[number]

interface PluginCheck extends Pick<Rule, 'effect' | 'filters'> {
  readonly kind: CheckKind
  readonly topic: string
}

export interface RankedCheck extends PluginCheck {
  readonly priority: number
}

/** Whether a check could change a decision for a client that has it among its `own`, but at another priority. */
export function overturns(check: RankedCheck, own: readonly RankedCheck[]): boolean {
  const ofKind = own.filter(({ kind }) => kind === check.kind)
  const at = ofKind.findIndex(
    ({ effect, topic, filters }) => effect === check.effect && topic === check.topic && filters === check.filters,
  )
  const loses = ({ effect, priority }: RankedCheck): boolean =>
    effect !== check.effect && (effect === 'allow' ? priority <= check.priority : priority < check.priority)
  return ofKind.slice(0, at).some((earlier) => loses(earlier) && mayOverlap(earlier.topic, check.topic))
}

/** In a denial, a name can fill several levels, and can begin with "$". */
function mayOverlap(one: string, other: string): boolean {
  const [a, b] = [one, other].map((topic) => topic.replace(/%[cu].*/s, '#'))
  return /^%[cu]/.test(one) || /^%[cu]/.test(other) || overlaps(levelsOf(a!), levelsOf(b!))
}

/** First levels that have a function in godwit or in the plugin. A right for them would mean something else. */
const reserved = /^\$(CONTROL.*|share|queue|stream|output|delayed|tx|dlq|events|tenant|match)$/

/** The ACLs of all roles as checks that godwit can make. */
export class RoleChecks {
  readonly #file: DynamicSecurity
  readonly #note: (text: string) => void
  /** Filters for the topics with "$" that the file is about. In godwit, "#" covers none of them. */
  readonly #dollarFilters: readonly string[]
  readonly #byRole: ReadonlyMap<string, readonly PluginCheck[]>
  readonly #byDefault: readonly PluginCheck[]

  /** @param note is called with each difference */
  constructor(file: DynamicSecurity, note: (text: string) => void) {
    this.#file = file
    this.#note = note
    const firstLevels = file.roles.flatMap(({ acls }) => acls.map(({ topic }) => levelsOf(unshared(topic))[0]!))
    const isOwn = (level: string): boolean => level.startsWith('$') && !reserved.test(level) && !hasPlaceholder(level)
    this.#dollarFilters = [...new Set(['$SYS', ...firstLevels.filter(isOwn)])].map((level) => `${level}/#`)
    this.#byRole = new Map(file.roles.map((role) => [role.rolename, this.#checksOf(role)]))
    const { publishclientsend, publishclientreceive, subscribe } = file.defaultaclaccess
    const isAllowed = { publish: publishclientsend, subscribe, shared: subscribe, receive: publishclientreceive }
    this.#byDefault = kinds
      .filter((kind) => isAllowed[kind])
      .flatMap((kind) => this.#everything().map((topic) => ({ kind, effect: 'allow', topic })))
    if (this.#byDefault.some(({ kind }) => kind !== 'receive') || file.roles.some(subscribesToAll))
      note(
        `among topics that begin with "$", default access and the pattern # cover only ${this.#dollarFilters.join(', ')}`,
      )
  }

  /** The checks of a client with these roles, in the plugin's order, and those of the default access. */
  ranked(roles: readonly string[]): RankedCheck[] {
    const all = [...roles.flatMap((role) => this.#byRole.get(role) ?? []), ...this.#byDefault]
    return kinds.flatMap((kind) => {
      let priority = 0
      return all
        .filter((check) => check.kind === kind)
        .map((check, at, list) => {
          if (check.effect === 'deny' && list[at - 1]?.effect === 'allow') priority--
          return { ...check, priority }
        })
    })
  }

  #everything(): string[] {
    return ['#', ...this.#dollarFilters]
  }

  #checksOf({ rolename, acls, allowwildcardsubs }: PluginRole): PluginCheck[] {
    const wildcardDenials = (['subscribe', 'shared'] as const).flatMap((kind) =>
      this.#everything().map((topic): PluginCheck => ({ kind, effect: 'deny', topic, filters: 'wildcard' })),
    )
    const isLiteral = ({ acltype }: PluginAcl): boolean => acltype === 'subscribeliteral'
    // Literals come first, and have no order.
    const literals = acls.filter(isLiteral).toSorted((a, b) => Number(a.allow) - Number(b.allow))
    const others = acls.filter((acl) => !isLiteral(acl)).toSorted((a, b) => b.priority - a.priority)
    const noteFor = (acl: PluginAcl) => (text: string) =>
      this.#note(`role "${rolename}", topic "${acl.topic}": ${text}`)
    return [
      ...(allowwildcardsubs === false ? wildcardDenials : []),
      ...[...literals, ...others].flatMap((acl) => this.#translated(acl, noteFor(acl))),
    ]
  }

  #translated(acl: PluginAcl, note: (text: string) => void): PluginCheck[] {
    const { acltype, allow } = acl
    if (acltype.startsWith('unsubscribe')) {
      if (!allow) note('the denial of UNSUBSCRIBE is omitted: a client can always unsubscribe')
      return []
    }
    const isExact = acltype === 'subscribeliteral'
    const topic = this.#withUsablePlaceholders(acl, note)
    if (topic === undefined) return []
    const filters = isExact && topic === acl.topic && /[+#]/.test(topic) ? { filters: 'exact' as const } : {}
    const checks = (kind: CheckKind, topics: readonly string[]): PluginCheck[] =>
      topics.flatMap((one) => {
        const first = levelsOf(one)[0]!
        if (allow ? !reserved.test(first) : first !== '$share')
          return { kind, effect: allow ? 'allow' : 'deny', topic: one, ...filters }
        if (allow && first.startsWith('$CONTROL')) note('omitted: godwit has a REST API instead of $CONTROL')
        else if (allow) note(`omitted: ${first} has a special meaning in godwit`)
        return []
      })
    if (acltype === 'publishclientsend') return checks('publish', [topic])
    if (acltype === 'publishclientreceive') return checks('receive', [topic])
    // A literal with "+" in place of a placeholder stands for more than itself.
    const widened = (filter: string): string[] =>
      isExact && topic === acl.topic ? [filter] : this.#covered(filter, allow)
    const plain = levelsOf(topic)[0] === '$share' ? [] : widened(topic)
    if (topic === '/#' && !isExact && allow)
      note('it does not allow the filter #, as it does by mistake in Mosquitto 2.0')
    const shared = sharedPart(topic, isExact, allow, note)
    return [
      ...checks('subscribe', plain),
      ...checks('shared', shared === undefined ? [] : widened(shared)),
      // In Mosquitto 2.0, the pattern "/#" also matches the filter "#".
      ...(topic === '/#' && !isExact && !allow
        ? [{ kind: 'subscribe', effect: 'deny', topic: '#', filters: 'exact' } as const]
        : []),
    ]
  }

  /** @returns undefined: the ACL is left out */
  #withUsablePlaceholders({ acltype, topic, allow }: PluginAcl, note: (text: string) => void): string | undefined {
    const replaces = this.#file.hasPlaceholders && acltype !== 'subscribeliteral'
    const isText = (level: string): boolean => hasPlaceholder(level) && !(replaces && level.length === 2)
    const levels = levelsOf(topic)
    if (!levels.some(isText)) return topic
    const why = 'Mosquitto treats %c and %u as literal text here, which a godwit rule cannot do'
    // "+" cannot stand for a first level with "$", but no other check covers that level either.
    const wider = levels.map((level) => (isText(level) ? '+' : level)).join('/')
    note(allow ? `omitted: ${why}` : `denied as "${wider}": ${why}`)
    return allow ? undefined : wider
  }

  /** The wildcards of a subscription pattern also match "$". */
  #covered(pattern: string, allows: boolean): string[] {
    if (pattern === '#') return this.#everything()
    if (levelsOf(pattern)[0] !== '+' || allows) return [pattern]
    return [pattern, ...this.#dollarFilters.map((filter) => filter.slice(0, -2) + pattern.slice(1))]
  }
}

type PluginAcl = PluginRole['acls'][number]

function subscribesToAll({ acls }: PluginRole): boolean {
  return acls.some(({ acltype, topic, allow }) => allow && acltype === 'subscribepattern' && topic === '#')
}

function unshared(topic: string): string {
  return topic.replace(/^\$share\/[^/]*\//, '')
}

/** The plugin checks `$share/GROUP/FILTER` as a whole. @returns the pattern for FILTER; undefined: there is none */
function sharedPart(
  topic: string,
  isExact: boolean,
  allows: boolean,
  note: (text: string) => void,
): string | undefined {
  const [first, group, ...rest] = levelsOf(topic)
  if (first !== '$share' && (isExact || (first !== '#' && first !== '+'))) return undefined
  if (!isExact && (first === '#' || group === '#')) return '#'
  if (rest.length === 0 || (isExact && group === '+')) return undefined
  if (first === '$share' && allows) note('a shared subscription also needs permission to subscribe to its filter')
  if (group === '+') return rest.join('/')
  const why = 'a rule cannot name the group of a shared subscription'
  if (!allows) note(`shared subscriptions to "${rest.join('/')}" are denied for all groups: ${why}`)
  else if (first === '$share') note(`omitted: ${why}`)
  return allows ? undefined : rest.join('/')
}
