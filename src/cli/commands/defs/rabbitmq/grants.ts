// From the permissions of a RabbitMQ user to topics. One action of godwit can allow what needs several permissions in RabbitMQ, and
// is granted only if the user has all of them:
//
//   subscribe on a queue        also declares and deletes it      read and configure
//   publish on a queue          also declares it                  write on amq.default, and configure
//   publish on an exchange                                        write
//   subscribe on an exchange    binds any queue of the user       read, and write on all those queues
import { encodeName, exchangePrefix, mqttExchange } from '../../../../base/message/amqp/names.ts'
import { generatedPrefix } from '../../../../base/message/amqp/server-names.ts'
import { shellWord } from '../../../support/terminal.ts'
import type { RabbitmqFile } from './file.ts'
import { matchesEverything, matching } from './patterns.ts'

type Permission = RabbitmqFile['permissions'][number]
type TopicPermission = RabbitmqFile['topic_permissions'][number]

export interface Grants {
  readonly publish: readonly string[]
  readonly subscribe: readonly string[]
}

/** What a virtual host has. */
export interface Resources {
  /** The topic of each queue or stream, by its name. */
  readonly queues: ReadonlyMap<string, string>
  readonly exchanges: readonly string[]
}

export const builtInExchanges = ['amq.direct', 'amq.fanout', 'amq.headers', 'amq.match', mqttExchange]
const allQueues = ['$queue/#', '$stream/#']
const allExchanges = ['#', `${exchangePrefix}#`]
export const allTopics = [...allExchanges, ...allQueues]

const defaultExchange = 'amq.default'
/** Between them, they have each character that RabbitMQ uses at each place of a generated name. */
const generatedNames = Array.from(
  'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_',
  (character) => generatedPrefix + character.repeat(22),
)

/** Stands for all names, including future ones. */
const anyName = Symbol()
type Test = (name: string | typeof anyName) => boolean

export function grantsOf(
  permission: Permission,
  ofTopics: readonly TopicPermission[],
  { queues, exchanges: own }: Resources,
  warn: (text: string) => void,
): Grants {
  const exchanges = [...builtInExchanges, ...own]
  const names = [defaultExchange, ...generatedNames, ...queues.keys(), ...exchanges]
  const { configure, write, read } = testsOf(permission, names, warn)
  const advice = (actions: string, topics: readonly string[]): string => allowCommand(permission.user, actions, topics)

  const queueTopics = (test: Test): string[] => {
    if (test(anyName)) return allQueues
    const named = [...queues].flatMap(([name, topic]) => (test(name) ? topic : []))
    return generatedNames.every(test) ? [...named, '$queue/amq.gen'] : named
  }
  const exchangeTopics = (test: Test, kind: 'write' | 'read'): string[] => {
    const narrowed = ofTopics.filter((one) => !matchesEverything(one[kind]))
    for (const { exchange, [kind]: pattern } of narrowed)
      warn(
        `the topic permission "${pattern}" does not fit, so it cannot ${kind} the exchange "${exchange}" or future ones; allow its keys with ${advice(kind === 'write' ? 'publish' : 'subscribe', [exchangeFilter(exchange).replace('#', 'KEY')])}`,
      )
    if (test(anyName) && narrowed.length === 0)
      return configure(anyName)
        ? allExchanges
        : ['#', ...keysOf(`${exchangePrefix}+/#`), ...own.filter(configure).map(exchangeFilter)]
    return exchanges
      .filter((name) => test(name) && !narrowed.some(({ exchange }) => exchange === name))
      .flatMap((name) =>
        configure(name) || builtInExchanges.includes(name) ? exchangeFilter(name) : keysOf(exchangeFilter(name)),
      )
  }

  const consumed = queueTopics((name) => read(name) && configure(name))
  const unread = queueTopics((name) => read(name) && !configure(name))
  if (unread.length > 0)
    warn(
      `cannot consume from queues that it may not configure, because a consumer can also delete its queue; to accept that, run ${advice('subscribe', unread)}`,
    )
  const sent = write(defaultExchange) ? queueTopics(configure) : []
  if (write(defaultExchange) && !configure(anyName))
    warn(
      `cannot use the default exchange for queues that it may not configure, because a publisher can also declare its queue; to accept that, run ${advice('publish', allQueues)}`,
    )
  const writesOwnQueues = queueTopics((name) => configure(name) && !write(name)).length === 0
  const readable = exchangeTopics(read, 'read')
  const mayBind = consumed.length > 0 && writesOwnQueues
  if (!mayBind && readable.length > 0 && queueTopics(write).length > 0)
    warn(
      `cannot create bindings, because that would let it read or change more than before; to accept that, run ${advice('subscribe', readable)}`,
    )
  return {
    publish: [...exchangeTopics(write, 'write'), ...sent],
    subscribe: [...(mayBind ? readable : []), ...consumed],
  }
}

export function exchangeFilter(name: string): string {
  return name === mqttExchange ? '#' : `${exchangePrefix}${encodeName(name)}/#`
}

/** The same topics in two filters. To create or delete an exchange, a user needs one filter that covers all its topics. */
function keysOf(filter: string): string[] {
  return [filter.replace('/#', ''), filter.replace('#', '+/#')]
}

export function allowCommand(user: string, actions: string, topics: readonly string[]): string {
  return `godwit acl set allow ${actions} ${topics.map(shellWord).join(' ')} --user ${shellWord(user)}`
}

/** RabbitMQ reads the empty pattern as `^$`. */
export function allowsNothing(pattern: string): boolean {
  return pattern === '' || pattern === '^$'
}

function testsOf(
  permission: Permission,
  names: readonly string[],
  warn: (text: string) => void,
): Record<'configure' | 'write' | 'read', Test> {
  const command = allowCommand(permission.user, 'publish,subscribe', ['$queue/NAME', `${exchangePrefix}NAME/#`])
  const testOf = (pattern: string): Test => {
    if (matchesEverything(pattern)) return () => true
    if (allowsNothing(pattern)) return () => false
    const found = matching(pattern, names)
    const effect = found
      ? 'applies only to the imported queues and exchanges'
      : 'cannot be evaluated, and allows nothing'
    warn(`the pattern "${pattern}" ${effect}; allow further names with ${command}`)
    return (name) => name !== anyName && found?.has(name) === true
  }
  return { configure: testOf(permission.configure), write: testOf(permission.write), read: testOf(permission.read) }
}
