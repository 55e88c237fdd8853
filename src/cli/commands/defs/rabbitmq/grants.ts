// From the permissions of a RabbitMQ user to topics. One action of godwit can allow what needs several permissions in RabbitMQ, and
// is granted only if the user has all of them:
//
//   subscribe on a queue        also declares and deletes it      read and configure
//   publish on a queue          also declares it                  write on amq.default, and configure
//   publish on an exchange                                        write
//   subscribe on an exchange    binds any queue of the user       read, and write on all those queues
//
// Each operation that RabbitMQ allowed and these grants do not gets a warning.
import { encodeName, exchangePrefix, halvesOf, mqttExchange } from '../../../../base/message/amqp/names.ts'
import { generatedPrefix } from '../../../../base/message/amqp/server-names.ts'
import { shellWord } from '../../../support/text.ts'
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
  /** The bindings between exchanges. */
  readonly links: readonly { readonly exchange: string; readonly destination: string }[]
}

export const builtInExchanges = ['amq.direct', 'amq.fanout', 'amq.headers', 'amq.match', mqttExchange]
const allQueues = ['$queue/#', '$stream/#']
const allExchanges = ['#', `${exchangePrefix}#`]
export const allTopics = [...allExchanges, ...allQueues]

/** Server-named queues and those for direct replies. */
const generatedQueues = '$queue/amq.gen'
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
  { queues, exchanges: own, links }: Resources,
  warn: (text: string) => void,
): Grants {
  const exchanges = [...builtInExchanges, ...own]
  const names = [defaultExchange, ...generatedNames, ...queues.keys(), ...exchanges]
  const { configure, write, read } = testsOf(permission, names, warn)
  const advice = (actions: string, topics: readonly string[]): string => allowCommand(permission.user, actions, topics)

  const queueTopics = (test: Test): string[] => {
    if (test(anyName)) return allQueues
    const named = [...queues].flatMap(([name, topic]) => (test(name) ? topic : []))
    return generatedNames.every(test) ? [...named, generatedQueues] : named
  }
  const exchangeTopics = (test: Test, kind: 'write' | 'read'): string[] => {
    const narrowed = ofTopics.filter((one) => !matchesEverything(one[kind]))
    for (const { exchange, [kind]: pattern } of narrowed)
      warn(
        `the topic permission "${pattern}" cannot be converted, so the user has no ${kind} access to the exchange "${exchange}" or to exchanges created later; allow its routing keys with ${advice(kind === 'write' ? 'publish' : 'subscribe', [exchangeFilter(exchange).replace('#', 'KEY')])}`,
      )
    if (test(anyName) && narrowed.length === 0)
      return configure(anyName)
        ? allExchanges
        : ['#', ...halvesOf(`${exchangePrefix}+/#`), ...own.filter(configure).map(exchangeFilter)]
    return exchanges
      .filter((name) => test(name) && !narrowed.some(({ exchange }) => exchange === name))
      .flatMap((name) =>
        configure(name) || builtInExchanges.includes(name) ? exchangeFilter(name) : halvesOf(exchangeFilter(name)),
      )
  }

  /** @param topics those that the user lacks for it; none: it has lost nothing */
  const cannot = (what: string, actions: string, topics: readonly string[]): void => {
    if (topics.length > 0) warn(`cannot ${what}; to allow it anyway, run ${advice(actions, topics)}`)
  }
  const wholeExchanges = (test: Test): string[] =>
    test(anyName) ? [`${exchangePrefix}#`] : own.filter(test).map(exchangeFilter)

  const consumes: Test = (name) => read(name) && configure(name)
  const consumed = queueTopics(consumes)
  const sends = write(defaultExchange)
  const writable = exchangeTopics(write, 'write')
  const readable = exchangeTopics(read, 'read')
  const mayBind = consumed.length > 0 && queueTopics((name) => configure(name) && !write(name)).length === 0

  cannot(
    'consume from queues without the configure permission, because in godwit a consumer can also delete its queue',
    'subscribe',
    queueTopics((name) => read(name) && !configure(name)),
  )
  cannot(
    `${sends ? 'delete queues or declare exclusive queues' : 'declare or delete queues'} without the read permission, because in godwit that also allows consuming`,
    'subscribe',
    queueTopics((name) => configure(name) && !read(name)),
  )
  if (!sends)
    cannot(
      'delete imported streams or their imported bindings, because in godwit that also allows publishing to them',
      'publish',
      [...queues].flatMap(([name, topic]) => (topic.startsWith('$stream/') && consumes(name) ? topic : [])),
    )
  if (sends && !configure(anyName))
    cannot(
      'use the default exchange for queues without the configure permission, even for replies and dead letters, because in godwit a publisher can also declare its queue',
      'publish',
      allQueues,
    )
  if ((sends || writable.length > 0) && !generatedNames.every(consumes))
    cannot(
      'use direct reply-to, because in godwit that also allows declaring server-named queues',
      'subscribe,receive',
      [generatedQueues],
    )
  cannot(
    'delete exchanges without the write permission, or create exchanges that it cannot bind to, because in godwit that also allows publishing',
    'publish',
    wholeExchanges((name) => configure(name) && !write(name)),
  )
  const passingOn = [
    ...(consumed.length > 0 ? ['the dead-letter exchange of a new queue without x-dead-letter-routing-key'] : []),
    ...(wholeExchanges(configure).length > 0 ? ['the alternate exchange of a new exchange'] : []),
  ]
  if (passingOn.length > 0)
    cannot(
      `use an exchange without the configure permission as ${passingOn.join(' or as ')}, because in godwit that also allows deleting the exchange`,
      'publish',
      wholeExchanges((name) => write(name) && !configure(name)),
    )
  if (!mayBind && (queueTopics(write).length > 0 || writable.length > 0))
    cannot(
      'create or remove bindings, because in godwit that would grant more access than the user had in RabbitMQ',
      'subscribe',
      readable,
    )
  if (mayBind && readable.length > 0) {
    cannot(
      'bind or unbind queues that it cannot consume from',
      'subscribe',
      queueTopics((name) => write(name) && !consumes(name)),
    )
    const isReadable = (name: string): boolean =>
      read(name) && ofTopics.every((one) => one.exchange !== name || matchesEverything(one.read))
    for (const name of new Set(links.map(({ destination }) => destination).filter(isReadable)))
      cannot(
        `create bindings to the exchange "${name}", because it receives messages from exchanges that the user may not read`,
        'subscribe',
        sourcesOf(name, links)
          .filter((source) => !isReadable(source))
          .map(exchangeFilter),
      )
  }
  return {
    publish: [...writable, ...(sends ? queueTopics(configure) : [])],
    subscribe: [...(mayBind ? readable : []), ...consumed],
  }
}

/** The exchange, and those whose messages reach it. */
function sourcesOf(exchange: string, links: Resources['links']): string[] {
  const names = new Set([exchange])
  for (const name of names) for (const link of links) if (link.destination === name) names.add(link.exchange)
  return [...names]
}

export function exchangeFilter(name: string): string {
  return name === mqttExchange ? '#' : `${exchangePrefix}${encodeName(name)}/#`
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
    warn(`the pattern "${pattern}" ${effect}; allow other names with ${command}`)
    return (name) => name !== anyName && found?.has(name) === true
  }
  return { configure: testOf(permission.configure), write: testOf(permission.write), read: testOf(permission.read) }
}
