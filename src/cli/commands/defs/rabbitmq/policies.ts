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

const onlyClassic = [
  'ha-mode',
  'ha-params',
  'ha-promote-on-failure',
  'ha-promote-on-shutdown',
  'ha-sync-mode',
  'max-priority',
  'queue-master-locator',
  'queue-mode',
]
const onlyQuorum = [
  'dead-letter-strategy',
  'delivery-limit',
  'max-in-memory-bytes',
  'max-in-memory-length',
  'target-group-size',
]
const onlyStream = ['initial-cluster-size', 'max-age', 'stream-max-segment-size-bytes']
const retention = ['max-age', 'max-length-bytes']

export type QueueType = 'classic' | 'quorum' | 'stream'

interface TypeRules {
  /** The `apply-to` that selects only this type. */
  readonly target: string
  /** The keys that become the argument with `x-` before their name. */
  readonly keys: readonly string[]
  /** The keys that replace the queue's own argument, even a lower limit. */
  readonly overriding: readonly string[]
  /** A policy with one of these keys is skipped as a whole. */
  readonly unsupported: readonly string[]
}

/** As in RabbitMQ 4.2. */
const queueTypes: Record<QueueType, TypeRules> = {
  classic: { target: 'classic_queues', keys: common, overriding: [], unsupported: [...onlyQuorum, ...onlyStream] },
  quorum: {
    target: 'quorum_queues',
    keys: [...common, 'delivery-limit'],
    overriding: ['overflow'],
    unsupported: [...onlyClassic, ...onlyStream],
  },
  stream: {
    target: 'streams',
    keys: retention,
    overriding: retention,
    unsupported: [...onlyClassic, ...onlyQuorum, ...common.filter((key) => !retention.includes(key))],
  },
}

const alternateKey = 'alternate-exchange'
const appliedKeys = new Set([alternateKey, ...Object.values(queueTypes).flatMap(({ keys }) => keys)])

const advice: readonly (readonly [keys: RegExp, text: string])[] = [
  [/^ha-|^target-group-size$/, 'for a second copy of the messages, configure a replica'],
  [/^federation-/, 'godwit has no federation, so use a shovel on the other broker to move the messages'],
  [/^consumer-timeout$/, 'set a deadline with godwit queues add NAME --ack-seconds'],
]

/** What the policies of a file mean for its queues and exchanges. */
export class Policies {
  /** The highest priority first. */
  readonly #ofUsers: readonly MatchedPolicy[]
  readonly #ofOperator: readonly MatchedPolicy[]
  readonly #isVersion3: boolean
  readonly #warn: Warn

  constructor(file: RabbitmqFile, warn: Warn) {
    this.#isVersion3 = file.rabbit_version.startsWith('3.')
    this.#warn = warn
    const entries = Map.groupBy([...file.queues, ...file.exchanges], ({ vhost }) => vhost)
    const prepare = (policies: readonly Policy[]): MatchedPolicy[] =>
      policies
        .map((policy) => matched(policy, entries.get(policy.vhost) ?? [], warn))
        .sort((a, b) => b.priority - a.priority)
    this.#ofUsers = prepare(file.policies)
    this.#ofOperator = prepare(file.parameters.flatMap(({ policy }) => policy ?? []))
  }

  /** The arguments that apply in addition to those of the queue, or in their place. */
  ofQueue(queue: Named, type: QueueType): Table {
    const { keys, overriding } = queueTypes[type]
    const [ofOperator, ofUser] = [this.#ofOperator, this.#ofUsers].map((all) => this.#definitionFor(queue, type, all))
    const added: Table = {}
    for (const key of keys) {
      const own = queue.arguments[`x-${key}`]
      const ofPolicies = effectiveValue(ofOperator![key], ofUser![key])
      const value = overriding.includes(key) ? (ofPolicies ?? own) : effectiveValue(own, ofPolicies)
      if (value !== own) added[`x-${key}`] = value
    }
    if (!('x-dead-letter-exchange' in { ...queue.arguments, ...added })) delete added['x-dead-letter-routing-key']
    return added
  }

  ofExchange(exchange: Named): Table {
    const alternate = candidatesFor(exchange, this.#ofUsers, ['exchanges'])[0]?.definition[alternateKey]
    return alternate === undefined || alternateKey in exchange.arguments ? {} : { [alternateKey]: alternate }
  }

  /** That of the first policy whose keys the type supports. */
  #definitionFor(queue: Named, type: QueueType, policies: readonly MatchedPolicy[]): Table {
    const { target, unsupported } = queueTypes[type]
    const lacking = this.#isVersion3 && type === 'classic' ? [...unsupported, 'queue-leader-locator'] : unsupported
    for (const policy of candidatesFor(queue, policies, ['queues', target])) {
      const keys = lacking.filter((key) => key in policy.definition)
      if (keys.length === 0) return policy.definition
      this.#warn(
        subjectOf('policy', policy),
        `is skipped for ${type} queues, for which RabbitMQ skips a policy with ${keys.join(', ')}; if they need its other keys, add a policy with apply-to ${target} to the file`,
      )
    }
    return {}
  }
}

/** Only one of them applies to the queue or exchange. */
function candidatesFor(
  { vhost, name }: Named,
  policies: readonly MatchedPolicy[],
  targets: readonly string[],
): MatchedPolicy[] {
  return policies.filter(
    (policy) => policy.vhost === vhost && policy.names.has(name) && ['all', ...targets].includes(policy['apply-to']),
  )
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
      `is skipped with the policies below it, because godwit cannot evaluate "${policy.pattern}"; simplify that pattern in the file`,
    )
    return { ...policy, definition: {}, names: new Set(all) }
  }
  const keys = Object.keys(policy.definition)
  for (const key of keys.filter((one) => !appliedKeys.has(one)))
    warn(
      subject,
      `${key} is skipped; ${advice.find(([pattern]) => pattern.test(key))?.[1] ?? 'check that your applications work without it'}`,
    )
  const applied = keys.filter((key) => appliedKeys.has(key)).map((key) => (key === alternateKey ? key : `x-${key}`))
  if (applied.length > 0)
    warn(
      subject,
      `applies only to the imported queues and exchanges; declare future ones that match "${policy.pattern}" with ${applied.join(', ')}`,
    )
  return { ...policy, names }
}
