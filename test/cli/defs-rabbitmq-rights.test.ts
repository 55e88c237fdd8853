// Each operation has the permissions that RabbitMQ's manual of access control asks for it. A service that has them can do it after
// the import or is warned, and a service that lacks one of them is refused.
import { describe, expect, test } from 'vitest'
import type { FieldValue } from '../../src/base/message/amqp/field-table.ts'
import { allTopics, grantsOf } from '../../src/cli/commands/defs/rabbitmq/grants.ts'
import { allowingRules } from '../../src/cli/commands/defs/rabbitmq/rules.ts'
import { compileRules } from '../../src/clients/access/rules/rules.ts'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { Topology } from '../protocols/amqp/support/bindings.ts'
import { AmqpClosed, startAmqp, tableOf } from '../protocols/amqp/support/client.ts'

type Fields = Record<string, FieldValue>
type Right = `${'configure' | 'write' | 'read'} ${string}`

interface Kind {
  readonly type: string
  readonly arguments?: Fields
  /** Of its bindings and messages. */
  readonly key?: string
  /** Its messages reach their queue by the exchange `next`. */
  readonly passesOn?: 'as alternate' | 'by a binding'
  /** The exchange `hidden` is bound to it. */
  readonly isFed?: true
}

interface Operation {
  readonly needs: readonly Right[]
  readonly run: (service: Topology) => unknown
  /** The queue that must get the message "job". */
  readonly reaches?: string
  /** Undefined: it works for a service that has all permissions for its own queue. */
  readonly warning?: RegExp | undefined
  /** For a service that has no further permissions. */
  readonly warningAlone?: RegExp
  /** It changes nothing, so godwit asks for less. */
  readonly isRepetition?: true
}

const toNext = { 'alternate-exchange': 'next' }
const delaying = { 'x-delayed-type': 'direct' }
const kinds: Record<string, Kind> = {
  direct: { type: 'direct' },
  fanout: { type: 'fanout' },
  topic: { type: 'topic', key: '#' },
  headers: { type: 'headers' },
  hashing: { type: 'x-consistent-hash', key: '1' },
  delayed: { type: 'x-delayed-message', arguments: delaying },
  'with an alternate': { type: 'topic', arguments: toNext, passesOn: 'as alternate' },
  'delayed with an alternate': {
    type: 'x-delayed-message',
    arguments: { ...delaying, ...toNext },
    passesOn: 'as alternate',
  },
  'bound to another': { type: 'fanout', passesOn: 'by a binding' },
  'fed by another': { type: 'fanout', isFed: true },
}

const queues = ['own', 'theirs', 'idle', 'retried', 'later']
const ownQueue: Right[] = ['configure own', 'write own', 'read own']
const generated = (...actions: string[]) => actions.map((action) => `${action} amq.gen-.*` as Right)
const noBindings = /cannot create or remove bindings/
const noDefault = /cannot use the default exchange/
const stream = { 'x-queue-type': 'stream' }

function declare({ channel }: Topology, exchange: string, { type, arguments: given = {} }: Kind): void {
  channel.call(methods.exchangeDeclare, { exchange, type, durable: true, arguments: tableOf(given) })
}

function serverNamed({ channel }: Topology): string {
  return channel.call(methods.queueDeclare, { exclusive: true }).queue
}

function operationsOf(kind: Kind): Record<string, Operation> {
  const { key = 'k', isFed } = kind
  const fed = isFed && /cannot create bindings to the exchange "x"/
  const binding = { warning: fed, warningAlone: noBindings }
  const send = (first: string, headers: Fields): Operation => ({
    needs: ['write x'],
    run: (service) => service.publish('x', first, 'job', { 'x-delay': 500, ...headers }),
    reaches: 'theirs',
  })
  const deadLetters = (more: Fields): Operation => ({
    needs: ['configure later', 'read later', 'write x'],
    run: (service) => service.queue('later', { 'x-dead-letter-exchange': 'x', ...more }),
  })
  return {
    'declare again': { needs: ['configure x'], run: (service) => declare(service, 'x', kind), isRepetition: true },
    delete: {
      needs: ['configure x'],
      run: ({ channel }) => channel.call(methods.exchangeDelete, { exchange: 'x' }),
      warning: /cannot delete exchanges/,
    },
    bind: { needs: ['write own', 'read x'], run: (service) => service.bind('own', 'x', key), ...binding },
    'bind a foreign queue': {
      needs: ['write idle', 'read x'],
      run: (service) => service.bind('idle', 'x', key),
      warning: /cannot bind or unbind queues/,
      warningAlone: noBindings,
    },
    'bind a server-named queue': {
      needs: [...generated('configure', 'write'), 'read x'],
      run: (service) => service.bind(serverNamed(service), 'x', key),
      warning: /cannot declare or delete queues/,
    },
    'bind a server-named queue and read it': {
      needs: [...generated('configure', 'write', 'read'), 'read x'],
      run: (service) => {
        const name = serverNamed(service)
        service.bind(name, 'x', key).take(name)
      },
      warning: fed,
    },
    unbind: {
      needs: ['write own', 'read x'],
      run: (service) => service.unbind('own', 'x', key),
      warningAlone: noBindings,
    },
    'bind an exchange': { needs: ['write end', 'read x'], run: (service) => service.link('x', 'end', key), ...binding },
    publish: send('k', {}),
    'publish with CC': send('other', { CC: ['k'] }),
    'publish with BCC': send('other', { BCC: ['k'] }),
    'publish a dead letter': {
      needs: ['write end'],
      run: (service) => service.publish('end', 'k', 'job'),
      reaches: 'theirs',
    },
    'use it for dead letters with a key': deadLetters({ 'x-dead-letter-routing-key': 'k' }),
    'use it for dead letters': { ...deadLetters({}), warning: /cannot use an exchange .* as the dead-letter exchange/ },
    'use it as an alternate': {
      needs: ['configure new', 'read new', 'write x'],
      run: (service) => declare(service, 'new', { type: 'direct', arguments: { 'alternate-exchange': 'x' } }),
      warning: /cannot use an exchange .* as the alternate/,
    },
  }
}

const withoutExchange: Record<string, Operation> = {
  'declare again': {
    needs: ['configure idle'],
    run: (service) => service.queue('idle'),
    warning: /cannot declare or delete queues/,
  },
  'delete a stream': {
    needs: ['configure log'],
    run: ({ channel }) => channel.call(methods.queueDelete, { queue: 'log' }),
    warning: /cannot declare or delete queues/,
  },
  consume: {
    needs: ['read own'],
    run: ({ channel }) => channel.call(methods.basicConsume, { queue: 'own' }),
    warningAlone: /cannot consume from queues/,
  },
  'publish to its own queue': {
    needs: ['write amq.default'],
    run: (service) => service.publish('', 'own', 'job'),
    reaches: 'own',
    warningAlone: noDefault,
  },
  'publish with CC': {
    needs: ['write amq.default'],
    run: (service) => service.publish('', 'own', 'job', { CC: ['theirs'] }),
    warning: noDefault,
  },
  'answer a direct reply-to': {
    needs: ['write amq.default'],
    run: (service) => service.publish('', 'amq.rabbitmq.reply-to.gone'),
    warning: /default exchange .* replies/,
  },
  'use it for dead letters': {
    needs: ['configure later', 'read later', 'write amq.default'],
    run: (service) => service.queue('later', { 'x-dead-letter-exchange': '' }),
    warning: /default exchange .* dead letters/,
  },
  'ask for a direct reply': {
    needs: ['write x'],
    run: askForReply,
    warning: /cannot use direct reply-to/,
  },
  'ask for a direct reply beside server-named queues': {
    needs: ['write x', ...generated('configure', 'read')],
    run: askForReply,
  },
}

function askForReply({ channel }: Topology): void {
  const queue = 'amq.rabbitmq.reply-to'
  channel.call(methods.basicConsume, { queue, noAck: true })
  channel.publish('x', 'k', '', { properties: { replyTo: queue } })
  channel.waitForConfirms()
}

/** Runs an operation on a new broker with the imported rules. */
function attempt(kind: Kind, { run, reaches }: Operation, rights: readonly Right[]) {
  const { server, connect } = startAmqp()
  const operator = new Topology(connect().channel())
  const { key = 'k', passesOn, isFed } = kind
  operator.exchange('next', 'fanout').exchange('hidden', 'fanout').exchange('end', 'fanout')
  declare(operator, 'x', kind)
  operator.queue('own').queue('theirs').queue('idle').queue('log', stream)
  operator.queue('retried', { 'x-message-ttl': 100, 'x-dead-letter-exchange': 'x' }).bind('retried', 'end')
  operator.bind('theirs', passesOn ? 'next' : 'x', key)
  const links = [
    ...(passesOn === 'by a binding' ? [{ exchange: 'x', destination: 'next' }] : []),
    ...(isFed ? [{ exchange: 'hidden', destination: 'x' }] : []),
  ]
  for (const { exchange, destination } of links) operator.link(exchange, destination)

  const pattern = (action: string): string =>
    rights
      .filter((right) => right.startsWith(action))
      .map((right) => `^${right.split(' ')[1]}$`)
      .join('|')
  const [configure, write, read] = [pattern('configure'), pattern('write'), pattern('read')]
  const resources = {
    queues: new Map([...queues.map((name) => [name, `$queue/${name}`] as const), ['log', '$stream/log']]),
    exchanges: ['x', 'next', 'hidden', 'end', 'new'],
    links,
  }
  const warnings: string[] = []
  const permission = { user: 'service', vhost: '/', configure, write, read }
  const grants = grantsOf(permission, [], resources, (text) => warnings.push(text))
  const rules = allowingRules('service', grants, read === '' ? [] : allTopics)
  const policy = compileRules(rules.map((rule) => ({ ...rule, who: { everybody: true } })))
  server.broker.replacePermissions({ policies: [policy], named: (user) => ({ user }) })
  try {
    run(new Topology(connect().channel()))
  } catch (error) {
    if (!(error instanceof AmqpClosed) || error.replyCode !== 403) throw error
    return { works: false, warnings: warnings.join('\n') }
  }
  if (reaches !== undefined) {
    server.advance(1000)
    server.broker.replacePermissions({ policies: [], named: (user) => ({ user }) })
    expect(operator.take(reaches)).toEqual(['job'])
  }
  return { works: true, warnings: warnings.join('\n') }
}

describe.for<[string, Kind, Record<string, Operation>]>([
  ['default', kinds['direct']!, withoutExchange],
  ...Object.entries(kinds).map(([name, kind]): [string, Kind, Record<string, Operation>] => [
    name,
    kind,
    operationsOf(kind),
  ]),
])('an exchange that is %s', ([name, kind, operations]) => {
  test.for(Object.entries(operations))('%s', ([, operation]) => {
    const { needs, warning, warningAlone = warning, isRepetition } = operation
    const check = (rights: readonly Right[], expected: RegExp | undefined): void => {
      const { works, warnings } = attempt(kind, operation, rights)
      expect(works, rights.join()).toBe(expected === undefined)
      if (expected) expect(warnings).toMatch(expected)
    }
    check([...needs, ...ownQueue], warning)
    // Each attempt starts a broker, and the other kinds have the same rules and filters as these.
    if (!['default', 'direct', 'fanout', 'with an alternate'].includes(name)) return
    check(needs, warningAlone)
    for (const lacking of isRepetition ? [] : needs) {
      const rights = [...needs, ...ownQueue].filter((right) => right !== lacking)
      expect(attempt(kind, operation, rights).works, `without ${lacking}`).toBe(false)
    }
  })
})
