import { groupBy } from '../../../../base/util/group-by.ts'
import { type RabbitmqFile, subjectOf, type Warn } from './file.ts'
import { matching } from './patterns.ts'

type Table = Record<string, unknown>
type Policy = RabbitmqFile['policies'][number]
type Named = { readonly vhost: string; readonly name: string; readonly arguments: Table }

interface MatchedPolicy extends Policy {
  readonly names: ReadonlySet<string>
}

const common = [
  'expires',
  'message-ttl',
  'max-length',
  'max-length-bytes',
  'overflow',
  'dead-letter-exchange',
  'dead-letter-routing-key',
]

/** The keys that become the argument with `x-` before their name, and the `apply-to` that selects only this type. */
const queueTypes = {
  classic: { keys: common, target: 'classic_queues' },
  quorum: { keys: [...common, 'delivery-limit'], target: 'quorum_queues' },
  stream: { keys: ['max-age', 'max-length-bytes'], target: 'streams' },
}
export type QueueType = keyof typeof queueTypes

const alternateKey = 'alternate-exchange'
const appliedKeys = new Set([alternateKey, ...Object.values(queueTypes).flatMap(({ keys }) => keys)])

const advice: readonly (readonly [keys: RegExp, text: string])[] = [
  [/^ha-|^target-group-size$/, 'for a second copy of the messages, configure a replica'],
  [/^federation-/, 'godwit has no federation, so let a shovel of the other broker move the messages'],
  [/^consumer-timeout$/, 'set a deadline with godwit queues add NAME --ack-seconds'],
]

/** What the policies of a file mean for its queues and exchanges. */
export class Policies {
  /** The highest priority first. */
  readonly #ofUsers: readonly MatchedPolicy[]
  readonly #ofOperator: readonly MatchedPolicy[]

  constructor(file: RabbitmqFile, warn: Warn) {
    const entries = groupBy([...file.queues, ...file.exchanges], ({ vhost }) => vhost)
    const prepare = (policies: readonly Policy[]): MatchedPolicy[] =>
      policies
        .map((policy) => matched(policy, entries.get(policy.vhost) ?? [], warn))
        .sort((a, b) => b.priority - a.priority)
    this.#ofUsers = prepare(file.policies)
    this.#ofOperator = prepare(file.parameters.flatMap(({ policy }) => policy ?? []))
  }

  /** The arguments that apply in addition to those of the queue, or in their place. */
  ofQueue(queue: Named, type: QueueType): Table {
    const { keys, target } = queueTypes[type]
    const [ofOperator, ofUser] = [this.#ofOperator, this.#ofUsers].map((all) =>
      definitionFor(queue, all, ['queues', target]),
    )
    const added: Table = {}
    for (const key of keys) {
      const own = queue.arguments[`x-${key}`]
      const value = effectiveValue(own, effectiveValue(ofOperator![key], ofUser![key]))
      if (value !== own) added[`x-${key}`] = value
    }
    if (!('x-dead-letter-exchange' in { ...queue.arguments, ...added })) delete added['x-dead-letter-routing-key']
    return added
  }

  ofExchange(exchange: Named): Table {
    const alternate = definitionFor(exchange, this.#ofUsers, ['exchanges'])[alternateKey]
    return alternate === undefined || alternateKey in exchange.arguments ? {} : { [alternateKey]: alternate }
  }
}

/** Only one policy applies to a queue or an exchange. */
function definitionFor({ vhost, name }: Named, policies: readonly MatchedPolicy[], targets: readonly string[]): Table {
  const applies = (policy: MatchedPolicy): boolean =>
    policy.vhost === vhost && policy.names.has(name) && ['all', ...targets].includes(policy['apply-to'])
  return policies.find(applies)?.definition ?? {}
}

/** Of two limits the lower one applies, where a negative one means none. */
function effectiveValue(preferred: unknown, other: unknown): unknown {
  if (typeof preferred !== 'number' || typeof other !== 'number') return preferred ?? other
  return preferred < 0 || other < 0 ? Math.max(preferred, other) : Math.min(preferred, other)
}

function matched(policy: Policy, entries: readonly Named[], warn: Warn): MatchedPolicy {
  const subject = subjectOf('policy', policy)
  const all = entries.map(({ name }) => name)
  const names = matching(policy.pattern, all)
  if (names === undefined) {
    // One with a lower priority could otherwise remove messages from queues that it did not apply to.
    warn(
      subject,
      `is left out with the policies below it, because godwit cannot evaluate "${policy.pattern}"; simplify that pattern in the file`,
    )
    return { ...policy, definition: {}, names: new Set(all) }
  }
  const keys = Object.keys(policy.definition)
  for (const key of keys.filter((one) => !appliedKeys.has(one)))
    warn(
      subject,
      `${key} is left out; ${advice.find(([pattern]) => pattern.test(key))?.[1] ?? 'check that your applications work without it'}`,
    )
  const applied = keys.filter((key) => appliedKeys.has(key)).map((key) => (key === alternateKey ? key : `x-${key}`))
  if (applied.length > 0)
    warn(
      subject,
      `applies only to the imported queues and exchanges; declare future ones that match "${policy.pattern}" with ${applied.join(', ')}`,
    )
  return { ...policy, names }
}
